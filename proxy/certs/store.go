// Package certs has the certificates and the session ticket keys of listeners.
package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/pemfile"
)

// Certificate is a pair of PEM files.
type Certificate struct {
	CertFile string `key:"cert_file,required" is:"file"`            // PEM: the server's certificate and its issuers, in any order; only a listener keeps the old one if the new one is expired or not yet valid; a new one with a missing or expired issuer, or too short a key, is used; of several in one file, Jetway chooses when it reads the file
	KeyFile  string `key:"key_file,required" is:"file" check:"any"` // PEM private key of the certificate
}

// Store is the certificates of one listener, indexed by server name. It is
// immutable.
type Store struct {
	Pairs  []Pair
	byName map[string][]*tls.Certificate // a wildcard name is without its "*", so it begins with a dot
	// Added is like Added.Find, for the names that no pair has; nil: there are none.
	Added   func(name string) (string, []*tls.Certificate)
	Ordered *Ordered // for all other names
}

// Pair is a loaded certificate with its key.
type Pair struct {
	Certificate
	Loaded      *tls.Certificate
	ReloadError error            // why the files could not be loaded; Loaded is the previous certificate
	previous    *tls.Certificate // for the time before Loaded is valid; nil: there is none
}

// NewStore loads the certificates. If a certificate is unreadable or has
// expired, it keeps the one from before if that is still valid, so that a
// failed renewal does not stop the service. It also uses that one until the new one is valid.
func NewStore(listener string, files []Certificate, before *Store, log zerolog.Logger) (*Store, error) {
	cs := &Store{byName: map[string][]*tls.Certificate{}}
	for _, f := range files {
		pair, err := loadPair(f)
		old := before.findUnexpired(f)
		switch {
		case err == nil:
		case old != nil:
			log.Error().Err(err).Str("listener", listener).Time("not_after", old.Leaf.NotAfter).Msg("cannot load the new certificate; still using the old one")
			pair = old
		case errors.Is(err, errExpired):
			log.Error().Err(err).Str("listener", listener).Str("cert_file", f.CertFile).Msg("certificate has expired; still using it, but clients reject it; renew it")
			err = nil
		default:
			return nil, fmt.Errorf("cannot use certificate %q of listener %q: %w", f.CertFile, listener, err)
		}
		p := Pair{Certificate: f, Loaded: pair, ReloadError: err}
		if now := time.Now(); now.Before(pair.Leaf.NotBefore) {
			p.previous = before.findValid(f, now)
		}
		cs.add(p)
	}
	return cs, nil
}

var errExpired = errors.New("certificate has expired")

// loadPair loads a certificate and its key. If the certificate has expired, it
// returns both the pair and errExpired.
func loadPair(f Certificate) (*tls.Certificate, error) {
	pair, _, err := pemfile.ReadPair(f.CertFile, f.KeyFile)
	if err != nil {
		return nil, err
	}
	if end := pair.Leaf.NotAfter; time.Now().After(end) {
		return pair, fmt.Errorf("%w on %s", errExpired, end.UTC().Format(time.RFC3339))
	}
	return pair, nil
}

// certificateWarningTime is how long before the end of a certificate Jetway
// begins to warn.
const certificateWarningTime = 7 * 24 * time.Hour

// Warning describes the problem of a certificate at now, "" if there is none.
func (p *Pair) Warning(now time.Time) string {
	end := p.Loaded.Leaf.NotAfter
	until := end.UTC().Format(time.RFC3339)
	switch {
	case p.ReloadError != nil:
		return fmt.Sprintf("cannot load the new certificate %q; still using the old one, which expires on %s: %s", p.CertFile, until, p.ReloadError)
	case now.After(end):
		return fmt.Sprintf("certificate %q expired on %s", p.CertFile, until)
	case now.Before(p.Loaded.Leaf.NotBefore):
		what := fmt.Sprintf("certificate %q is not valid before %s", p.CertFile, p.Loaded.Leaf.NotBefore.UTC().Format(time.RFC3339))
		if IsValid(p.previous, now) {
			what += "; still using the old one, which expires on " + p.previous.Leaf.NotAfter.UTC().Format(time.RFC3339)
		}
		return what
	case now.After(end.Add(-certificateWarningTime)):
		return fmt.Sprintf("certificate %q expires on %s", p.CertFile, until)
	}
	return ""
}

// HasValid reports whether clients get a certificate that is valid at now.
func (p *Pair) HasValid(now time.Time) bool {
	return IsValid(p.Loaded, now) || IsValid(p.previous, now)
}

// WhyOld says why clients get an earlier certificate than that in the files; empty: they do not.
func (p *Pair) WhyOld(now time.Time) string {
	switch begin := p.Loaded.Leaf.NotBefore; {
	case p.ReloadError != nil:
		return p.ReloadError.Error()
	case now.Before(begin) && IsValid(p.previous, now):
		return "the new certificate is not valid before " + begin.UTC().Format(time.RFC3339)
	}
	return ""
}

// findUnexpired returns the certificate that was loaded from the same files,
// nil if it has expired.
func (cs *Store) findUnexpired(f Certificate) *tls.Certificate {
	if cs == nil {
		return nil
	}
	for _, p := range cs.Pairs {
		if p.Certificate == f && time.Now().Before(p.Loaded.Leaf.NotAfter) {
			return p.Loaded
		}
	}
	return nil
}

// findValid returns the certificate from the same files that is valid now; nil: there is none.
func (cs *Store) findValid(f Certificate, now time.Time) *tls.Certificate {
	if cs == nil {
		return nil
	}
	for _, p := range cs.Pairs {
		for _, c := range p.choices() {
			if p.Certificate == f && IsValid(c, now) {
				return c
			}
		}
	}
	return nil
}

