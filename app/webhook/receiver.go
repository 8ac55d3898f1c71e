package webhook

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/internal/outbound"
	"jetway/internal/pemfile"
	"jetway/internal/problem"
	"jetway/internal/text"
)

// Config is a receiver of events.
type Config struct {
	// http:// or https://
	URL string `key:"url,required" is:"URL" query:"secret"`
	// from `jetway keygen webhook`; with several, separated by spaces, each event has a signature for each
	Secret string `key:"secret" is:"secret"`
	// a file with one secret in each line, instead of secret
	SecretFile string `key:"secret_file" is:"file" check:"webhook secrets"`
	// the events that it gets; if missing: all. A quota that you raise, or whose tenant you delete, within 2 s after it was reached can go without an event. So can a refusal in the last second before a stop or upgrade. If a file, database or service renames a tenant during
	// the request that reaches its quota, the event waits for its next one. Usage that only the database has, as of a killed or rebuilt load balancer, comes an hour after its period. After a restore without a database, an ID can come again with less usage; keep the first
	Types []string `key:"types" words:"quota.reached,usage.recorded,tenant.limited,tenant.flooding,tenant.suffering,tenant.conflict,host.changed,release.ended,cutover.ended"`
	// PEM; empty: the system's CAs
	CAFile string `key:"ca_file" is:"file" check:"certificates"`
	// for one response. Up to 16 events are under way, and fewer after timeouts. `Retry-After` counts for up to an hour, and
	// ends with a restart or a change of the receivers. 410 is an error like others, and switches nothing off
	Timeout time.Duration `key:"timeout" default:"15s" min:"1ms" max:"1m"`
}

// SecretPrefix stands before the base64 of a secret.
const SecretPrefix = "whsec_"

const (
	secretsMax    = 4
	secretSizeMin = 16
	retryAfterMax = time.Hour
)

// ParseSecrets returns the keys of a text with secrets and comments. An error continues a sentence, and shows no secret.
func ParseSecrets(content []byte) (keys [][]byte, err error) {
	const want = SecretPrefix + ` and base64, as "jetway keygen webhook" makes it`
	for line := range strings.Lines(string(content)) {
		line, _, _ = strings.Cut(line, "#")
		for _, secret := range strings.Fields(line) {
			key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, SecretPrefix), "="))
			switch {
			case err != nil:
				return nil, problem.New("has a secret that is not base64", want)
			case len(key) < secretSizeMin:
				return nil, problem.New(fmt.Sprintf("has a secret of %d bytes, which is fewer than %d", len(key), secretSizeMin), want)
			}
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 || len(keys) > secretsMax {
		return nil, problem.New(fmt.Sprintf("has %d secrets", len(keys)), fmt.Sprintf("1 to %d", secretsMax))
	}
	return keys, nil
}

// receiver is a Config in use.
type receiver struct {
	Config
	id       string // in records; the same on all peers
	name     string // for operators; it lacks the path, which can be secret
	keys     [][]byte
	client   *http.Client
	identity string // differs if anything has changed, also in its files
	*progress
}

func newReceiver(c Config) (*receiver, error) {
	u, err := url.Parse(c.URL)
	if err != nil {
		return nil, errors.New("the url of a webhook is invalid")
	}
	sum := sha256.Sum256([]byte(c.URL))
	r, secrets := &receiver{Config: c, id: hex.EncodeToString(sum[:6]), name: u.Host}, []byte(c.Secret)
	if c.SecretFile != "" {
		if secrets, err = text.Read(c.SecretFile, text.SmallFile); err != nil {
			return nil, fmt.Errorf("cannot read the secret_file of webhook %s: %w", r.name, err)
		}
	}
	if r.keys, err = ParseSecrets(secrets); err != nil {
		return nil, fmt.Errorf("webhook %s %w", r.name, err)
	}
	if r.client, err = outbound.NewClient(c.CAFile, c.Timeout, parallelMax); err != nil {
		return nil, fmt.Errorf("cannot use the ca_file of webhook %s: %w", r.name, err)
	}
	if r.identity = fmt.Sprint(c, r.keys); c.CAFile != "" {
		r.identity += fmt.Sprint(pemfile.HashAuthorities(c.CAFile))
	}
	return r, nil
}

func (r *receiver) wants(eventType string) bool {
	return len(r.Types) == 0 || slices.Contains(r.Types, eventType)
}

// sign returns the value of the header webhook-signature.
func sign(keys [][]byte, id, timestamp, body string) string {
	var signatures []string
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		io.WriteString(mac, id+"."+timestamp+"."+body) // never fails
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	return strings.Join(signatures, " ")
}

// outcome is the result of an attempt. It is zero if the receiver has the event.
type outcome struct {
	failure       string
	isUnavailable bool // the failure says nothing about the event
	isLate        bool // no response came in time
	retryAfter    time.Duration
}

// post makes one attempt. It is signed anew, because receivers refuse old signatures.
func (r *receiver) post(ctx context.Context, eventType, id, body string) outcome {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, outbound.Escape(r.URL), strings.NewReader(body))
	var resp *http.Response
	if err == nil {
		now := strconv.FormatInt(time.Now().Unix(), 10)
		req.Header = http.Header{"Content-Type": {contentTypeOf(eventType)}, "User-Agent": {"jetway"},
			"Webhook-Id": {id}, "Webhook-Timestamp": {now}, "Webhook-Signature": {sign(r.keys, id, now, body)}}
		resp, err = r.client.Do(req)
	}
	if withURL, ok := errors.AsType[*url.Error](err); ok && withURL.Timeout() {
		return outcome{failure: fmt.Sprint("no response within ", r.Timeout), isUnavailable: true, isLate: true}
	} else if ok {
		err = withURL.Err
	}
	if err != nil {
		return outcome{failure: fmt.Sprintf("%.200s", err), isUnavailable: true}
	}
	defer resp.Body.Close()
	io.CopyN(io.Discard, resp.Body, 64<<10) // only to keep the connection
	o := outcome{failure: fmt.Sprint("status ", resp.StatusCode), retryAfter: outbound.RetryAfter(resp.Header, retryAfterMax)}
	switch code := resp.StatusCode; {
	case code/100 == 2:
		return outcome{}
	case code/100 == 3:
		o.failure += ", and Jetway follows no redirect"
	case code == http.StatusTooManyRequests, code >= http.StatusBadGateway && code <= http.StatusGatewayTimeout:
		o.isUnavailable = true
	}
	return o
}
