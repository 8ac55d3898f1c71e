// Package aws sends requests to Amazon Web Services. The SDK of AWS finds the
// credentials and the region, and signs the requests. Errors say how to solve the
// problem.
//
// It has the requests for EC2, Auto Scaling and Route 53, because their clients in the SDK are huge.
package aws

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"jetway/internal/command"
	"jetway/internal/outbound"
)

const (
	responseSizeMax = 64 << 20 // 1,000 instances with many network interfaces need 15 MB
	messageSizeMax  = 300
	requestTimeout  = 20 * time.Second
	clockErrorMax   = 4 * time.Minute // AWS refuses requests that are older than 5 minutes
)

// Config says which account and region to use.
type Config struct {
	// such as eu-central-1; empty: `AWS_REGION`, the region of the profile, or that of the EC2 instance on which Jetway runs
	Region string `key:"region" is:"region"`
	// access key ID; empty: credentials from the environment or the profile, or the role of the container or EC2 instance
	AccessKey string `key:"access_key" is:"secret"`
	// secret access key of access_key
	SecretKey string `key:"secret_key" is:"secret"`
	// a profile in `~/.aws/config`, for example with a role in another account; empty: `AWS_PROFILE`
	Profile  string           `key:"profile"`
	Settings command.Settings `key:",inline"` // for credential_process
}

// Client sends requests to AWS. It is safe for concurrent use.
type Client struct {
	cfg        Config
	anyRegion  string                                // for a service that has no regions, if nothing names one
	proxy      func(*http.Request) (*url.URL, error) // of all requests, also those of the SDK
	clockError atomic.Int64                          // how far the clock of this machine is ahead, as a time.Duration; 0: no problem

	mu          sync.Mutex // guards what follows; held while they are looked up
	setup       *setup     // nil: not read yet
	region      string     // empty: not known yet
	credentials credentials
}

// NewClient returns a Client. It sends no request yet.
func NewClient(cfg Config) *Client {
	useProxy := func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme == "http" {
			return nil, nil // the metadata service, which only this machine can reach
		}
		return http.ProxyFromEnvironment(r)
	}
	return &Client{cfg: cfg, proxy: useProxy}
}

// Error is a request that AWS has refused.
type Error struct {
	Code   string // such as RequestLimitExceeded
	Status int    // of the HTTP response
	text   string // what it means and how to solve it
}

func (e *Error) Error() string { return e.text }

// IsTemporary reports whether AWS refused a request that may succeed later.
func IsTemporary(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && (refused.Status >= 500 || refused.Status == http.StatusRequestTimeout || IsThrottled(err) ||
		hasCode(err, "ScalingActivityInProgress", "ResourceContention", "RequestTimeout", "RequestTimeoutException", "ExpiredToken", "ExpiredTokenException", "RequestExpired"))
}

// IsThrottled reports whether AWS refused a request because the account has sent too
// many.
func IsThrottled(err error) bool {
	return hasCode(err, slices.Collect(maps.Keys(retry.DefaultThrottleErrorCodes))...)
}

// isUnauthenticated reports whether AWS did not accept the credentials or the signature.
func isUnauthenticated(err error) bool {
	return hasCode(err, "AuthFailure", "InvalidClientTokenId", "SignatureDoesNotMatch", "InvalidSignatureException", "UnrecognizedClientException",
		"ExpiredToken", "ExpiredTokenException", "RequestExpired", "RequestInTheFuture", "RequestTimeTooSkewed")
}

// IsDenied reports whether no policy allows a request.
func IsDenied(err error) bool {
	return hasCode(err, "UnauthorizedOperation", "AccessDenied", "AccessDeniedException")
}

func hasCode(err error, codes ...string) bool {
	var refused *Error
	return errors.As(err, &refused) && slices.Contains(codes, refused.Code)
}

// Call sends a request to a service, such as "ec2", and stores the response in
// result, as encoding/xml does. The form contains the Action and the Version of the
// API.
func (c *Client) Call(ctx context.Context, service string, form url.Values, result any) error {
	response, err := c.Send(ctx, service, form)
	if err != nil {
		return err
	}
	return parse(response, service, result)
}

