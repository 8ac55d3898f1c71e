package admin

import (
	"net/http"

	"jetway/app/order"
	"jetway/balancer"
	"jetway/tenant"
)

// ExplainRequest describes a request to explain.
type ExplainRequest struct {
	Method   string      `json:"method" openapi:"optional"` // empty: GET
	URL      string      `json:"url"`                       // http://HOST/PATH, or /PATH with a Host header
	Headers  [][2]string `json:"fields,omitempty"`          // header names and values
	Listener string      `json:"listener,omitempty"`        // name; empty: by the scheme and port of the URL
	Client   string      `json:"client,omitempty"`          // address of the client; empty: 127.0.0.1
}

// Explanation says how Jetway would handle a request, and why.
type Explanation struct {
	SchemaVersion   int              `json:"schema_version"`
	Live            bool             `json:"live"` // false: calculated from the configuration file, without a running Jetway
	TableGeneration uint64           `json:"generation"`
	Request         ExplainRequest   `json:"request"`
	Arrival         ExplainedArrival `json:"arrival"`
	// Response is the response of Jetway itself; nil: it forwards the request,
	// possibly after a wait.
	Response         *ExplainedResponse   `json:"response,omitempty"`
	Site             string               `json:"site,omitempty"`        // the other site that is asked first; empty: the members here are
	SiteReason       string               `json:"site_reason,omitempty"` // why
	Queued           *ExplainedQueue      `json:"queued,omitempty"`      // until an elastic domain has a member; nil: it does not wait
	Host             *ExplainedHost       `json:"host,omitempty"`        // nil: no pattern matches
	Route            string               `json:"route,omitempty"`       // the object of Kubernetes that has made the route; empty: the configuration has it
	Tenant           *ExplainedTenant     `json:"tenant,omitempty"`      // nil: not looked up
	Domain           *ExplainedDomain     `json:"domain,omitempty"`      // nil: no tenant range includes the tenant
	Limits           *ExplainedLimits     `json:"limits,omitempty"`      // nil: none
	Filters          []ExplainedFilter    `json:"filters,omitempty"`     // in the order in which the request passes them
	Session          *ExplainedSession    `json:"session,omitempty"`
	Candidates       []ExplainedCandidate `json:"candidates"`
	Choice           *ExplainedChoice     `json:"choice,omitempty"`    // nil: no member is available
	ForwardedRequest []string             `json:"to_member,omitempty"` // request line and headers that the member gets
}

// ExplainedArrival says where the request arrives and where it comes from.
type ExplainedArrival struct {
	Listener         string `json:"listener"`
	PublicPort       uint16 `json:"public_port"`
	TLS              bool   `json:"tls"`
	Client           string `json:"client"`  // client address, from trusted proxies or the connection
	FromTrustedProxy bool   `json:"trusted"` // the connection comes from a trusted proxy
}

// ExplainedFilter is something that Jetway does to the request or its response.
type ExplainedFilter struct {
	Key   string   `json:"key"`             // in the configuration
	About string   `json:"about"`           // what it does
	Notes []string `json:"notes,omitempty"` // what it does with this request
}

// ExplainedResponse is a response of Jetway itself.
type ExplainedResponse struct {
	Status     int    `json:"status"`
	Reason     string `json:"reason"`
	Text       string `json:"text"`
	RetryAfter int    `json:"retry_after_seconds,omitempty"` // of a limit, a quota or an outage
}

// ExplainedQueue says how a request waits for a member that is starting.
type ExplainedQueue struct {
	Busy    bool   `json:"busy"`    // there are members, but all are busy
	Timeout string `json:"timeout"` // longest wait; then the response is 503
	Ahead   int    `json:"ahead"`   // requests ahead of it in the queue
}

// ExplainedHost is the matching host pattern.
type ExplainedHost struct {
	Name      string `json:"name"`
	Pattern   string `json:"pattern"`
	Service   string `json:"service"`
	SubDomain string `json:"sub_domain"`
	// Restricted is true if listeners or allow_from exclude this listener or
	// client. The response is then the same as for an unknown host.
	Restricted bool `json:"restricted,omitempty"`
	// Target is that of an own host. Then the pattern matches this, not the name.
	Target string `json:"target,omitempty"`
}

