package aws

import (
	"context"
	"crypto/sha1"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"

	"jetway/internal/command"
	"jetway/test/harness"
)

// mock starts a server for all endpoints and for the metadata. If respond returns false, or is nil,
// harness.AWS responds. The clients that newClient returns can reach nothing else.
func mock(t *testing.T, respond func(w http.ResponseWriter, r *http.Request) bool) (address string, newClient func(Config) *Client) {
	fake := &harness.AWS{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if respond == nil || !respond(w, r) {
			fake.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	fake.URL = server.URL
	fake.Use(t)
	return server.URL, func(cfg Config) *Client {
		c := NewClient(cfg)
		c.proxy = func(r *http.Request) (*url.URL, error) { // it is asked before each connection
			if "http://"+r.URL.Host != server.URL {
				t.Errorf("a request for %s", r.URL)
				return nil, errors.New("not the mock")
			}
			return nil, nil
		}
		return c
	}
}

func describe(t *testing.T, c *Client) error {
	return c.Call(t.Context(), "ec2", url.Values{"Action": {"DescribeInstances"}}, new(struct{}))
}

func writeFile(t *testing.T, path, text string) string {
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// credentialServices are STS, SSO and the endpoint of a container. The secret key says what they got.
func credentialServices(w http.ResponseWriter, r *http.Request) bool {
	signer, _, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="), "/")
	switch action := r.FormValue("Action"); {
	case r.URL.Path == "/pod":
		fmt.Fprintf(w, `{"AccessKeyId": "pod", "SecretAccessKey": %q}`, r.Header.Get("Authorization"))
	case r.URL.Path == "/federation/credentials":
		fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": "sso", "secretAccessKey": %q, "expiration": 4000000000000}}`, r.Header.Get("X-Amz-Sso_bearer_token"))
	case r.FormValue("RoleArn") == "arn:denied":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>no</Message></Error><RequestId>%d</RequestId></ErrorResponse>", time.Now().UnixNano())
	case strings.HasPrefix(action, "AssumeRole"):
		fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>sts</AccessKeyId><SecretAccessKey>%s by %s</SecretAccessKey><SessionToken>t</SessionToken>
			<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, action, r.FormValue("RoleSessionName"), signer+r.FormValue("WebIdentityToken"))
	default:
		return false
	}
	return true
}

// TestCredentials: credentials come from the first place that has any, in the order of
// the SDKs.
func TestCredentials(t *testing.T) {
	harness.Thorough(t)
	address, newClient := mock(t, credentialServices)
	home := t.TempDir()
	t.Setenv("HOME", home)
	f := func(cfg Config, want string) {
		t.Helper()
		got, err := newClient(cfg).prepare(t.Context())
		have := fmt.Sprintf("%s, %s, %s", got.AccessKeyID, got.SecretAccessKey, got.owner)
		if err != nil {
			have = err.Error()
		}
		if have != want {
			t.Errorf("got  %s\nwant %s", have, want)
		}
	}
	f(Config{}, "ROLEKEY1, secret, the role jetway-role")
	token := writeFile(t, home+"/token", "file token")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", address+"/pod")
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token)
	f(Config{}, "pod, file token, the role of this container")

	writeFile(t, fmt.Sprintf("%s/.aws/sso/cache/%x.json", home, sha1.Sum([]byte("company"))), `{"accessToken": "login", "expiresAt": "2100-01-01T00:00:00Z"}`)
	t.Setenv("AWS_CONFIG_FILE", writeFile(t, home+"/config", `
[profile keys]
aws_access_key_id = k
aws_secret_access_key = s
[profile process]
credential_process = printf '{"Version": 1, "AccessKeyId": "p%s", "SecretAccessKey": "s"}' "$DB_PASSWORD"
[profile broken]
credential_process = echo a secret
[profile account]
role_arn = arn:other
source_profile = process
[profile denied]
role_arn = arn:denied
source_profile = keys
[profile sso]
sso_session = company
sso_account_id = 1
sso_role_name = r
[sso-session company]
sso_region = eu-test-1
sso_start_url = `+address+"\n"))
	t.Setenv("DB_PASSWORD", "-leaked")
	settings := command.Settings{Withheld: []string{"DB_PASSWORD"}}
	t.Setenv("AWS_PROFILE", "keys")
	f(Config{}, "k, s, the profile keys")
	f(Config{Profile: "process", Settings: settings}, "p, s, the profile process")
	f(Config{Profile: "account", Settings: settings}, "sts, jetway by p, the role arn:other")
	f(Config{Profile: "sso"}, "sso, login, the profile sso")
	f(Config{Profile: "denied"}, "cannot get the credentials of the role arn:denied: AccessDenied: no")
	f(Config{Profile: "broken"}, `cannot get the credentials of the profile broken: credential_process printed no credentials; expected JSON with "Version": 1`)
	f(Config{Profile: "none"}, "cannot use the profile or the variables of AWS: failed to get shared config profile, none")

	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	t.Setenv("AWS_ROLE_ARN", "arn")
	f(Config{}, "sts, jetway by file token, the role arn")
	t.Setenv("AWS_ACCESS_KEY_ID", "env")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "es")
	f(Config{}, "env, es, AWS_ACCESS_KEY_ID of the environment")
	f(Config{AccessKey: "own", SecretKey: "os"}, "own, os, the access_key of the configuration")
}

