package zones

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"

	"jetway/internal/outbound"
)

// The codes with which Cloudflare refuses a record that it has already.
const codeRecordExists, codeIdenticalRecord = 81057, 81058

// refusalSizeMax limits what is read of a response with an error.
const refusalSizeMax = 16 << 10

// Cloudflare has zones at Cloudflare.
type Cloudflare struct {
	// an API token that may read the zones and edit their DNS records
	Token string `key:"token,required" is:"secret"`
	// Transport replaces the network in tests.
	Transport http.RoundTripper
}

// ChangeText implements Provider.
func (c *Cloudflare) ChangeText(ctx context.Context, t Text, add bool) (err error) {
	transport := c.Transport
	if transport == nil { // the default one would go on using a connection that has fallen silent
		fresh := outbound.NewTransport(nil)
		fresh.DisableKeepAlives, transport = true, fresh
	}
	calls := &cloudflareCalls{client: http.Client{Transport: transport, Timeout: updateTimeout}}
	p := &cloudflare.Provider{APIToken: c.Token, HTTPClient: calls}
	records := []libdns.Record{libdns.TXT{Name: libdns.RelativeName(t.Name+".", t.Zone+"."), TTL: TextTTL, Text: t.Value}}
	if add {
		_, err = p.AppendRecords(ctx, t.Zone+".", records)
	} else if records, err = p.DeleteRecords(ctx, t.Zone+".", records); err == nil && len(records) == 0 { // libdns drops an error of its search
		err = cmp.Or(calls.failure, errors.New("the search for the record at Cloudflare has found nothing"))
	}
	switch {
	case calls.recordExists: // a process that has crashed, or a peer, has begun the same challenge
		return nil
	case err != nil && calls.count == 1 && calls.failure == nil: // the first one looks for the zone
		return fmt.Errorf("%w; check that the token may read the zone, and no other one with this name", err)
	}
	return err
}

// cloudflareCalls sends the requests of one change. It reads refusals itself, because libdns returns only their text, and
// only a syntax error if they are not JSON.
type cloudflareCalls struct {
	client       http.Client
	count        int
	failure      error // of the last one
	recordExists bool
}

// Do implements cloudflare.HTTPClient.
func (c *cloudflareCalls) Do(r *http.Request) (res *http.Response, _ error) {
	c.count++
	if res, c.failure = c.client.Do(r); c.failure != nil || res.StatusCode < http.StatusBadRequest {
		return res, c.failure
	}
	defer res.Body.Close()
	var refusal struct {
		Errors []struct {
			Code    int
			Message string
		}
	}
	json.NewDecoder(io.LimitReader(res.Body, refusalSizeMax)).Decode(&refusal) // after an error, the status must do
	c.failure = fmt.Errorf("the API of Cloudflare responds with status %d", res.StatusCode)
	for _, e := range refusal.Errors {
		c.failure = fmt.Errorf("%w: %s (%d)", c.failure, e.Message, e.Code)
		c.recordExists = c.recordExists || e.Code == codeRecordExists || e.Code == codeIdenticalRecord
	}
	return nil, c.failure
}
