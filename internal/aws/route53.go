package aws

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/route53"
	"github.com/aws/aws-sdk-go-v2/service/route53/types"

	"jetway/internal/zones"
)

const (
	syncPoll, syncMax    = 5 * time.Second, 3 * time.Minute
	route53Attempts      = 5
	zonesWithOneNameMost = 100
)

// Route53 is the API of zones.Route53. The provider of libdns is not used: it can take a private zone for the public one, and fails
// on records that have nothing to do with the change.
type Route53 struct{}

// ChangeText adds or removes a TXT record. After adding, it waits until all servers have it.
func (Route53) ChangeText(ctx context.Context, profile string, t zones.Text, add bool) error {
	cfg, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile), config.WithDefaultRegion("us-east-1"), config.WithRetryMaxAttempts(route53Attempts))
	if err != nil {
		return fmt.Errorf("cannot use the profile or the variables of AWS: %w", err)
	}
	client := route53.NewFromConfig(cfg)
	zone, err := findZone(ctx, client, t.Zone+".")
	if err != nil {
		return err
	}
	name := t.Name + "."
	found, err := client.ListResourceRecordSets(ctx, &route53.ListResourceRecordSetsInput{HostedZoneId: zone, StartRecordName: &name, StartRecordType: types.RRTypeTxt, MaxItems: aws.Int32(1)})
	if err != nil {
		return err
	}
	old := types.ResourceRecordSet{Name: &name, Type: types.RRTypeTxt, TTL: aws.Int64(int64(zones.TextTTL.Seconds()))}
	if sets := found.ResourceRecordSets; len(sets) > 0 && strings.EqualFold(aws.ToString(sets[0].Name), name) && sets[0].Type == types.RRTypeTxt {
		old = sets[0]
	}
	value, next := strconv.Quote(t.Value), old
	next.ResourceRecords = slices.DeleteFunc(slices.Clone(old.ResourceRecords), func(r types.ResourceRecord) bool { return aws.ToString(r.Value) == value })
	change := types.Change{Action: types.ChangeActionUpsert, ResourceRecordSet: &next}
	switch {
	case add:
		next.ResourceRecords = append(next.ResourceRecords, types.ResourceRecord{Value: &value})
	case len(next.ResourceRecords) == len(old.ResourceRecords):
		return nil
	case len(next.ResourceRecords) == 0:
		change = types.Change{Action: types.ChangeActionDelete, ResourceRecordSet: &old}
	}
	changed, err := client.ChangeResourceRecordSets(ctx, &route53.ChangeResourceRecordSetsInput{HostedZoneId: zone, ChangeBatch: &types.ChangeBatch{Changes: []types.Change{change}}})
	if err != nil || !add || changed.ChangeInfo == nil {
		return err
	}
	return route53.NewResourceRecordSetsChangedWaiter(client, func(o *route53.ResourceRecordSetsChangedWaiterOptions) {
		o.MinDelay, o.MaxDelay = syncPoll, 2*syncPoll
	}).Wait(ctx, &route53.GetChangeInput{Id: changed.ChangeInfo.Id}, syncMax)
}

// findZone returns the ID of the public zone with a name. Only an authority in the same network sees a private one, so that comes last.
func findZone(ctx context.Context, client *route53.Client, name string) (id *string, err error) {
	found, err := client.ListHostedZonesByName(ctx, &route53.ListHostedZonesByNameInput{DNSName: &name, MaxItems: aws.Int32(zonesWithOneNameMost)})
	if err != nil {
		return nil, err
	}
	for _, z := range found.HostedZones {
		switch {
		case !strings.EqualFold(aws.ToString(z.Name), name):
		case z.Config == nil || !z.Config.PrivateZone:
			return z.Id, nil
		case id == nil:
			id = z.Id
		}
	}
	if id == nil {
		return nil, errors.New("the account has no hosted zone with this name")
	}
	return id, nil
}