// TestCredentialsRenewed: the credentials of a role are replaced before they end. If
// that fails, the old ones are used until then.
func TestCredentialsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c credentials
		var broken error
		given := 0
		f := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after)
			got, err := c.renew(func() (credentials, error) {
				if broken == nil {
					given++
				}
				return credentials{Credentials: sdk.Credentials{AccessKeyID: fmt.Sprint("k", given), SecretAccessKey: "s", CanExpire: true, Expires: time.Now().Add(time.Hour)}}, broken
			})
			if got.AccessKeyID != want || (err != nil) != (want == "") {
				t.Fatalf("%q, %v; want %q", got.AccessKeyID, err, want)
			}
		}
		f(0, "k1")
		f(54*time.Minute, "k1")
		f(2*time.Minute, "k2")
		broken = errors.New("down")
		f(57*time.Minute, "k2")
		f(4*time.Minute, "")
		broken = nil
		f(0, "k3")
	})
}

// TestCredentialsKept: only an error about the credentials makes Jetway get new ones.
func TestCredentialsKept(t *testing.T) {
	var problem atomic.Value
	_, newClient := mock(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPost {
			return false
		}
		http.Error(w, ec2Error(problem.Load().(string)), http.StatusInternalServerError)
		return true
	})
	c := newClient(Config{})
	for _, step := range [][2]string{{"InternalError", "ROLEKEY1"}, {"UnauthorizedOperation", "ROLEKEY1"}, {"AuthFailure", "ROLEKEY2"}} {
		problem.Store(step[0])
		describe(t, c)
		if got, err := c.prepare(t.Context()); got.AccessKeyID != step[1] {
			t.Errorf("after %s: %s, %v; want %s", step[0], got.AccessKeyID, err, step[1])
		}
	}
}

func ec2Error(code string) string {
	return "<Response><Errors><Error><Code>" + code + "</Code><Message>Encoded\nmessage</Message></Error></Errors></Response>"
}

// TestWrongClock: Jetway signs with the time of AWS if its own clock is wrong.
func TestWrongClock(t *testing.T) {
	var ahead atomic.Int64
	_, newClient := mock(t, func(w http.ResponseWriter, r *http.Request) bool {
		now := time.Now().Add(-time.Duration(ahead.Load())).UTC()
		w.Header().Set("Date", now.Format(http.TimeFormat))
		if at, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")); now.Sub(at).Abs() > 5*time.Minute {
			http.Error(w, ec2Error("RequestExpired"), http.StatusBadRequest)
			return true
		}
		return false
	})
	c := newClient(Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "s"})
	for _, d := range []time.Duration{0, time.Hour, -20 * time.Minute, 0} {
		ahead.Store(int64(d))
		if err := describe(t, c); err != nil {
			t.Errorf("%v ahead: %v", d, err)
		}
	}
}

