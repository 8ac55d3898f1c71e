package hosts

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"jetway/internal/zones"
)

const (
	proofLabel     = "_jetway."
	challengeLabel = "_acme-challenge."
	// probePrefix begins a token of /.well-known/acme-challenge/, because CDNs pass that path on.
	probePrefix = "jetway-check-"

	checkTimeout = 20 * time.Second
	probeTimeout = 3 * time.Second
	probesMax    = 4 // addresses of a host that one check connects to
	redirectsMax = 3
)

// Question is what a check looks for.
type Question struct {
	Host        string
	CNAME       string // to which it must lead
	CNAMEProves bool
	Text        string // of the TXT record that proves it; empty: none is needed
	Delegation  string // to which its _acme-challenge can lead; empty: none
	Before      Finding

	token string
}

func (w *Watcher) questionFor(cfg *Config, c *Claim) Question {
	q := Question{Host: c.Host, token: c.token(w.Installation)}
	if q.CNAME, q.CNAMEProves = c.cname(cfg); cfg.Proof || c.IsUnproved {
		q.Text, q.CNAMEProves = "jetway-tenant="+q.token, q.CNAMEProves && !w.wasProvedByNamesake(c)
	}
	if zone := w.Certificates.DelegationZone(q.CNAME); zone != "" && w.NeedsCertificate(c.Host) {
		q.Delegation = q.token + "." + zone
	}
	return q
}

// probeResponse is what the load balancers of this installation respond to a check.
func (q *Question) probeResponse(token string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(token+" "+q.token+" "+q.CNAME)))
}

// ProbeResponse returns the response to a request of a check; empty: it is none.
func (w *Watcher) ProbeResponse(host, token string) string {
	if !strings.HasPrefix(token, probePrefix) {
		return ""
	}
	c, _ := w.Directory.Claim(host)
	if c == nil {
		return ""
	}
	q := w.questionFor(w.config.Load(), c)
	return strings.TrimSpace(q.probeResponse(token) + " " + w.config.Load().Site)
}

// check is one look at a host.
type check struct {
	Question
	cfg *Config
	dns zones.Lookup
}

// inspect looks at the DNS records of a host, and asks addresses that it does not know whether they lead here.
func (w *Watcher) inspect(ctx context.Context, cfg *Config, q Question) Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c := &check{q, cfg, zones.Lookup{Resolvers: cfg.Resolvers, MayAsk: cfg.mayConnect}}
	aliases, addresses, err := c.dns.Addresses(ctx, q.Host)
	if err != nil {
		return Finding{IsUnsure: true, Problem: WaitingForDNS, IsDelegated: q.Before.IsDelegated,
			Detail: fmt.Sprintf("The DNS records of %s cannot be read. Check its name servers, and that no CNAME record leads in a circle.", q.Host)}
	}
	f := Finding{IsApex: c.dns.Zone(ctx, q.Host) == q.Host, IsDelegated: q.Before.IsDelegated}
	if q.Delegation == "" {
		f.IsDelegated = false
	} else if alias, err := c.dns.Alias(ctx, challengeLabel+q.Host); err == nil {
		f.IsDelegated = alias == q.Delegation
	}
	isAlias := slices.Contains(aliases, q.CNAME)
	if f.IsProof = f.IsDelegated || q.CNAMEProves && c.isPointedToTenant(ctx, aliases); !f.IsProof && q.Text != "" {
		texts, _ := c.dns.Texts(ctx, proofLabel+q.Host) // after an error, the next time
		f.IsProof = slices.Contains(texts, q.Text)
	}
	if identities := w.identities(ctx, q.Host); len(identities) > 0 {
		if f.Forbidder, _ = c.dns.Forbidder(ctx, q.Host, identities); f.Forbidder != "" { // after an error, the authority decides
			f.Issuer = identities[0]
		}
	}
	if cfg.Site != "" && w.NeedsCertificate(q.Host) && w.Certificates.Of(q.Host).NotAfter.IsZero() {
		f.OtherSite = c.otherSite(ctx, addresses)
	}
	if isAlias && len(addresses) > 0 {
		return f
	}
	_, ours, err := c.dns.Addresses(ctx, q.CNAME)
	if f.IsApex {
		f.Addresses = strings.Trim(fmt.Sprint(ours), "[]")
	}
	switch {
	case len(addresses) > 0:
		c.judge(ctx, &f, aliases, addresses, ours)
		f.IsUnsure = f.Problem != "" && (err != nil || ctx.Err() != nil)
	case isAlias:
		f.Problem, f.Detail = WaitingForDNS, fmt.Sprintf("The CNAME record is right, but %s has no address. Only the operator of the service can change that.", q.CNAME)
	case len(aliases) > 0:
		f.Problem, f.Detail = PointsElsewhere, fmt.Sprintf("%s is a CNAME for %s, which has no address. Point it to %s.", q.Host, aliases[0], q.CNAME)
	default:
		f.Problem, f.Detail = WaitingForDNS, fmt.Sprintf("%s has no DNS record yet. Point it to %s.", q.Host, q.CNAME)
	}
	return f
}

