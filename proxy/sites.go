package proxy

import (
	"crypto/tls"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/sharedkey"
	"jetway/proxy/http1"
)

// A request can leave this site if its members cannot serve it. The load balancers of the other site
// are then the members to which it goes, and the rest is like any other attempt.
//
// Another site never passes a request on: it serves it, or says that it has not processed it. So there
// are no circles, and this site can then serve it, whatever its method is.

// SitesConfig names the data centres of an installation.
type SitesConfig struct {
	// the data centre of this load balancer, one of `sites`; empty: there is only one
	Site string `key:"loadbalancer.site" is:"name"`
	// all data centres, see [sites](failover.md#sites); the same on all load balancers. A site bills by what it knows itself: the errors of another site do not count as `refused`, and for seconds after a partition a request can count for the former tenant of its name
	_ struct{} `key:"loadbalancer.sites"`
	// a name, such as eu
	Sites []Site `key:"loadbalancer.sites.<site>"`
	// how load balancers of other sites reach this one; if missing: there are no other sites
	SiteLink *SiteLink `key:"loadbalancer.site_link"`
}

// Site is a data centre.
type Site struct {
	Name string
	// addresses of its load balancers, with the port of site_link. While one is silent, each order for a stored tenant waits a second more. While a
	// backlog arrives from one that Jetway cannot call, such orders get 503; on a very narrow link it can count as [cut off](orders.md#what-a-partition-can-still-do).
	// A copy of all records can cross the link several times.
	// An order can name a dead peer twice, by its name and by its address here
	Balancers []string `key:"balancers,required" is:"host:port"`
	// the name under which the [database](database.md#sites) keeps its orders and usage, such as its former name, or `unnamed`; if missing: its name
	StoredAs string `key:"stored_as,optional" is:"name"`
}

// SiteLink is the listener for other sites.
type SiteLink struct {
	// address for requests of other sites, with TLS
	Listen string `key:"listen,required" is:"address"`
	// keys, one per line, the same at all sites, see `jetway keygen site`; Jetway uses the first one and accepts all
	KeyFile  string `key:"key_file,required" is:"file" check:"site keys"`
	FreeBind bool   // see ListenerConfig
}

// allListeners returns the listeners for clients and the one for other sites.
func (c *Config) allListeners() []ListenerConfig {
	if c.SiteLink == nil {
		return c.Listeners
	}
	l := c.SiteLink
	return append(slices.Clip(c.Listeners), ListenerConfig{Name: "site_link", Address: l.Listen, SiteKeyFile: l.KeyFile, FreeBind: l.FreeBind})
}

// siteTLS returns the TLS configuration for connections between sites, on both sides.
func siteTLS(keyFile string) (*tls.Config, error) {
	secrets, err := readSiteKeys(keyFile)
	if err != nil {
		return nil, err
	}
	return sharedkey.Sites.TLS(secrets)
}

func readSiteKeys(file string) ([][]byte, error) {
	return sharedkey.Sites.Read(file, "site_link.key_file")
}

// siteState is what a request has to do with other sites. Only the files of sites use it.
type siteState struct {
	from        *arrival // how it arrived at the site that has passed it on; nil: it came from a client
	givenBack   bool     // that site serves it after all
	stays       bool     // it must not go to another site
	leavesQueue bool     // try other sites before it waits for a place here
	elsewhere   bool     // it goes to another site now
	served      bool     // another site has had the last word
	refusal     string   // why that site has not processed it, see trySite; empty: it has
}

// mayWait reports whether the request may wait for a member here, or should rather try another site.
func (r *request) mayWait() bool {
	return !r.site.leavesQueue && (r.site.from == nil || r.site.from.hasSession || r.isSentHome())
}