// TestErrors: errors name the cause and the solution.
func TestErrors(t *testing.T) {
	harness.Thorough(t)
	f := func(status int, body string, clock time.Duration, want string, throttled bool) {
		t.Helper()
		_, newClient := mock(t, func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Date", time.Now().Add(-clock).UTC().Format(http.TimeFormat))
			http.Error(w, body, status)
			return true
		})
		err := describe(t, newClient(Config{Region: "eu-test-1", AccessKey: "k", SecretKey: "s"}))
		if err == nil || !strings.Contains(err.Error(), want) || IsThrottled(err) != throttled {
			t.Errorf("%v (throttled: %v), want %s", err, IsThrottled(err), want)
		}
	}
	ec2 := ec2Error
	query := func(code string) string {
		return "<ErrorResponse><Error><Code>" + code + "</Code><Message>m</Message></Error></ErrorResponse>"
	}
	f(403, ec2("UnauthorizedOperation"), 0, "AWS does not allow ec2:DescribeInstances for the access_key of the configuration; add it to the IAM policy", false)
	f(403, ec2("UnauthorizedOperation"), 10*time.Minute, "AWS does not allow ec2:DescribeInstances", false)
	f(403, query("AccessDenied"), 0, "AWS does not allow ec2:DescribeInstances", false)
	f(401, ec2("AuthFailure"), 0, "AWS does not accept the access_key of the configuration in region eu-test-1 (AuthFailure); check the keys", false)
	f(401, ec2("AuthFailure"), 10*time.Minute, "the clock of this machine, which is 10m0s ahead", false)
	f(400, ec2("RequestExpired"), -time.Hour, "the clock of this machine, which is 1h0m0s behind", false)
	f(503, ec2("RequestLimitExceeded"), 0, "AWS accepts no more requests of this account for a while (RequestLimitExceeded)", true)
	f(400, query("Throttling"), 0, "(Throttling)", true)
	f(400, ec2("EC2ThrottledException"), 0, "(EC2ThrottledException)", true)
	f(400, ec2("InvalidParameterValue"), 0, "AWS refused ec2:DescribeInstances: InvalidParameterValue: Encoded message", false)
	f(502, "<html>bad gateway", 0, "AWS refused ec2:DescribeInstances: 502", false)
	f(302, "", 0, "AWS refused ec2:DescribeInstances: 302", false)
	f(200, "<DescribeInstancesResponse><b></a>", 0, "cannot read the response of ec2", false)
	f(200, "<html>log in</html>", 0, "it is no DescribeInstancesResponse", false)
	f(200, "", 0, "cannot read the response", false)
}

// TestNoRole: the error says what to do on a machine without credentials.
func TestNoRole(t *testing.T) {
	_, newClient := mock(t, func(w http.ResponseWriter, r *http.Request) bool {
		missing := strings.Contains(r.URL.Path, "/iam/")
		if missing {
			http.NotFound(w, r)
		}
		return missing
	})
	if err := describe(t, newClient(Config{})); err == nil || !strings.Contains(err.Error(), "give this machine an IAM role") {
		t.Error(err)
	}
}

