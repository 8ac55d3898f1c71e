package balancer

import "time"

// HealthConfig says how Jetway detects that a member has failed, and what it
// does then. The zero value means no health checks; a member is ejected only if
// a connection fails.
type HealthConfig struct {
	// kind of the health check: a connection, a GET request, the health service of gRPC, a TLS handshake, or none. With `tcp`, gRPC servers
	// can log the probe during long calls as an error, and a member that answers requests without errors is not checked, so one that only closes its port stays in use. With TLS 1.3, `tls` notices that a member refuses Jetway's certificate only after requests have failed. If a member wants a name, give `tls` the key `member_tls.server_name`, and `http` also `host`
	Type CheckType `key:"type" words:"tcp,http,grpc,tls,none" default:"tcp"`
	// the port for checks, such as that of a management interface; it gets HTTP/1.1, except with type grpc
	Port uint16 `key:"port,optional" missing:"that of requests"`
	// protocol on this port
	Scheme Scheme `key:"scheme,optional" words:"http,https" missing:"that of requests"`
	// type grpc: name of the service; empty: the whole server
	Service string `key:"service"`
	// type http: path with query
	Path string `key:"path" is:"URL path" query:"named" default:"/"`
	// type http: the Host header; empty: the member's IP address and port, also if it is listed by name
	Host string `key:"host" is:"host"`
	// type http: good status codes, such as 200-299,404
	ExpectedStatus []StatusRange `key:"status" is:"status codes" default:"200-399"`
	// type http: text that must be in the first 64 KiB of the response, which must end or be longer; empty: any
	ExpectedText string `key:"body"`
	// time between two checks of a member, plus or minus a tenth; while `fall` or `rise` is being counted, a fifth of it and at most 1s; a check that a reload changes applies from the next one
	Interval time.Duration `key:"interval" default:"2s" min:"50ms" max:"1h"`
	// for one check.
	// After a start or upgrade, a member that was down gets requests after one good check, or after 1 s without a result, and so does one that is added in the first 10 s. Only one that hangs
	// stays down through an upgrade, until `rise` checks have passed
	Timeout time.Duration `key:"timeout" default:"1s" min:"50ms" max:"1h"`
	// failed checks in a row until Jetway stops using a member
	Fall int `key:"fall" default:"3" min:"1" max:"100"`
	// good checks in a row until Jetway uses it again
	Rise int `key:"rise" default:"2" min:"1" max:"100"`
	// failed requests in a row until a health check decides whether Jetway ejects the member. Four times as many, of
	// three clients, tenants and paths, eject it in any case. If it stays, the last three clients that failed there go
	// to other members for 30 s, which `members` does not show; a proxy that is not in `trusted_proxies` is one client.
	// Requests whose clients leave first are no failures, so keep `timeouts.response_header` below their patience; 0:
	// never
	Failures int `key:"failures" default:"5" max:"10000"`
	// responses with status 500, 502, 503 and 504 count as failed requests
	ServerErrors bool `key:"server_errors"`
	// share of the members that may be out for bad responses, also to checks, at the same time, but at least one unless it is 0%; if more or all are, Jetway uses them again, although it lists them as down
	MaxEjected float64 `key:"max_ejected" is:"percentage" default:"50%"`
	// time in which the load of a new or returned member grows to its full share; 0s: no slow start; one that has begun keeps its time, unless `jetway restore` ends it; `affinity: source` has none, nor have members while all are in it, or a member that was only drained, that returns because its check is removed, or that joins within this time after the first one, a start or an upgrade
	SlowStart time.Duration `key:"slow_start" default:"30s"`
}

// CheckType is the kind of an active health check.
type CheckType string

const (
	CheckNone CheckType = "none"
	CheckTCP  CheckType = "tcp"  // opens a connection; see Check.MustSendRequest for when it also sends a request
	CheckTLS  CheckType = "tls"  // does a TLS handshake and verifies the certificate as configured in member_tls
	CheckHTTP CheckType = "http" // sends a GET request
	CheckGRPC CheckType = "grpc" // calls grpc.health.v1.Health/Check
)

// StatusRange is a range of HTTP status codes, including both ends.
type StatusRange struct{ Lo, Hi int }

// hasChecks reports whether members have health checks.
func (h *HealthConfig) hasChecks() bool { return h.Type != "" && h.Type != CheckNone }

// ejectedLimit returns how many of n members may be out for bad responses. If
// MaxEjected is not 0, this is at least one.
func (h *HealthConfig) ejectedLimit(n int) int {
	if h.MaxEjected <= 0 {
		return 0
	}
	return max(1, int(h.MaxEjected*float64(n)))
}

// healthGrade is the health of a member, from best to worst. Picks use the
// members with the best grade.
type healthGrade uint8

const (
	gradeAvailable   healthGrade = iota
	gradeStarting                // available, but in slow start or full: this request should go to another member
	gradeSuspect                 // gossip lost the member
	gradeChecking                // no result of a health check yet
	gradeBackup                  // a backup member that is not needed now
	gradeFailing                 // the member responds, but with errors
	gradeUnreachable             // no connection, or no response
	gradeExcluded                // never used: draining, ejected by an operator, or already tried
)

// String returns the grade as one lower-case word.
func (g healthGrade) String() string {
	return [...]string{"available", "available", "suspect", "checking", "backup", "failing", "unreachable", "unavailable"}[g]
}

// currentFlags returns the flags of the member that apply to this view. It first
// ends states whose time is over.
func (s *memberSlot) currentFlags(now int64) uint64 {
	if s.loadState.flags.Load()&(ejectedFlags|notCheckedFlags) != 0 {
		s.endpoint.Upstream.endExpiredStates(now)
	}
	return s.loadState.flags.Load() & s.mask
}

// gradeOf returns the grade of a member with these flags.
func (v *ListenerView) gradeOf(flags uint64, now int64) healthGrade {
	switch {
	case flags&(drainFlags|flagEjectedByOperator) != 0:
		return gradeExcluded
	case flags&(flagEjectedUnreachable|checkNoResponseFlags) != 0:
		return gradeUnreachable
	case flags&(flagEjectedFailing|flagEjectedByPeer|checkFailedFlags) != 0 && !v.healthCounts.overMaxEjected(v, now):
		return gradeFailing
	case flags&notCheckedFlags != 0:
		return gradeChecking
	case flags&flagSuspect != 0:
		return gradeSuspect
	}
	return gradeAvailable
}
