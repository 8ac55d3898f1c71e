package zones

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Provider adds a TXT record to a zone, or removes it. It leaves all other records of the name as they are.
type Provider interface {
	ChangeText(ctx context.Context, t Text, add bool) error
}

// Text is a TXT record.
type Text struct{ Zone, Name, Value string }

const (
	// TextTTL is the time to live of a Text.
	TextTTL       = time.Minute
	updateTimeout = 30 * time.Second
)

// Route53 has zones at Amazon.
type Route53 struct {
	// a profile of ~/.aws; empty: the usual variables, files and roles of AWS
	Profile string `key:"profile"`
	// API is aws.Route53, which package config sets. So the users of this package need not build the SDK.
	API interface {
		ChangeText(ctx context.Context, profile string, t Text, add bool) error
	}
}

// ChangeText implements Provider. Do not change one name twice at a time, because it replaces all its records.
func (r *Route53) ChangeText(ctx context.Context, t Text, add bool) error {
	return r.API.ChangeText(ctx, r.Profile, t, add)
}

// RFC2136 has zones on a server that takes signed updates, such as Knot, BIND or PowerDNS.
type RFC2136 struct {
	// the primary server of the zones, as host or host:port
	Server string `key:"server,required"`
	// name of the TSIG key
	KeyName string `key:"key_name,required"`
	// its secret, in base64
	Key string `key:"key,required" is:"secret"`
	// its algorithm
	Algorithm string `key:"algorithm" words:"hmac-sha256,hmac-sha384,hmac-sha512" default:"hmac-sha256"`
}

// Address returns Server with a port.
func (r *RFC2136) Address() string {
	if _, _, err := net.SplitHostPort(r.Server); err != nil {
		return net.JoinHostPort(strings.Trim(r.Server, "[]"), "53")
	}
	return r.Server
}

// ChangeText implements Provider.
func (r *RFC2136) ChangeText(ctx context.Context, t Text, add bool) error {
	update, key := new(dns.Msg).SetUpdate(t.Zone+"."), dns.CanonicalName(r.KeyName)
	records := []dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: t.Name + ".", Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: uint32(TextTTL.Seconds())}, Txt: []string{t.Value}}}
	if add {
		update.Insert(records)
	} else {
		update.Remove(records)
	}
	update.SetTsig(key, r.Algorithm+".", 300, time.Now().Unix())
	client := dns.Client{Net: "tcp", Timeout: updateTimeout, TsigSecret: map[string]string{key: r.Key}}
	switch reply, _, err := client.ExchangeContext(ctx, update, r.Address()); {
	case reply != nil && reply.IsTsig() != nil && reply.IsTsig().Error != 0:
		return fmt.Errorf("%s refuses the key (%s); check key_name, key, algorithm and the clock", r.Server, dns.RcodeToString[int(reply.IsTsig().Error)])
	case reply != nil && reply.Rcode != dns.RcodeSuccess:
		return fmt.Errorf("%s refuses the update (%s); check that it has the zone, and lets the key change it", r.Server, dns.RcodeToString[reply.Rcode])
	case errors.Is(err, dns.ErrSig):
		return fmt.Errorf("%s signs with another key", r.Server)
	default:
		return err
	}
}