// ExplainedTenant is the tenant of the request.
type ExplainedTenant struct {
	Name          string           `json:"name,omitempty"`
	Outcome       string           `json:"outcome"`              // none, super, known, unknown, inactive, failed
	Rule          string           `json:"rule,omitempty"`       // the rule in tenants.identify that found the name
	Proof         string           `json:"proof,omitempty"`      // jwt, api_key, client_cert or forward_auth; empty: none
	OnlyNamed     bool             `json:"only_named,omitempty"` // without the proof that others give, so it counts in the second allowance
	ID            int64            `json:"id,omitempty"`
	TextID        string           `json:"text_id,omitempty"`        // see order.TenantDetails
	Directory     string           `json:"directory,omitempty"`      // kind of directory
	Age           string           `json:"age,omitempty"`            // age of the entry, or time since the file was read
	FromPeer      bool             `json:"from_peer,omitempty"`      // the entry is from a peer
	Stale         bool             `json:"stale,omitempty"`          // the directory could not confirm the entry
	RefreshDue    bool             `json:"refresh_due,omitempty"`    // the entry is due for a refresh
	LookedUp      bool             `json:"looked_up_now,omitempty"`  // looked up for this explanation
	Sites         []string         `json:"sites,omitempty"`          // to which it is bound
	MissingDomain string           `json:"missing_domain,omitempty"` // it is placed in this domain, which does not exist
	State         *order.StateView `json:"state,omitempty"`          // missing: it is active
	Pause         *order.PauseView `json:"pause,omitempty"`          // the request is held, and then routed anew

	SettingsInEffect []tenant.Setting `json:"settings_in_effect,omitempty"`
	SettingsProblem  string           `json:"settings_problem,omitempty"` // why those of the directory do not count
	// NotAllowed says that allow_from does not have the client, also in a dry run.
	NotAllowed bool `json:"not_allowed,omitempty"`
}

// ExplainedDomain is the cluster that gets the request.
type ExplainedDomain struct {
	Name           string            `json:"name"`
	SubDomain      string            `json:"sub_domain"`
	Range          string            `json:"range"`          // the part of tenant_range that includes the tenant; empty: none does
	PlacedBy       balancer.PlacedBy `json:"placed_by"`      // move, cutover, release, tenants, directory, tenant_range, plans or default
	Rule           string            `json:"rule,omitempty"` // how a rule has chosen the domain, in place of the range
	Balance        string            `json:"balance"`
	LowerScoreWins bool              `json:"lower_score_wins"`
}

// ExplainedLimits are the limits of the tenant. 0 means no limit.
type ExplainedLimits struct {
	Rate     float64 `json:"rate"`
	Burst    int     `json:"burst"`
	InFlight int     `json:"in_flight"`
	Body     int64   `json:"body"`
	DryRun   bool    `json:"dry_run"`
	Result   string  `json:"result"` // admitted, rate, in_flight
}

// ExplainedSession is the session of the client.
type ExplainedSession struct {
	Mode   string `json:"mode"`
	Result string `json:"result"` // none, new, kept, broken, invalid
	Member string `json:"member,omitempty"`
}

// ExplainedCandidate is a member of the cluster.
type ExplainedCandidate struct {
	ID       string   `json:"id"`
	Address  string   `json:"address,omitempty"` // empty: the member has no port for this listener
	TLS      bool     `json:"tls"`
	State    string   `json:"state"`
	Grade    string   `json:"grade"`            // available, suspect, backup, checking, failing, unreachable, unavailable; Jetway chooses among those with the best grade
	Score    *float64 `json:"score,omitempty"`  // nil: the policy compares nothing
	Reason   string   `json:"reason,omitempty"` // why the grade is not "available", or its latest invalid response
	InFlight int64    `json:"in_flight"`
	Weight   int      `json:"weight"`
	Zone     string   `json:"zone,omitempty"`
	Chosen   bool     `json:"chosen"`
}

// ExplainedChoice is the member that would get the request.
type ExplainedChoice struct {
	ID              string   `json:"id"`
	Address         string   `json:"address"`
	TLS             bool     `json:"tls"`
	Reason          string   `json:"reason"`
	Certain         bool     `json:"certain"`         // false: the choice is partly random
	PossibleMembers []string `json:"among,omitempty"` // possible members
}

func (s *Server) explain(_ *order.Call, in *ExplainRequest) (*Explanation, error) {
	e, err := s.deps.Explain(*in)
	e.Candidates = nonNil(e.Candidates)
	return &e, refusal(http.StatusBadRequest, err)
}