// arrival is how a request arrived at the site that has passed it on.
type arrival struct {
	site       string
	client     netip.Addr
	publicPort uint16
	tls        bool
	fromProxy  bool // the client was a trusted proxy
	tlsInFront bool // only known with fromProxy; otherwise X-Forwarded-Proto says it
	hasSession bool // this site has its session
	cert       clientCert
	added      []string // see appendAddedForSite
}

// A site adds headers to the requests that it passes on: at most so many, of so many bytes.
const (
	siteHeadersMax     = 16
	siteHeaderBytesMax = 8 << 10
)

// arrivalVersion is the first word of http1.SiteHeader in a request.
const arrivalVersion = "1"

// What http1.SiteHeader says in a response about a request that was not processed.
const (
	siteFull    = "full"    // the cluster takes no requests of other sites now
	siteRefuses = "refuses" // this site does not serve this request
)

// appendArrival appends the header with which a request goes to another site.
func (r *request) appendArrival(b []byte, hasSession bool) []byte {
	scheme, from, why := "http", "client", "new"
	if r.conn.tls {
		scheme = "https"
	}
	if r.conn.headerRules.Trusted {
		from = "proxy"
	}
	if hasSession {
		why = "session"
	}
	b = r.appendTenantForSite(r.appendCertForSite(r.appendAddedForSite(b)))
	return fmt.Appendf(b, "%s: %s %s %s %d %s %s %s %s\r\n", http1.SiteHeader, arrivalVersion, r.config.Site, r.forwarding.Client,
		r.conn.listener.state.Load().PublicPort, scheme, from, why, r.clientCert().subject)
}

// siteAddedPrefix begins a further http1.SiteHeader, like siteCertPrefix.
const siteAddedPrefix = "added"

// Words after siteAddedPrefix that are no headers. The other site has its own proxies and listeners, so it cannot find this out.
const (
	siteClientHidden = "hidden" // see http1.Forwarding
	siteTLSInFront   = "tls-in-front"
)

// appendAddedForSite names the headers that this site writes although its trusted proxy has sent none. Rules must not see them there either.
// It also says what the headers of that proxy leave open.
func (r *request) appendAddedForSite(b []byte) []byte {
	if !r.conn.headerRules.Trusted {
		return b
	}
	b = append(b, http1.SiteHeader+": "+siteAddedPrefix...)
	add := func(name string, applies bool) {
		if applies {
			b = append(append(b, ' '), name...)
		}
	}
	_, realIP := r.head.Field("x-real-ip", 0)
	add("x-forwarded-proto", len(r.forwarding.Proto) == 0)
	add("x-forwarded-host", len(r.forwarding.Host) == 0)
	add("x-forwarded-port", len(r.forwarding.Port) == 0)
	add("x-request-id", r.head.ID == nil)
	add("x-real-ip", realIP < 0)
	add(siteClientHidden, r.forwarding.IsHidden)
	add(siteTLSInFront, r.hasTLSInFront())
	return append(b, "\r\n"...)
}

// fromSite returns what follows a prefix in an http1.SiteHeader; empty: there is none.
func (r *request) fromSite(prefix string) string {
	for i := range r.head.Fields {
		if f := &r.head.Fields[i]; string(f.Name) == http1.SiteHeader {
			if text, ok := strings.CutPrefix(string(f.Value), prefix); ok {
				return text
			}
		}
	}
	return ""
}

// parseArrival reads what appendArrival has written.
func parseArrival(text []byte) (*arrival, bool) {
	words := strings.SplitN(string(text), " ", 8)
	if len(words) < 7 || words[0] != arrivalVersion {
		return nil, false
	}
	client, err := netip.ParseAddr(words[2])
	port, portErr := strconv.ParseUint(words[3], 10, 16)
	if err != nil || portErr != nil {
		return nil, false
	}
	a := &arrival{site: words[1], client: client, publicPort: uint16(port), tls: words[4] == "https", fromProxy: words[5] == "proxy", hasSession: words[6] == "session"}
	if len(words) == 8 {
		a.cert.subject = words[7]
	}
	return a, true
}