func parse(response []byte, service string, result any) error {
	if err := xml.Unmarshal(response, result); err != nil {
		return fmt.Errorf("cannot read the response of %s: %w", service, err)
	}
	return nil
}

// Send is like Call, but returns the response.
func (c *Client) Send(ctx context.Context, service string, form url.Values) (response []byte, err error) {
	return c.send(ctx, request{service: service, action: form.Get("Action"), body: form.Encode(), bodyType: "application/x-www-form-urlencoded; charset=utf-8"})
}

// request is a POST, or without a body a GET. Its response is XML.
type request struct {
	service, action string // as in IAM policies
	path            string // with the query; empty: that of the endpoint
	body, bodyType  string
}

func (c *Client) send(ctx context.Context, r request) (response []byte, err error) {
	from, err := c.prepare(ctx)
	if err != nil {
		return nil, err
	}
	before := c.clockError.Load()
	response, err = c.sendOnce(ctx, from, r)
	if isUnauthenticated(err) && c.clockError.Load() != before { // AWS has not executed it
		response, err = c.sendOnce(ctx, from, r)
	}
	if isUnauthenticated(err) {
		c.mu.Lock()
		c.credentials.refused = true // an operator may have replaced them
		c.mu.Unlock()
	}
	return response, err
}

// sender is who sends a request, and where.
type sender struct {
	*setup
	credentials
	region string
}

func (c *Client) prepare(ctx context.Context) (s sender, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.region, err = c.regionLocked(ctx); err != nil {
		return s, err
	}
	s.setup = c.setup
	s.credentials, err = c.credentials.renew(func() (credentials, error) { return c.readCredentialsLocked(ctx) })
	return s, err
}

// Region returns the region of the Client.
func (c *Client) Region(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.regionLocked(ctx)
}

// regionLocked also reads the setup.
func (c *Client) regionLocked(ctx context.Context) (_ string, err error) {
	if c.setup == nil {
		if c.setup, err = c.readSetup(ctx); err != nil {
			return "", err
		}
		c.region = cmp.Or(c.setup.sdk.Region, c.anyRegion)
	}
	if c.region == "" {
		if c.region, err = c.setup.metadata(ctx, "placement/region"); err != nil {
			return "", fmt.Errorf("cannot find the AWS region; set region in the configuration: %w", err)
		}
	}
	return c.region, nil
}

// Zone returns the availability zone of the EC2 instance on which Jetway runs. It needs no rights.
func (c *Client) Zone(ctx context.Context) (string, error) {
	if _, err := c.Region(ctx); err != nil {
		return "", err
	}
	return c.setup.metadata(ctx, "placement/availability-zone") // it no longer changes
}

// sendOnce signs a request and sends it.
func (c *Client) sendOnce(ctx context.Context, from sender, r request) (response []byte, err error) {
	service, action := r.service, r.action
	target, signedFor := from.endpoint(ctx, service, from.region)
	if r.path != "" {
		target = strings.TrimSuffix(target, "/") + r.path
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, strings.NewReader(r.body))
	if err != nil {
		return nil, fmt.Errorf("cannot use the region %q: %w", from.region, err)
	}
	if r.body != "" {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", r.bodyType)
	}
	req.Header.Set("User-Agent", "jetway")
	at := time.Now().Add(-time.Duration(c.clockError.Load()))
	if err := v4.NewSigner().SignHTTP(ctx, from.Credentials, req, fmt.Sprintf("%x", sha256.Sum256([]byte(r.body))), service, signedFor, at); err != nil {
		return nil, fmt.Errorf("cannot sign a request: %w", err)
	}
	resp, err := from.http.Do(req)
	if err != nil {
		return nil, explainUnreachable(err, req.URL.Hostname(), from.region)
	}
	defer resp.Body.Close()
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil && at.Sub(date).Abs() > clockErrorMax {
		c.clockError.Store(int64(time.Since(date).Round(time.Minute)))
	}
	content := io.LimitReader(resp.Body, responseSizeMax)
	if resp.StatusCode != http.StatusOK {
		return nil, c.explainRefusal(resp, content, service+":"+action, from)
	}
	if response, err = io.ReadAll(content); err != nil {
		return nil, explainUnreachable(err, req.URL.Hostname(), from.region)
	}
	if rootElement(response) != action+"Response" { // otherwise it would look like an empty list
		return nil, fmt.Errorf("cannot read the response of %s: it is no %sResponse", service, action)
	}
	return response, nil
}

