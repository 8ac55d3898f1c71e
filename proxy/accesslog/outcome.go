package accesslog

import (
	"net/netip"
	"time"

	"jetway/balancer"
	"jetway/tenant"
)

// Outcome is the result of one request, for the access log. Its slices and
// pointers are valid until the exchange ends.
type Outcome struct {
	// Connection and request headers.
	StartedAt time.Time  // when the headers were complete
	Client    netip.Addr // client address, from trusted proxies or the connection
	Listener  string
	TLS       bool
	SNI       string // server name of the TLS handshake, lower case
	Method    []byte // empty if the request line was invalid
	Target    []byte // as sent; its query may have secrets
	Host      []byte // lower case, without port
	Protocol  string // HTTP/1.0, HTTP/1.1 or HTTP/2.0
	RequestID []byte // request ID
	TraceID   []byte // 16 bytes; nil: there are no traces

	// Routing.
	Generation      uint64 // generation of the routing table
	RoutingDecision *balancer.RoutingDecision
	Session         balancer.SessionResult

	Cache string // how the cache has handled it; empty: there is none

	// Forwarding.
	Endpoint         *balancer.Endpoint // of the last attempt; nil: there was none
	RouteTexts       *RouteTexts        // of Endpoint; nil: it has none
	Attempts         int
	ReusedConnection bool // the last attempt used a pooled connection

	// Duration of the phases; 0 if a phase did not happen.
	HeaderReadTime         time.Duration // to receive the request headers; 0 if they came in one piece
	TimeBeforeFirstAttempt time.Duration // before the first attempt: directory lookups, waiting for a member
	ConnectTime            time.Duration // opening connections, including failed attempts
	ResponseTime           time.Duration // from sending the request headers to receiving the response headers; last attempt
	TotalTime              time.Duration // everything, until the last byte for the client

	BytesFromClient int64  // headers and body, without chunk framing
	BytesToClient   int64  // sent to the client
	Status          int    // status of the response; 499: the client had left; 0: no response was possible
	Phase           string // the last step that the request reached
	EndedBy         string // which side ended it early: client, member or jetway
	Reason          string // reason code, see docs/troubleshooting.md; empty: served
	// BrokenRule is the rule of HTTP because of which the member's response is
	// invalid; empty: it is valid, or there was none.
	BrokenRule string
}

// Service returns the name of the service, "" if no host pattern matched.
func (o *Outcome) Service() string {
	if o.RoutingDecision == nil || o.RoutingDecision.Host == nil {
		return ""
	}
	return o.RoutingDecision.Service()
}

// Cluster returns domain and sub-domain, empty if none was found.
func (o *Outcome) Cluster() balancer.ClusterID {
	if o.RoutingDecision == nil || o.RoutingDecision.Cluster == nil {
		return balancer.ClusterID{}
	}
	return o.RoutingDecision.Cluster.Config.Key
}

// Tenant returns the tenant of the request, nil if Jetway did not look for one.
func (o *Outcome) Tenant() *tenant.Found {
	if o.RoutingDecision == nil || o.RoutingDecision.Host == nil || o.RoutingDecision.Tenant.Outcome == tenant.None {
		return nil
	}
	return &o.RoutingDecision.Tenant
}
