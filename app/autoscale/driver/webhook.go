package driver

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/outbound"
	"jetway/internal/text"
)

const (
	// webhookTries is how many times one call posts an order. If all attempts
	// fail, the Scaler calls the driver again later.
	webhookTries = 3
	webhookPause = 500 * time.Millisecond // doubled after each attempt
)

// webhookDriver posts orders to an HTTP service of the operator.
type webhookDriver struct {
	cfg    WebhookConfig
	secret []byte
	http   *http.Client
}

func newWebhook(cfg WebhookConfig) (*webhookDriver, error) {
	d := &webhookDriver{cfg: cfg, secret: []byte(cfg.Secret)}
	if cfg.SecretFile != "" {
		saved, err := text.ReadSaved(cfg.SecretFile, text.SmallFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the secret of the webhook: %w", err)
		}
		b := []byte(saved)
		if plain, err := text.Normalize(b); err == nil && !bytes.ContainsFunc(bytes.TrimSpace(plain), func(r rune) bool { return r < ' ' || r > '~' }) {
			b = plain // one line of text; any other secret counts byte for byte
		}
		d.secret = bytes.TrimSpace(b)
	}
	var err error
	if d.http, err = outbound.NewClient(cfg.CAFile, cfg.Timeout, 8); err != nil {
		return nil, fmt.Errorf("cannot use the ca_file of the webhook: %w", err)
	}
	return d, nil
}

func (d *webhookDriver) Start(ctx context.Context, o Order) ([]string, error) {
	out, err := d.post(ctx, o)
	if err != nil {
		return nil, err
	}
	return parseMemberIDs(out), nil
}

func (d *webhookDriver) Stop(ctx context.Context, o Order) error {
	_, err := d.post(ctx, o)
	return err
}

func (d *webhookDriver) List(ctx context.Context, key balancer.ClusterID) (InstanceList, error) {
	if !d.cfg.List {
		return InstanceList{}, ErrNoList
	}
	o := NewOrder(key, ActionList, 0)
	o.ID = ""
	out, err := d.post(ctx, o)
	if err != nil {
		return InstanceList{}, err
	}
	return parseInstanceList(out)
}

// post posts an order, with retries if it may not have arrived.
func (d *webhookDriver) post(ctx context.Context, o Order) (out []byte, err error) {
	body, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("BUG: cannot encode the order as JSON: %w", err)
	}
	pause := webhookPause
	for try := 1; ; try++ {
		var again bool
		if out, again, err = d.postOnce(ctx, &o, body); err == nil || !again {
			return out, err
		}
		if try == webhookTries || o.FailedStart != "" { // the Scaler repeats that with the members that have joined meanwhile
			return nil, fmt.Errorf("%w: %w", err, ErrUnconfirmed)
		}
		o.IsRepeat = true
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", err, ErrUnconfirmed)
		case <-time.After(pause):
			pause *= 2
		}
	}
}

// postOnce posts an order once. again reports whether to retry, because the
// order may not have arrived.
func (d *webhookDriver) postOnce(ctx context.Context, o *Order, body []byte) (out []byte, again bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, outbound.Escape(d.cfg.URL), bytes.NewReader(body))
	if err != nil {
		return nil, false, fmt.Errorf("cannot post to the webhook: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "jetway")
	if o.ID != "" {
		req.Header.Set("Idempotency-Key", o.ID)
		// With this header, net/http repeats the request by itself if a kept connection breaks.
		req.GetBody = func() (io.ReadCloser, error) {
			o.IsRepeat = true
			return io.NopCloser(bytes.NewReader(body)), nil
		}
	}
	if len(d.secret) > 0 {
		at := strconv.FormatInt(time.Now().Unix(), 10)
		req.Header.Set("X-Jetway-Timestamp", at)
		req.Header.Set("X-Jetway-Signature", "sha256="+signOrder(d.secret, at, body))
	}
	resp, err := d.http.Do(req)
	if err != nil {
		return nil, true, fmt.Errorf("cannot post to the webhook: %w", outbound.WithoutQuery(err))
	}
	defer resp.Body.Close()
	out, err = io.ReadAll(io.LimitReader(resp.Body, outputSizeMax))
	switch code := resp.StatusCode; {
	case code >= 200 && code < 300:
		if err != nil {
			return nil, true, fmt.Errorf("cannot read the response of the webhook: %w", err)
		}
		return out, false, nil
	case o.Action == ActionStop && (code == http.StatusNotFound || code == http.StatusGone):
		return nil, false, nil // the member is already gone
	case code == http.StatusConflict && o.IsRepeat: // the usual response while the first request with an Idempotency-Key still runs
		return nil, true, fmt.Errorf("the webhook returned status %d for the repeated order", code)
	case code >= 500 || code == http.StatusTooManyRequests || code == http.StatusRequestTimeout:
		return nil, true, fmt.Errorf("the webhook returned status %d", code)
	default:
		said := strings.ToValidUTF8(string(out[:min(len(out), 200)]), "?")
		return nil, false, fmt.Errorf("the webhook returned status %d: %s", code, strings.TrimSpace(said))
	}
}

// signOrder returns the HMAC-SHA256 of time, dot and body, in hexadecimal. The
// time is included so that a recorded order cannot be used again later.
func signOrder(secret []byte, at string, body []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(at))
	mac.Write([]byte{'.'})
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}