// rootElement returns the name of the first element of an XML document; empty: it has none.
func rootElement(document []byte) string {
	for d := xml.NewDecoder(bytes.NewReader(document)); ; {
		token, err := d.Token()
		if start, ok := token.(xml.StartElement); ok || err != nil {
			return start.Name.Local
		}
	}
}

// noResponse is the error of a request that AWS may or may not have executed.
type noResponse struct{ error }

func (e noResponse) Unwrap() error { return e.error }

// explainUnreachable returns an error for a request without a response. The same problem
// always has the same text, without the local port.
func explainUnreachable(err error, host, region string) error {
	var dns *net.DNSError
	var network *net.OpError
	var failed *url.Error
	switch {
	case outbound.IsOfProxy(err) && !errors.As(err, &dns):
		return noResponse{fmt.Errorf("cannot reach %s through the proxy of HTTPS_PROXY: %w", host, innermost(err))}
	case outbound.IsOfProxy(err) && dns.IsNotFound:
		return fmt.Errorf("cannot find %s; check HTTPS_PROXY", dns.Name)
	case errors.As(err, &dns) && dns.IsNotFound:
		return fmt.Errorf("cannot find %s; check the region %q", host, region)
	case errors.Is(err, context.DeadlineExceeded):
		err = errors.New("no response in time")
	case errors.As(err, &dns):
		return noResponse{fmt.Errorf("cannot find %s, because DNS server %s does not answer", dns.Name, dns.Server)}
	case errors.As(err, &network):
		err = network.Err
	case errors.As(err, &failed):
		err = failed.Err // without the URL
	}
	return noResponse{fmt.Errorf("cannot reach %s; from a private subnet this needs a NAT gateway or a VPC endpoint: %w", host, err)}
}

// explainRefusal returns an error for a response with an error. action is as in IAM
// policies, such as ec2:DescribeInstances.
func (c *Client) explainRefusal(resp *http.Response, content io.Reader, action string, from sender) error {
	type problem struct{ Code, Message string }
	var body struct {
		Problem problem   `xml:"Error"`            // Auto Scaling, Route 53, STS
		List    []problem `xml:"Errors>Error"`     // EC2
		OfBatch string    `xml:"Messages>Message"` // Route 53
	}
	if xml.NewDecoder(content).Decode(&body) == nil && len(body.List) > 0 {
		body.Problem = body.List[0]
	}
	e := &Error{Code: cmp.Or(clip(body.Problem.Code), resp.Status), Status: resp.StatusCode}
	switch clockError := time.Duration(c.clockError.Load()); {
	case isUnauthenticated(e) && clockError != 0:
		direction := "ahead"
		if clockError < 0 {
			direction = "behind"
		}
		e.text = fmt.Sprintf("AWS does not accept %s (%s); check the keys, and synchronize the clock of this machine, which is %s %s", from.owner, e.Code, clockError.Abs(), direction)
	case IsThrottled(e):
		e.text = fmt.Sprintf("AWS accepts no more requests of this account for a while (%s)", e.Code)
	case IsDenied(e):
		e.text = fmt.Sprintf("AWS does not allow %s for %s; add it to the IAM policy", action, from.owner)
	case isUnauthenticated(e), e.Code == "OptInRequired":
		e.text = fmt.Sprintf("AWS does not accept %s in region %s (%s); check the keys, and whether the region is enabled for this account", from.owner, from.region, e.Code)
	default:
		e.text = fmt.Sprintf("AWS refused %s: %s: %s", action, e.Code, clip(cmp.Or(body.Problem.Message, body.OfBatch)))
	}
	return e
}

// clip shortens untrusted text to one line.
func clip(s string) string {
	return strings.Join(strings.Fields(strings.ToValidUTF8(s[:min(len(s), messageSizeMax)], "?")), " ")
}
