package aws

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"jetway/internal/command"
)

const (
	renewBefore    = 5 * time.Minute  // the end of temporary credentials
	processTimeout = 20 * time.Second // of credential_process
)

// credentials prove who sends a request.
type credentials struct {
	sdk.Credentials
	owner   string // whose credentials these are, for messages
	refused bool   // AWS did not accept them
}

// renew returns valid credentials. If it cannot read new ones in time, it returns the old ones
// until they expire.
func (c *credentials) renew(read func() (credentials, error)) (credentials, error) {
	if c.HasKeys() && !c.refused && (!c.CanExpire || time.Until(c.Expires) > renewBefore) {
		return *c, nil
	}
	next, err := read()
	switch {
	case err == nil:
		*c = next
	case !c.HasKeys() || c.Expired():
		return credentials{}, err
	}
	return *c, nil
}

// readCredentialsLocked reads credentials from the first place that has any. It reads the files
// of AWS again each time.
func (c *Client) readCredentialsLocked(ctx context.Context) (found credentials, err error) {
	if c.cfg.AccessKey != "" {
		return credentials{Credentials: sdk.Credentials{AccessKeyID: c.cfg.AccessKey, SecretAccessKey: c.cfg.SecretKey}, owner: "the access_key of the configuration"}, nil
	}
	process := &processProvider{settings: &c.cfg.Settings}
	cfg, err := c.load(ctx, c.providerOptionsLocked(ctx, process, &found.owner)...)
	if err != nil {
		return found, err
	}
	profile := profileOf(cfg)
	found.owner = cmp.Or(found.owner, "the profile "+profile.Profile)
	for p := &profile; p != nil; p = p.Source {
		process.command = p.CredentialProcess
	}
	ofInstance := sdk.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil))
	if ofInstance {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, metadataTimeout)
		defer cancel()
	}
	found.Credentials, err = process.insteadOf(cfg.Credentials).Retrieve(ctx)
	switch {
	case err != nil && ofInstance:
		return found, fmt.Errorf("found no AWS credentials; give this machine an IAM role, or name a profile or keys: %w", explainMetadata(err))
	case err != nil:
		return found, fmt.Errorf("cannot get the credentials of %s: %w", found.owner, cause(err))
	case !found.HasKeys():
		return found, fmt.Errorf("cannot use %s: the response has no keys", found.owner)
	case ofInstance:
		name, _ := c.setup.metadata(ctx, "iam/security-credentials/") // the SDK does not tell it
		found.owner = "the role " + cmp.Or(clip(name), "of this EC2 instance")
	case found.Source == config.CredentialsSourceName:
		found.owner = "AWS_ACCESS_KEY_ID of the environment"
	}
	return found, nil
}

// providerOptionsLocked adjusts the providers of the SDK. Those of roles set owner.
func (c *Client) providerOptionsLocked(ctx context.Context, process *processProvider, owner *string) []func(*config.LoadOptions) error {
	s := c.setup
	return []func(*config.LoadOptions) error{
		config.WithRegion(c.region),
		// The SDK makes its clients for credentials before it has read the general endpoint, so
		// they would ignore it. Only this option reaches all of them.
		//lint:ignore SA1019 see above
		config.WithEndpointResolverWithOptions(ownEndpoints{ctx, s}),
		config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) { o.Client = s.imds }),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			*owner, o.HTTPClient = "the role of this container", s.http
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			*owner, o.RoleSessionName = "the role "+o.RoleARN, cmp.Or(o.RoleSessionName, "jetway")
		}),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			*owner, o.RoleSessionName = "the role "+o.RoleARN, cmp.Or(o.RoleSessionName, "jetway")
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), func(o *sts.Options) { o.Credentials = process.insteadOf(o.Credentials) })
			}
		}),
	}
}

// ownEndpoints tells the clients of the SDK the endpoints that the environment or the profile sets.
type ownEndpoints struct {
	ctx context.Context
	*setup
}

//lint:ignore SA1019 see providerOptionsLocked
func (e ownEndpoints) ResolveEndpoint(id, region string, _ ...any) (found sdk.Endpoint, err error) {
	if found.URL, found.SigningRegion = e.ownEndpoint(e.ctx, id), region; found.URL == "" {
		err = &sdk.EndpointNotFoundError{}
	}
	return found, err
}

func profileOf(cfg sdk.Config) (none config.SharedConfig) {
	for _, from := range cfg.ConfigSources {
		if profile, ok := from.(config.SharedConfig); ok {
			return profile
		}
	}
	return none
}

// processProvider runs the credential_process of a profile as Jetway runs all programs. The SDK
// would give it all secrets of the environment, and put its output into errors.
type processProvider struct {
	settings *command.Settings
	command  string
}

// insteadOf returns p if the provider of the SDK would run a program, and otherwise that provider.
func (p *processProvider) insteadOf(provider sdk.CredentialsProvider) sdk.CredentialsProvider {
	if sdk.IsCredentialsProvider(provider, (*processcreds.Provider)(nil)) {
		return p
	}
	return provider
}

// Retrieve implements sdk.CredentialsProvider.
func (p *processProvider) Retrieve(ctx context.Context) (sdk.Credentials, error) {
	out, err := p.settings.Read(ctx, command.Program{Args: []string{"sh", "-c", p.command}, Timeout: processTimeout})
	if err != nil {
		return sdk.Credentials{}, fmt.Errorf("credential_process: %v", err) // cause must not unwrap it
	}
	var r processcreds.CredentialProcessResponse
	if json.Unmarshal(out, &r) != nil || r.Version != 1 {
		return sdk.Credentials{}, errors.New(`credential_process printed no credentials; expected JSON with "Version": 1`)
	}
	return sdk.Credentials{AccessKeyID: r.AccessKeyID, SecretAccessKey: r.SecretAccessKey, SessionToken: r.SessionToken,
		CanExpire: r.Expiration != nil, Expires: sdk.ToTime(r.Expiration)}, nil
}

// cause returns what an error of the SDK says, without the IDs of requests and the local ports, so
// that the same problem always has the same text.
func cause(err error) error {
	if refused, ok := errors.AsType[smithy.APIError](err); ok {
		return fmt.Errorf("%s: %s", clip(refused.ErrorCode()), clip(refused.ErrorMessage()))
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return file
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("cannot reach %s: %w", failed.URL, innermost(failed))
	}
	return errors.New(clip(innermost(err).Error()))
}

func innermost(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}