// IsValid reports whether now is in the time of a certificate. c can be nil.
func IsValid(c *tls.Certificate, now time.Time) bool {
	return c != nil && now.Before(c.Leaf.NotAfter) && !now.Before(c.Leaf.NotBefore)
}

// choices returns the certificates of a pair, the newest first.
func (p *Pair) choices() []*tls.Certificate {
	if p.previous == nil {
		return []*tls.Certificate{p.Loaded}
	}
	return []*tls.Certificate{p.Loaded, p.previous}
}

// Names returns the host names of the certificate.
func (p *Pair) Names() []string {
	if names := p.Loaded.Leaf.DNSNames; len(names) > 0 {
		return names
	}
	return []string{p.Loaded.Leaf.Subject.CommonName}
}

func (cs *Store) add(p Pair) {
	cs.Pairs = append(cs.Pairs, p)
	for _, name := range p.Names() {
		key := strings.TrimPrefix(strings.ToLower(name), "*")
		cs.byName[key] = append(cs.byName[key], p.Loaded)
		if p.previous != nil && p.previous.Leaf.VerifyHostname(name) == nil {
			cs.byName[key] = append(cs.byName[key], p.previous)
		}
	}
}

// named returns the certificates for a name in lower case: first those with the exact name, then
// wildcards for one label (RFC 6125, 6.4.3).
func (cs *Store) named(name string) []*tls.Certificate {
	if i := strings.IndexByte(name, '.'); i > 0 && len(cs.byName[name[i:]]) > 0 {
		return slices.Concat(cs.byName[name], cs.byName[name[i:]])
	}
	if list := cs.byName[name]; len(list) > 0 || cs.Added == nil {
		return list
	}
	_, list := cs.Added(name)
	return list
}

// bestFor returns the first certificate whose key the client can use, if possible one that is
// valid now, or else has not expired, because this clock can be late; nil: there is none.
func bestFor(hello *tls.ClientHelloInfo, list []*tls.Certificate) (best *tls.Certificate) {
	anyName, now := *hello, time.Now()
	anyName.ServerName = ""
	for _, c := range list {
		switch {
		case anyName.SupportsCertificate(c) != nil:
		case IsValid(c, now):
			return c
		case best == nil, now.After(best.Leaf.NotAfter) && now.Before(c.Leaf.NotAfter):
			best = c
		}
	}
	return best
}

// Choose selects the certificate by SNI: first one with this name, then one that Jetway has
// ordered, then the default. Among several, such as ECDSA and RSA, it takes one that the client
// can use. It never refuses a name, because routing decides which hosts are served.
func (cs *Store) Choose(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	name := strings.ToLower(strings.TrimSuffix(hello.ServerName, "."))
	if isChallenge(hello) {
		if cs.Ordered.ChallengeCertificate == nil {
			return nil, nil // the handshake fails
		}
		return cs.Ordered.ChallengeCertificate(name), nil
	}
	var client netip.Addr
	if h, ok := hello.Conn.(ClientConn); ok {
		client = h.ClientAddr()
	}
	c, _ := cs.Find(name, client, client.IsValid())
	list := cs.named(name)
	if len(list) == 0 && len(cs.Pairs) > 0 && c == cs.Pairs[0].Loaded {
		for _, p := range cs.Pairs {
			list = append(list, p.choices()...)
		}
	}
	if len(list) > 1 {
		c = cmp.Or(bestFor(hello, list), c)
	}
	return c, nil
}

// Find returns the certificate for a name in lower case. If the authority has not issued
// it yet, it is a self-signed one, and issued is false. Where Jetway orders certificates, it is also false for
// a default that does not cover the name. For client and wait, see Ordered.
func (cs *Store) Find(name string, client netip.Addr, wait bool) (c *tls.Certificate, issued bool) {
	if list := cs.named(name); len(list) > 0 {
		return list[0], true
	}
	if name != "" {
		if c, issued = cs.Ordered.find(name, client, wait); c != nil {
			return c, issued
		}
	}
	c, issued = cs.Ordered.find("", client, false)
	if len(cs.Pairs) == 0 {
		return c, issued && name == ""
	}
	return cs.Pairs[0].Loaded, c == nil || name == "" || cs.Pairs[0].Loaded.Leaf.VerifyHostname(name) == nil
}

// AllowsHost reports whether an HTTP/2 client may use a connection with this server
// name for another host: the certificate must be valid for both. If it is not even
// valid for the server name, the client does not check certificates.
func (cs *Store) AllowsHost(serverName, host string) bool {
	if list := cs.named(serverName); len(list) > 1 { // the client can have any of them
		return slices.ContainsFunc(list, func(c *tls.Certificate) bool {
			return c.Leaf.VerifyHostname(host) == nil || c.Leaf.VerifyHostname(serverName) != nil
		})
	}
	c, _ := cs.Find(serverName, netip.Addr{}, false)
	if c == nil { // a reload has just removed it
		return true
	}
	isFor := func(name string) bool {
		if c.Leaf != nil {
			return c.Leaf.VerifyHostname(name) == nil
		}
		ordered, _ := cs.Ordered.find(name, netip.Addr{}, false)
		return ordered == c
	}
	return isFor(host) || !isFor(serverName)
}

// ReadCAs reads a file of certificate authorities. key is its name in the
// configuration, and of says whose it is.
func ReadCAs(file, key, of string) (*x509.CertPool, error) {
	pool, _, err := pemfile.ReadAuthorities(file)
	if err != nil {
		return nil, fmt.Errorf("cannot use %s%s: %w", key, of, err)
	}
	return pool, nil
}
