package balancer

import (
	"net/netip"
	"time"
	"unique"

	"jetway/tenant"
)

// Origin tells one loaded configuration from the others, by its address.
type Origin struct{ _ byte }

// Config is the part of the configuration that determines routing.
type Config struct {
	Origin    *Origin
	Listeners []Listener
	Addresses map[string]string // of the listeners, by name; nil: no cluster names listeners
	Clusters  []ClusterConfig
	Tenants   *tenant.Resolver  // never nil
	Filters   Filters           // for requests without a host pattern; nil: none
	AdminHost string            // has the admin API; empty: none
	FailOver  bool              // false: after a failed connection, do not try another member
	Members   map[string]string // for each domain, a checksum of the members that the file names

	ResponseHeader time.Duration // for clusters without their own; 0: no limit
}

// Filters is what package proxy does to the requests of a cluster. Routing only carries it.
type Filters interface {
	// Common returns the filters that both have; nil: none.
	Common(Filters) Filters
	// OfService returns what they mean for an added host or cluster, which has no other filters in its service.
	OfService() ServiceFilters
}

// ServiceFilters is what the filters of a service mean for all its requests, whatever their rule and domain.
type ServiceFilters struct {
	LoginHeaders []string // that logins set for members, so that no client may send them
	Replaced     []string // that request_headers sets or removes, so that members can trust them too
	KeysOfOthers []string // in which members get checked API keys from another service, so no others may reach them
	Caches       bool     // some responses are stored, so a write must remove them
	SharesPaths  bool     // some of these are the same for all tenants
}

// Listener describes a listener for routing.
type Listener struct {
	Name       string
	PublicPort uint16 // the port that clients connect to
	TLS        bool
}