// isPointedToTenant reports whether somebody has chosen the tenant's name for this host. The operator's own records can lead all
// hosts on to one name, which a tenant can take. So neither a later CNAME record counts, nor a wildcard in the operator's domain.
func (c *check) isPointedToTenant(ctx context.Context, aliases []string) bool {
	if len(aliases) == 0 || aliases[0] != c.CNAME {
		return false
	}
	return !zones.IsIn(c.Host, zones.DomainAtRegistry(c.CNAME)) || c.dns.Delegation(ctx, c.Host) != c.Host
}

func (w *Watcher) identities(ctx context.Context, host string) []string {
	if !w.NeedsCertificate(host) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return w.Certificates.Identities(ctx)
}

// judge finds out where the addresses of a host lead. ours are those of the name to which it should lead.
func (c *check) judge(ctx context.Context, f *Finding, aliases []string, addresses, ours []netip.Addr) {
	var wrong []netip.Addr
	var cdn netip.Addr
	probed := map[bool][]reply{} // by IsIPv6
	for _, a := range addresses {
		if slices.Contains(ours, a) {
			continue
		}
		earlier := probed[a.Is6()]
		r := cmp.Or(earlier...) // the further ones are taken to be like the first
		if len(earlier) < probesMax/2 || !c.cfg.mayConnect(a) {
			r = c.probe(ctx, a)
			probed[a.Is6()] = append(earlier, r)
		}
		switch {
		case r.isUnroutable && f.Proxy != "": // this machine has no IPv6, and the CDN works with IPv4
		case !r.isOurs:
			if wrong = append(wrong, a); r.isCDN && !cdn.IsValid() {
				cdn = a
			}
		case f.Proxy == "" && (r.isCDN || slices.ContainsFunc(ours, c.cfg.mayConnect)):
			f.Proxy = a.String()
		}
	}
	if len(wrong) == 0 {
		return
	}
	first := wrong[0]
	switch f.Proxy, f.Problem = "", PointsElsewhere; {
	case first.Is6() && len(wrong) < len(addresses):
		f.Problem, f.Detail = StaleAAAA, fmt.Sprintf("%s also has an AAAA record for %s, which does not lead here, and visitors with IPv6 go there. Remove it.", c.Host, first)
	case len(wrong) < len(addresses):
		f.Detail = fmt.Sprintf("%s also has an A record for %s, which does not lead here, and some visitors go there. Remove it.", c.Host, first)
	case cdn.IsValid() || slices.ContainsFunc(aliases, isNameOfCDN):
		f.Problem = BehindCDN
		f.Detail = fmt.Sprintf("%s leads to a CDN or proxy at %s, which does not pass requests on to here. Switch it off for this host, or let it pass all requests on to %s, "+
			"also those for /.well-known/acme-challenge/.", c.Host, cmp.Or(cdn, first), c.CNAME)
	case len(aliases) > 0:
		f.Detail = fmt.Sprintf("%s is a CNAME for %s, which does not lead here. Point it to %s.", c.Host, aliases[0], c.CNAME)
	case !c.cfg.mayConnect(first):
		f.Detail = fmt.Sprintf("%s has the private address %s. Point it to %s.", c.Host, first, c.CNAME)
	default:
		f.Detail = fmt.Sprintf("%s has the address %s, which does not lead here. Point it to %s.", c.Host, first, c.CNAME)
	}
}

