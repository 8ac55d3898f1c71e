package aws

import (
	"context"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/libdns/route53"

	"jetway/internal/zones"
)

// Route53 is the API of zones.Route53.
type Route53 struct{}

// ChangeText adds or removes a TXT record. After adding, it waits until all servers have it.
func (Route53) ChangeText(ctx context.Context, profile string, t zones.Text, add bool) error {
	// The library would end the process for a wrong profile.
	cfg, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile), config.WithDefaultRegion("us-east-1"))
	if err != nil {
		return fmt.Errorf("cannot use the profile or the variables of AWS: %w", err)
	}
	return zones.ChangeWith(ctx, &route53.Provider{Profile: profile, Region: cfg.Region, MaxRetries: 3, WaitForRoute53Sync: add, Route53MaxWait: 3 * time.Minute}, t, add)
}