// ClusterConfig is the configuration of one cluster, which is a sub-domain of a
// domain. Inherited values are filled in.
type ClusterConfig struct {
	Service        string
	Key            ClusterID
	TenantRanges   tenant.Ranges
	Tenants, Plans []string    // that its domain lists
	SplitRules     []SplitRule // those among the rules in Filters
	// host names: exact, or `*.` and a suffix, or `*` for all other hosts and for HTTP/1.0 requests without Host; each
	// can have a path, see [routing](routing.md#paths); required on the service, domain or sub-domain, not allowed in defaults. An exact one has no underscore. With a path and `SCRIPT_NAME`, gunicorn 20 reads `/%61pp/app/admin` as `/app/admin`, past its guards, unless `url_rewrite` writes the prefix anew. A request whose absolute URL spells another host or port than `Host` gets 400. A path counts only in its own capitals, unless it has a guard, also if it names a tenant. A pattern with a path takes all paths from a tenant's own host with that name. Without `Host`, members get the listener's address as host, without the guards of that name. A check or start takes seconds with 1,000 services on one domain, or after thousands of hosts were removed
	Hosts []string `key:"hosts,optional" is:"host pattern"`
	// how Jetway chooses a member, see [balancing](balancing.md); with little traffic, `peak_ewma` takes the faster one whatever its weight, and one very slow response can keep a member idle for a minute. A `hash` is of the request as the client has sent it, before logins, `request_headers` and rewrites, with `;jsessionid` and the whole IPv6 address. With `hash`, one request in flight can exceed a member's share, so that its keys move meanwhile. A member that responds fast with 4xx attracts requests
	Balance string `key:"balance" is:"policy" default:"least_requests"`
	HashBy  string // KEY of the policy: tenant, path, source, or header: and a name in lower case; empty: none
	// HashParts is in place of HashBy, see hashParts. Then a key stays with its member, whatever the load is.
	HashParts []string
	// when Jetway stops using a member, and when it uses it again
	Health HealthConfig `key:"health"`
	// try another member if a request fails; also after a 103, so the client can get two of these
	Retry Retry `key:"retry"`
	// protocol between Jetway and members; auto: the same as the client uses, or the other one if the member has only
	// that, see [routing](routing.md#http-or-https-to-members); same: only the same as the client uses
	MemberScheme Scheme `key:"member_scheme" words:"auto,same,http,https" default:"auto"`
	// HTTP version that members speak; `h2` is HTTP/2, which [gRPC](https.md#grpc) needs. If a firewall silently forgets such a connection, its requests wait for about 20 s.
	// With `h2`, a response gets 64 KiB for each round trip, so about 1 MB/s from a member that is 50 ms away. Many requests share a connection, so use `http/1.1` for Tomcat:
	// it runs only 20 of them at once (`maxConcurrentStreamExecution`), and ends all if some clients leave (`overheadResetFactor`). Prefer it for Node too, which refuses other requests while a large response waits (`maxSessionMemory`). With HTTP/2, lighttpd gives 502 for a GET with a body, nginx for trailers, and Apache for some writes during its reload. With HTTP/1.1, Node hides its idle time if the application sets `Connection`, and the body of its 431 to an upload arrives broken. WebSocket to a member with only HTTP/2 needs RFC 8441.
	// A stream that the only member refuses is sent again for up to a minute, whatever `retry` says, but only three times if it has trailers, control characters or very large headers. Jetway adds no gRPC status to a response that ends without one, and drops metadata called `expect` or `trailer`. All cookies go in one field, which nginx refuses above 8 KiB; the client gets 502. With `h2`, an early response of a megabyte stalls a client that reads only after its upload
	MemberProtocol MemberProtocol `key:"member_protocol" words:"http/1.1,h2" default:"http/1.1"`
	// TLS between Jetway and members; this does not switch it on, see `member_scheme`; a `unix:` member gets it only with `member_scheme: https`. A new certificate counts at once, even if it is not valid yet.
	// Services that share a domain share its health, so a wrong CA in one ejects members for all. Keys of RSA-PSS or Ed448, and ciphers with CBC and SHA-384, do not work
	MemberTLS MemberTLS `key:"member_tls"`
	// false: each request gets a new connection to its member, so that no POST is lost when a member closes idle ones, as in its reload; only for http/1.1.
	// Apache does not tell Jetway when it closes them. Drain Puma, gunicorn and uvicorn before you stop them, because they lose the connections that arrive meanwhile.
	// Set it too if members respond without reading a request's body, and then take that for the next request, as Python's http.server does. After
	// a GET, HEAD, DELETE, OPTIONS or TRACE with a body, Jetway asks the member to close, unless it has asked for NTLM or Negotiate before; so the first such login can fail,
	// and a member that does not read the body can cut its own response. A 408 on a kept connection reaches the client. If a host name has one IPv4 address that fails,
	// Jetway tries its IPv6 address, and a busy connection to that stays when it changes. After a reboot of a member, each kept connection can cost a POST
	NoKeepAlive bool `key:"member_keep_alive" words:"true,false"`
	// Jetway receives a request body without a length completely, and sends it with Content-Length, as uWSGI, Django and Apache with php-fpm need it; such a
	// body needs about three times its size in memory, one above this size gets 413, any gets 503 if memory is short, and a smaller one loses its trailers and `Expect`, although `jetway explain` shows them; 0B: it passes on the body as it arrives
	CollectBody int64 `key:"collect_body" is:"size" max:"1GiB"`
	// members also get the client's whole certificate; rfc9440: as Client-Cert; wso2: as X-WSO2-CLIENT-CERTIFICATE, in
	// URL-encoded PEM; with both, Jetway removes such headers even if `trusted_proxies` send them
	ClientCertHeader CertHeader `key:"client_cert_header,optional" words:"none,rfc9440,wso2" missing:"none"`
	// replace those of `loadbalancer.timeouts`
	Timeouts Timeouts `key:"timeouts"`
	// limits for requests and tenants
	TenantLimits tenant.Limits `key:"limits"`
	// requests of one client address (IPv6: /64 network) per second, as an average of 10 s; others get 429, and so do some of other addresses if thousands are at their limit; 0: no limit. `jetway explain` shows only its refusal
	SourceRate float64 `key:"limits.source_rate" is:"rate"`
	// only count requests over these limits, including body, those of rules and plans, and quotas, but serve them; webhooks still get `quota.reached`. A request can count for several limits
	LimitsDryRun bool `key:"limits.dry_run"`
	// responses to admitted requests say in `RateLimit` what is [left](tenant-settings.md#ratelimit) of the tenant's rate and quotas, after
	// a member's own header; Jetway's errors can say one request too few
	LimitHeaders bool `key:"limits.headers,optional"`
	// fair: while all members are busy, requests wait if their tenant uses more than its share, see
	// [fair sharing](sharing.md); off: all tenants also have one budget for `retry`
	NotShared bool `key:"sharing" words:"fair,off"`
	// how many requests each member can handle at the same time, unless it says so itself; 0: Jetway measures it. It is no hard limit like `maxconn`
	MemberCapacity int `key:"member_capacity" max:"1000000"`
	// how many members serve each tenant, so that a request that crashes members cannot crash all, see
	// [tenants](tenants.md#few-members-for-each-tenant); 0: all. They are chosen without weights, also among backups in use and members whose first check runs; a member that fails within 10 minutes after it broke a request counts as crashed by it. **One is replaced in any case if it hangs, dies only after the request has ended, is drained, is displaced by a backup, or leaves the list of members.** Its replacement can take other members' keys of `hash` and `source`. `explain` calls the others unavailable and shows scores that `hash` does not use, `round_robin` can be uneven, and `hash` has no slow start and no bound, and moves most keys when the members come to exceed this number
	TenantMembers int `key:"tenant_members" max:"64"`
	// replace the member's address in responses with the address that the client uses
	_ struct{} `key:"rewrite"`
	// in Location and Content-Location, if they contain the member's address, port or scheme; a path without a host gets a replaced prefix back in any case. A URL that is the requested one but for its scheme stays.
	// `Refresh` and `Link` change only with `url_rewrite`, and a cookie's path only without quotes
	RewriteLocation bool `key:"rewrite.location" default:"true"`
	// in cookies: remove a Domain that is the member's host; add Secure if only the client uses TLS
	RewriteCookies bool `key:"rewrite.cookies"`
	// redirect requests for these hosts from plain HTTP to HTTPS (status 308), see [HTTPS](https.md); empty: serve them; if the domains of a host differ, the one that gets the request decides
	RedirectPort uint16 `key:"redirect" is:"https"` // the public port for HTTPS; 0: none
	// protocols to which clients can upgrade a connection, such as tcp and SPDY/3.1 for [exec](routing.md#upgrades); never h2c
	Upgrades []string `key:"upgrades" is:"protocol" default:"websocket"`
	// listeners that may be used; empty: all. If one gets another address, the last request of a connection to the former can get 404
	Listeners []string `key:"listeners" is:"listener name"`
	// networks of clients that are allowed; empty: all
	AllowFrom []netip.Prefix `key:"allow_from"`
	// how Jetway keeps a client on the same member
	Affinity Affinity `key:"affinity"`
	// Elastic clusters are scaled automatically, so their load is measured
	// (LoadMeter).
	Elastic    bool
	StartsNone bool // its autoscaling is a dry run
	// requests beyond the guaranteed ones of a [plan](sharing.md#plans) also start members
	GuaranteedLoadOnly bool `key:"autoscale.borrowed" words:"true,false"`
	Queue              QueueLimits
	Filters            Filters // nil: none
	OfService          ServiceFilters
	IsAdded            bool   // see Added
	Site               string // the members are the load balancers of this site, see SiteCluster; empty: they are applications
}

