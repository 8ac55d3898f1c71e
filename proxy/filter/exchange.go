package filter

import (
	"crypto/x509"
	"io"
	"net/netip"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/proxy/cache"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// Exchange is a request and its response, as filters see it. Filters change them only by its methods.
// It is reused, so nothing of it may be kept after Done.
type Exchange struct {
	// Request is as the client has sent it. The changes of filters apply only to what a member gets,
	// so other filters, retries and other sites see the original.
	Request *http1.Request
	// Path is the one by which it is routed, with that of a tenant's own host. Only on hosts with an Early filter
	// is it sure to have no dot segments.
	Path []byte
	// SentPath is the one that the client sees, without that of a tenant's own host.
	SentPath []byte
	OwnPath  string // that the tenant's own host puts before those of its clients
	// Route is the result of routing, as far as it got. Early has only its Host. Host and Cluster can be nil
	// in Response and Done.
	Route       *balancer.RoutingDecision
	Tenants     *tenant.Resolver  // for plans and own hosts
	Table       *balancer.Table   // by which it is routed
	ID          []byte            // request ID
	Client      netip.Addr        // from trusted proxies or the connection
	CertSubject string            // of the client's verified certificate
	Now         time.Time         // when the request began, or a pause let it go on
	HTTPS       bool              // the client uses HTTPS
	SelfSigned  bool              // with a certificate that the authority has not issued yet
	FromSite    bool              // another site has passed it on; its filters run too, except Response
	FromProxy   bool              // it comes from a trusted proxy
	Owner       string            // the tenant whose own host it is for; empty: none
	Plan        string            // of the tenant, if rules ask for it; empty: none, or not known yet
	RoutedHost  []byte            // with Owner: the host to which it leads
	Forwarding  *http1.Forwarding // what a trusted proxy says
	AddedBySite []string          // the headers of a trusted proxy that the first site has written without one
	PublicPort  uint16
	Cache       *cache.Store
	Proxy       Proxy
	Consent     Consent // that it got before it began again; with Background: that of the request that it repeats
	Background  bool    // no client gets the response; it comes from Refresh
	Refresh     bool    // a filter sets it in Serve or Replace, so that the request is sent again in the background
	LoggedIn    bool    // the client's connection has: by a certificate, or at a member, as with NTLM
	DryRun      bool    // for explain: change and count nothing

	Certificates []*x509.Certificate // that the client has shown, its own first; they may not be verified
	ForOtherHost bool                // its connection has TLS, with another server name
	Multiplexed  bool                // its connection has HTTP/2 or HTTP/3, which browsers use for several hosts

	SentAt time.Time // in Replace: when the attempt at the member began

	// In Response. It is valid until the first write of the body, and has its last form by then, but
	// for Jetway's session cookie.
	Response *http1.Response
	Own      bool   // it is from Jetway or a filter, not from a member
	Reason   string // of Jetway's refusal; empty: it is none
	Message  string // of this refusal, for people; empty: there is none, or a filter has made its body

	// State belongs to the filter that runs now, and lasts from step to step. A pointer costs no
	// allocation.
	State any

	budget       Budget
	reserved     int64
	override     *Chain
	chainID      uint64         // see Chain.id
	memberFields int            // in Response: how many of the headers were there before all filters
	rule         *rule          // nil: none
	seeks        Kinds          // while inherit runs: those that no rule has given so far
	seeksNoLift  bool           // it runs for a rule with a rewrite, which can lead out of what a wider rule opens
	level        int            // the Inherited of the rules that the running search takes
	fellThrough  bool           // a redirect has let the request pass, because it is for the target
	looksAround  bool           // while LeadsElsewhere runs
	hasHeaders   map[*rule]bool // what it has found out
	looksBelow   bool           // while hiddenRules runs
	hidden       []*rule        // what it has found so far
	doubted      *rule          // while passesGuardByValue runs
	asMember     bool           // while rules see a request as a member could; then those that only respond do not count
	liftsRefusal bool           // the rule of the path that Guard has seen last has respond: off
	ambiguous    bool           // members could take the path for one of another rule
	announced    []byte         // while rules see a preflight as the request that follows it: its method
	normal       []byte         // see normalize
	host         []byte         // the name that the member gets, in lower case; nil: that of the client
	hostHeader   string         // the same with its port
	addedCookie  bool
	tenant       string
	conflict     bool // filters have named different tenants
	login        login
	ofHost       *Chain // the filters of the step Early; nil: it has not run
	path         pathChange
	edits        []edit
	text         []byte // the values of edits, and the lines of added response headers
	bodies       []Body // the first one gets the bytes of the member
	resized      bool   // one of them can change the length
	notes        []string

	peeksFor *balancer.Request // while PeekAddedRule runs
}

// Proxy is the request as package proxy has it. Filters ask it what Jetway does, and keep no lists of this.
type Proxy interface {
	// AppendAddedHeaders appends the lines that Jetway adds for the member, before the changes of filters.
	AppendAddedHeaders(b []byte) []byte
	// AskService calls ask, which asks a login service, as a part of the request. by is when the request ends; zero: never.
	// traceparent is empty without traces. The status is 0 if the service has failed.
	AskService(ask func(by time.Time, traceparent, tracestate string) (status int))
	// Hold counts n bytes that the request cannot do without, until it ends. If memory is used up, it returns false, and the
	// request must be refused.
	Hold(n int) bool
	// NewestTable returns the table with the current members. That of the request is older if it has waited.
	NewestTable() *balancer.Table
	// WatchClient closes left if the client leaves before stop is called. It is for a request without a body that waits in Serve.
	WatchClient() (left <-chan struct{}, stop func())
}

// Budget is the memory that Jetway can spare.
type Budget interface {
	// ReserveMemory takes n bytes, unless memory is short.
	ReserveMemory(n int64) bool
	ReleaseMemory(n int64)
}

// Reserve takes n bytes from the memory budget until the request ends. If memory is short, it returns
// false, and the filter must do without.
func (x *Exchange) Reserve(n int64) bool {
	if !x.budget.ReserveMemory(n) {
		return false
	}
	x.reserved += n
	return true
}

// Note adds a line to what explain says about this filter. Build the text only if DryRun is set.
func (x *Exchange) Note(text string) {
	if x.DryRun {
		x.notes = append(x.notes, text)
	}
}

// hasTenant reports whether the directory has the tenant of the request. Any other name is only what the client claims.
func (x *Exchange) hasTenant() bool {
	return x.Route.Host != nil && (x.Route.Tenant.Outcome == tenant.Known || x.Route.Tenant.Outcome == tenant.Inactive)
}

// SetTenant names the tenant of the request, in Early. Jetway refuses a request whose host or path names
// another one.
func (x *Exchange) SetTenant(name string) {
	if name = strings.ToLower(name); name != "" {
		x.tenant, x.conflict = name, x.conflict || x.tenant != "" && x.tenant != name
	}
}

// Use replaces filters below this one for this request, in Early: those that c has or switches off. See
// Env.Chain.
func (x *Exchange) Use(c *Chain) { x.override = c }

// SetResponseHeader sets a header for the client, in place of all with this name; "" only removes them.
func (x *Exchange) SetResponseHeader(name, value string) {
	if x.Response.Drop(name); value != "" {
		x.AddResponseHeader(name, value)
	}
}

// AddResponseHeader adds a header for the client. Control characters become spaces, and headers of framing
// are ignored.
func (x *Exchange) AddResponseHeader(name, value string) {
	x.text = x.Response.Add(x.text, name, value)
}

// AddCookie adds a Set-Cookie header that is meant for this client alone. Jetway keeps other caches from storing the response.
func (x *Exchange) AddCookie(value string) {
	x.AddResponseHeader("Set-Cookie", value)
	x.addedCookie = true
}

// HasAddedCookie reports whether a filter has called AddCookie.
func (x *Exchange) HasAddedCookie() bool { return x.addedCookie }

// ChangeBody passes the body through b, in Response. Jetway takes care of the new length. If the response
// has no body, b is not used.
func (x *Exchange) ChangeBody(b Body) {
	x.Response.Drop("content-length")
	x.bodies, x.resized = append(x.bodies, b), true
}

// CopyBody writes the body to w as well, in Response. It closes w only after a complete body. After an error of
// w, it leaves w alone, and the client notices nothing.
func (x *Exchange) CopyBody(w io.WriteCloser) { x.bodies = append(x.bodies, &copier{copy: w}) }

// copier is the Body of CopyBody.
type copier struct {
	to   io.Writer
	copy io.WriteCloser // nil after its first error
}

func (c *copier) Reset(to io.Writer) { c.to = to }
func (c *copier) Flush() error       { return nil }

func (c *copier) Write(b []byte) (int, error) {
	if c.copy != nil {
		if _, err := c.copy.Write(b); err != nil {
			c.copy = nil
		}
	}
	return c.to.Write(b)
}

func (c *copier) Close() error {
	if c.copy != nil {
		c.copy.Close() // its error is not the client's
	}
	return nil
}