// TestOwnAuthority: AWS_CA_BUNDLE names the CA of an endpoint.
func TestOwnAuthority(t *testing.T) {
	mock(t, nil)
	server := httptest.NewTLSServer(&harness.AWS{})
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_EC2", server.URL)
	t.Setenv("AWS_CA_BUNDLE", writeFile(t, t.TempDir()+"/ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	if err := describe(t, NewClient(Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "s"})); err != nil {
		t.Error(err)
	}
}

// TestSilentConnection: a connection that has not responded is not used again, also if a proxy that ends TLS offers HTTP/2.
func TestSilentConnection(t *testing.T) {
	mock(t, nil)
	server, failOver := harness.NewFailoverServer(t, (&harness.AWS{}).ServeHTTP)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Setenv("AWS_ENDPOINT_URL_EC2", server.URL)
	t.Setenv("AWS_CA_BUNDLE", writeFile(t, t.TempDir()+"/ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	c := NewClient(Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "s"})
	f := func(limit time.Duration, works bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if _, err := c.Send(ctx, "ec2", url.Values{"Action": {"DescribeInstances"}}); (err == nil) != works {
			t.Fatalf("the error is %v", err)
		}
	}
	f(harness.ClientTimeout, true)
	failOver()
	f(20*time.Millisecond, false)
	f(harness.ClientTimeout, true)
}

// TestEndpoint only computes addresses. It sends nothing.
func TestEndpoint(t *testing.T) {
	harness.Thorough(t)
	_, newClient := mock(t, nil)
	t.Setenv("AWS_ENDPOINT_URL", "")
	f := func(service, region, want string) {
		t.Helper()
		s, err := newClient(Config{}).readSetup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		got, signedFor := s.endpoint(t.Context(), service, region)
		if signedFor != region {
			got += " for " + signedFor
		}
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("ec2", "eu-central-1", "https://ec2.eu-central-1.amazonaws.com/")
	f("ec2", "cn-north-1", "https://ec2.cn-north-1.amazonaws.com.cn/")
	f("ec2", "us-isob-east-1", "https://ec2.us-isob-east-1.sc2s.sgov.gov/")
	f("route53", "eu-central-1", "https://route53.amazonaws.com/ for us-east-1")
	f("route53", "cn-north-1", "https://route53.amazonaws.com.cn/ for cn-northwest-1")
	t.Setenv("AWS_ENDPOINT_URL_AUTO_SCALING", "https://vpce.example.com")
	f("autoscaling", "eu-central-1", "https://vpce.example.com")
	f("ec2", "eusc-de-east-1", "https://ec2.eusc-de-east-1.amazonaws.eu/")
	t.Setenv("AWS_USE_FIPS_ENDPOINT", "true")
	f("ec2", "us-east-1", "https://ec2-fips.us-east-1.amazonaws.com/")
	f("ec2", "us-gov-west-1", "https://ec2.us-gov-west-1.amazonaws.com/")
	f("route53", "us-east-1", "https://route53-fips.amazonaws.com/")
	f("route53", "us-gov-east-1", "https://route53.us-gov.amazonaws.com/ for us-gov-west-1")
	t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", "true")
	f("ec2", "us-east-1", "https://ec2-fips.us-east-1.api.aws/")
	f("route53", "us-east-1", "https://route53-fips.global.api.aws/")
	f("route53", "us-gov-west-1", "https://route53.us-gov.api.aws/")
	t.Setenv("AWS_USE_FIPS_ENDPOINT", "false")
	f("route53", "eu-central-1", "https://route53.global.api.aws/ for us-east-1")
}

// TestUnreachable: a problem of the network has the same text each time, so that it is logged once.
func TestUnreachable(t *testing.T) {
	f := func(err error, want string) {
		t.Helper()
		if got := explainUnreachable(&url.Error{Op: "Post", URL: "https://host/", Err: err}, "host", "eu-test-1").Error(); !strings.HasSuffix(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
	local, remote := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 41234}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 2), Port: 443}
	f(&net.OpError{Op: "read", Net: "tcp", Source: local, Addr: remote, Err: errors.New("connection reset by peer")}, "VPC endpoint: connection reset by peer")
	f(&net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "read udp 10.0.0.1:41234->10.0.0.2:53: i/o timeout", Name: "host", Server: "10.0.0.2:53", IsTimeout: true}},
		"cannot find host, because DNS server 10.0.0.2:53 does not answer")
	f(&net.DNSError{IsNotFound: true}, `check the region "eu-test-1"`)
	f(&net.OpError{Op: "proxyconnect", Err: &net.OpError{Op: "dial", Err: &net.DNSError{Name: "proxy", IsNotFound: true}}}, "cannot find proxy; check HTTPS_PROXY")
	f(&net.OpError{Op: "proxyconnect", Err: &net.OpError{Op: "read", Source: local, Addr: remote, Err: errors.New("reset")}}, "through the proxy of HTTPS_PROXY: reset")
}