// WithoutDomain returns the key of the only cluster of a service without domains. It has no members, and only filters
// respond to its requests.
func WithoutDomain(service string) ClusterID { return ClusterID{SubDomain: service} }

// HasDomain is false for the cluster of WithoutDomain.
func (c *ClusterConfig) HasDomain() bool { return c.Key.Domain != "" }

// QueueLimits limits the queue of requests that wait for a member. The zero
// value means no queue.
type QueueLimits struct {
	// longest wait of a request; a long upload keeps waiting if its client leaves; 0s: no queue, and the refused requests count as demand, also those above a rate
	MaxWait time.Duration `key:"time" default:"60s"`
	// largest number of requests in the queue
	Requests int `key:"requests" default:"1000" min:"1" max:"100000"`
	// largest number of queued requests of one tenant, with `background` or not; 0: no separate limit
	TenantRequests int `key:"tenant_requests" default:"100" max:"100000"`
	// largest size of the buffered requests; 0B: no limit
	Bytes          int64 `key:"bytes" is:"size" default:"64MiB"`
	MemberInFlight int   // requests in flight up to which a member gets queued requests
}

// MemberTLS says how to verify a member's certificate, and which one to show.
type MemberTLS struct {
	CAFile     string `key:"ca_file" is:"file" check:"certificates"` // PEM; empty: the system's CAs
	CASum      string // hash of the content of all files, so that new ones get new connections
	ServerName string `key:"server_name" is:"host"` // expected name in the certificate; empty: the member's host. Jetway does not correct redirects to this name
	Insecure   bool   `key:"insecure"`              // do not verify certificates
	// PEM, the certificate that Jetway shows to members, but not if they ask for it by renegotiation, as IIS can; a new file counts at once; empty: none.
	// nginx refuses a certificate with a 400, which only `health.type: http` sees
	CertFile string `key:"cert_file" is:"file"`
	// PEM private key of this certificate
	KeyFile string `key:"key_file" is:"file" check:"any"`
	// the server name that Jetway sends; member: server_name; host: the host of the request, as virtual hosts of Apache
	// need it; the certificate can then be for either name, and TCP checks do not verify it. When an authority of a renewed chain
	// expires, one request for each host can get 502
	HostAsSNI bool                       `key:"sni" words:"member,host"`
	Texts     unique.Handle[MemberTexts] // zero: none
	Site      bool                       // the members are load balancers of another site, and CAFile has the shared key
}

