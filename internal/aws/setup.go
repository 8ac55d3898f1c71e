package aws

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go/logging"

	"jetway/internal/outbound"
)

const (
	metadataTimeout = 2 * time.Second
	metadataSizeMax = 64 << 10
)

// setup is what the environment and the profile say, without the credentials. It never changes.
type setup struct {
	sdk  sdk.Config
	http *http.Client
	imds *imds.Client
}

// load reads the environment and the profile. It sends no request.
func (c *Client) load(ctx context.Context, more ...func(*config.LoadOptions) error) (sdk.Config, error) {
	client := awshttp.NewBuildableClient().WithTimeout(requestTimeout).WithTransportOptions(func(t *http.Transport) {
		t.Proxy, t.OnProxyConnectResponse = c.proxy, outbound.CheckTunnel
		// With HTTP/2, a request that gets no response would leave its connection to the next ones.
		t.ForceAttemptHTTP2, t.TLSClientConfig.NextProtos = false, nil
	})
	cfg, err := config.LoadDefaultConfig(ctx, append([]func(*config.LoadOptions) error{
		config.WithRegion(c.cfg.Region), config.WithSharedConfigProfile(c.cfg.Profile),
		config.WithHTTPClient(client), config.WithLogger(logging.Nop{}),
		config.WithRetryer(func() sdk.Retryer { return sdk.NopRetryer{} }), // the callers try again
	}, more...)...)
	if err != nil {
		err = fmt.Errorf("cannot use the profile or the variables of AWS: %w", err)
	}
	return cfg, err
}

func (c *Client) readSetup(ctx context.Context) (*setup, error) {
	cfg, err := c.load(ctx, config.WithCredentialsProvider(sdk.AnonymousCredentials{}))
	if err != nil {
		return nil, err
	}
	s := &setup{sdk: cfg, http: &http.Client{
		Timeout:       requestTimeout,
		Transport:     cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport(),                      // with AWS_CA_BUNDLE
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // others must not get signed requests
	}}
	s.imds = imds.NewFromConfig(cfg, func(o *imds.Options) {
		o.HTTPClient, o.EnableFallback = s.http, sdk.FalseTernary // version 2 works on all instances
	})
	return s, nil
}

// metadata reads a value from the metadata service of this EC2 instance.
func (s *setup) metadata(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	out, err := s.imds.GetMetadata(ctx, &imds.GetMetadataInput{Path: path})
	if err != nil {
		return "", explainMetadata(err)
	}
	defer out.Content.Close()
	content, err := io.ReadAll(io.LimitReader(out.Content, metadataSizeMax))
	return string(bytes.TrimSpace(content)), err
}

func explainMetadata(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the instance metadata service did not respond within %s; if Jetway runs in a container on an EC2 instance, set the metadata hop limit of the instance to 2", metadataTimeout)
	}
	return cause(err)
}

// source is the environment or the profile.
type source interface {
	GetIgnoreConfiguredEndpoints(context.Context) (bool, bool, error)
	GetServiceBaseEndpoint(context.Context, string) (string, bool, error)
	GetUseFIPSEndpoint(context.Context) (sdk.FIPSEndpointState, bool, error)
	GetUseDualStackEndpoint(context.Context) (sdk.DualStackEndpointState, bool, error)
}

// setting returns a value from the first source that has it.
func setting[T any](ctx context.Context, s *setup, get func(source, context.Context) (T, bool, error)) (none T) {
	for _, from := range s.sdk.ConfigSources {
		if from, ok := from.(source); ok {
			if value, found, _ := get(from, ctx); found { // these never fail
				return value
			}
		}
	}
	return none
}

// ownEndpoint returns the URL that the environment or the profile sets for a service; empty: none.
// id is the name of the service in the SDKs.
func (s *setup) ownEndpoint(ctx context.Context, id string) string {
	if setting(ctx, s, source.GetIgnoreConfiguredEndpoints) {
		return ""
	}
	return cmp.Or(setting(ctx, s, func(from source, ctx context.Context) (string, bool, error) {
		if own, found, _ := from.GetServiceBaseEndpoint(ctx, id); found {
			return own, true, nil
		}
		env, _ := from.(config.EnvConfig) // its general endpoint comes before those of the profile
		return env.BaseEndpoint, env.BaseEndpoint != "", nil
	}), sdk.ToString(s.sdk.BaseEndpoint))
}

// endpoint returns the URL of a service, and the region for which its requests are signed.
func (s *setup) endpoint(ctx context.Context, service, region string) (url, signedFor string) {
	if own := s.ownEndpoint(ctx, map[string]string{"ec2": "EC2", "autoscaling": "Auto Scaling", "route53": "Route 53"}[service]); own != "" {
		return own, region
	}
	p, host := partitionOf(region), service
	isDual, isGov := setting(ctx, s, source.GetUseDualStackEndpoint) == sdk.DualStackEndpointStateEnabled, p.prefix == "us-gov-"
	if setting(ctx, s, source.GetUseFIPSEndpoint) == sdk.FIPSEndpointStateEnabled && (!isGov || isDual && service != "route53") { // there it is the normal one
		host += "-fips"
	}
	domain := p.domain
	if isDual {
		domain = p.dualStack
	}
	switch {
	case service != "route53":
		return "https://" + host + "." + region + "." + domain + "/", region
	case isGov:
		host += ".us-gov"
	case isDual:
		host += ".global"
	}
	return "https://" + host + "." + domain + "/", p.home
}

// partition is a part of AWS with its own accounts.
type partition struct {
	prefix            string // of its regions
	domain, dualStack string // the normal one, and the one that also has IPv6
	home              string // the region of Route 53
}

func partitionOf(region string) partition {
	for _, p := range []partition{
		{"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn", "cn-northwest-1"},
		{"eusc-", "amazonaws.eu", "api.amazonwebservices.eu", "eusc-de-east-1"},
		{"us-gov-", "amazonaws.com", "api.aws", "us-gov-west-1"},
		{"us-iso-", "c2s.ic.gov", "api.aws.ic.gov", "us-iso-east-1"},
		{"us-isob-", "sc2s.sgov.gov", "api.aws.scloud", "us-isob-east-1"},
		{"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk", "eu-isoe-west-1"},
		{"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov", "us-isof-south-1"},
	} {
		if strings.HasPrefix(region, p.prefix) {
			return p
		}
	}
	return partition{"", "amazonaws.com", "api.aws", "us-east-1"}
}