// reply is what an address has said to a probe.
type reply struct {
	isOurs, isCDN, isUnroutable bool
	site                        string // with isOurs
}

// otherSite returns another site that responds at the first addresses; empty: none does, or this one does too.
func (c *check) otherSite(ctx context.Context, addresses []netip.Addr) (site string) {
	for _, a := range addresses[:min(len(addresses), probesMax)] {
		if r := c.probe(ctx, a); r.isOurs && r.site == c.cfg.Site {
			return ""
		} else if r.isOurs {
			site = r.site
		}
	}
	return site
}

// probe requests a token from an address of the host, as an authority would.
func (c *check) probe(ctx context.Context, address netip.Addr) (r reply) {
	token := probePrefix + rand.Text()
	for _, scheme := range []string{"http", "https"} {
		url, isConnected := scheme+"://"+c.Host+"/.well-known/acme-challenge/"+token, false
		for range redirectsMax + 1 {
			res, body, err := c.get(ctx, url, address)
			if err != nil {
				r.isUnroutable = !isConnected && address.Is6() && isUnroutable(err)
				break
			}
			body, r.site, _ = strings.Cut(body, " ")
			r.isCDN, r.isOurs, isConnected = r.isCDN || isFromCDN(res.Header), body == c.probeResponse(token), true
			next, err := res.Location()
			if err != nil || res.StatusCode/100 != 3 {
				break
			}
			url = next.String()
		}
		if isConnected {
			break
		}
	}
	return r
}

var errForbidden = errors.New("a check may not connect there")

// get sends one request, and follows no redirect. address is that of the host; another name is looked up.
func (c *check) get(ctx context.Context, url string, address netip.Addr) (res *http.Response, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	if name := strings.ToLower(req.URL.Hostname()); name != c.Host {
		if address, err = netip.ParseAddr(name); err != nil {
			_, all, _ := c.dns.Addresses(ctx, strings.TrimSuffix(name, ".")) // without one, it may not connect
			address = cmp.Or(all...)
		}
	}
	port := map[string]string{"http": "80", "https": "443"}[req.URL.Scheme]
	if !c.cfg.mayConnect(address) || port == "" || cmp.Or(req.URL.Port(), port) != port {
		return nil, "", errForbidden
	}
	transport := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 32 << 10}
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} // it need not have its certificate yet
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(address.String(), port))
	}
	req.Header.Set("User-Agent", "jetway (checks that a host leads to it)")
	if res, err = transport.RoundTrip(req); err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(res.Body, 128)) // a part of it is not ours
	return res, strings.TrimSpace(string(text)), nil
}

func isUnroutable(err error) bool {
	return errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT)
}

func isFromCDN(h http.Header) bool {
	server := strings.ToLower(h.Get("Server"))
	return slices.ContainsFunc([]string{"Via", "Cf-Ray", "X-Cache", "X-Amz-Cf-Id", "X-Served-By", "X-Azure-Ref", "Cdn-Pullzone", "X-Sucuri-Id", "X-Cdn"},
		func(name string) bool { return h.Get(name) != "" }) ||
		slices.ContainsFunc([]string{"cloudflare", "cloudfront", "akamai", "cdn"}, func(name string) bool { return strings.Contains(server, name) })
}

func isNameOfCDN(name string) bool {
	return slices.ContainsFunc([]string{"cloudflare.net", "cloudfront.net", "fastly.net", "edgekey.net", "edgesuite.net", "akamaiedge.net", "azurefd.net", "azureedge.net", "b-cdn.net"},
		func(zone string) bool { return zones.IsIn(name, zone) })
}