// MemberTexts is the part of MemberTLS that has no keys in the configuration file.
type MemberTexts struct {
	CA, Cert, Key string // PEM, in place of the files
	AltNames      string // names and URIs with spaces between them: the certificate needs one of them, in place of ServerName
}

// Text returns the value of Texts.
func (m *MemberTLS) Text() (t MemberTexts) {
	if m.Texts != (unique.Handle[MemberTexts]{}) {
		t = m.Texts.Value()
	}
	return t
}

// CertHeader is the form in which members get the certificate of a client.
type CertHeader string

const (
	CertHeaderRFC9440 CertHeader = "rfc9440"
	CertHeaderWSO2    CertHeader = "wso2"
)

// Names returns the headers that not even a trusted proxy may send, because members expect Jetway's in them.
func (h CertHeader) Names() []string {
	if h == CertHeaderRFC9440 || h == CertHeaderWSO2 {
		return []string{"client-cert", "client-cert-chain", "x-wso2-client-certificate"}
	}
	return nil
}

// Timeouts are those that a cluster can have of its own.
type Timeouts struct {
	// without progress of a request body; at least `timeouts.header` of loadbalancer
	Idle Timeout `key:"idle,optional" is:"timeout" min:"1ms" missing:"that of loadbalancer"`
	// to connect to a member
	Connect Timeout `key:"connect,optional" is:"timeout" min:"1ms" missing:"that of loadbalancer"`
	// from the end of the request to the response headers; gRPC calls can wait for upgrade_idle; 0s: no limit
	ResponseHeader Timeout `key:"response_header,optional" is:"timeout" missing:"that of loadbalancer"`
	// without progress of a response body; 0s: no limit
	ResponseIdle Timeout `key:"response_idle,optional" is:"timeout" missing:"that of loadbalancer"`
	// for the whole request, but not for a WebSocket; 0s: no limit
	Total Timeout `key:"total,optional" is:"timeout" missing:"that of loadbalancer"`
	// upgraded connection (WebSocket) or gRPC call without data; 0s: no limit
	UpgradeIdle Timeout `key:"upgrade_idle,optional" is:"timeout" missing:"that of loadbalancer"`
}

// Timeout is a duration or NoTimeout. Zero means that it is not set.
type Timeout time.Duration

// NoTimeout is no limit.
const NoTimeout Timeout = 1<<63 - 1

// Or returns the timeout, or inherited if it is not set; 0: no limit.
func (t Timeout) Or(inherited time.Duration) time.Duration {
	switch t {
	case 0:
		return inherited
	case NoTimeout:
		return 0
	}
	return time.Duration(t)
}

// Retry limits repeated requests.
type Retry struct {
	TotalAttempts int     `key:"attempts" default:"2" min:"1" max:"10"` // members per request, including the first
	Budget        float64 `key:"budget" is:"percentage" default:"20%"`  // share of the requests that Jetway may repeat; one safe repeat after a kept connection has closed counts neither here nor in `attempts`
}
