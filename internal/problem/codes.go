package problem

import "errors"

// Code is the name of a kind of problem or error. It is promised, so a code never changes its meaning.
type Code string

// The codes of the problems in an overview.
const (
	AddressConflict      Code = "address_conflict"
	AddressNotHeld       Code = "address_not_held"
	NoMemberUp           Code = "no_member_up"
	SiteUnreachable      Code = "site_unreachable"
	MembersLost          Code = "members_lost"
	MembersUnavailable   Code = "members_unavailable"
	DirectoryUnavailable Code = "directory_unavailable"
	DirectoryIncomplete  Code = "directory_incomplete"
	Flood                Code = "flood"
	ScalingFails         Code = "scaling_fails"
	TenantErrors         Code = "tenant_errors"
	TenantSlow           Code = "tenant_slow"
	UsageNotWritten      Code = "usage_not_written"
	DatabaseAwaited      Code = "database_awaited"
	DatabaseUnavailable  Code = "database_unavailable"
	DatabaseLacksUsage   Code = "database_lacks_usage"
	DomainErrors         Code = "domain_errors"
	GossipDown           Code = "gossip_down"
	GossipTrouble        Code = "gossip_trouble"
	PeerSameName         Code = "peer_same_name"
	PeerDisconnected     Code = "peer_disconnected"
	Cold                 Code = "cold"
	ConfigDiffers        Code = "config_differs"
	ConfigNeedsUpgrade   Code = "config_needs_upgrade"
	ConfigNotLoaded      Code = "config_not_loaded"
	ConfigWaits          Code = "config_waits"
)

// The codes of its warnings.
const (
	AccessLog      Code = "access_log"
	APIKeys        Code = "api_keys"
	AuditLog       Code = "audit_log"
	Certificate    Code = "certificate"
	Clock          Code = "clock"
	Configuration  Code = "configuration"
	DatabaseKey    Code = "database_key"
	Ingress        Code = "ingress"
	Issuer         Code = "issuer"
	Maintenance    Code = "maintenance"
	Membership     Code = "membership"
	Memory         Code = "memory"
	MissingDomain  Code = "missing_domain"
	MissingPlan    Code = "missing_plan"
	PeerListed     Code = "peer_listed"
	Keepalived     Code = "keepalived"
	ProgramChanged Code = "program_changed"
	Release        Code = "release"
	SharedState    Code = "shared_state"
	StateDir       Code = "state_dir"
	Store          Code = "store"
	TenantConflict Code = "tenant_conflict"
	TenantPaused   Code = "tenant_paused"
	TenantRecord   Code = "tenant_record"
	Traces         Code = "traces"
	UDPBuffer      Code = "udp_buffer"
	Webhook        Code = "webhook"
	ZoneDrained    Code = "zone_drained"
)

// The codes of error responses of the admin API. Each status has one, and the last four say more.
const (
	BadRequest         Code = "bad_request"
	Unauthorized       Code = "unauthorized"
	Forbidden          Code = "forbidden"
	NotFound           Code = "not_found"
	MethodNotAllowed   Code = "method_not_allowed"
	Conflict           Code = "conflict"
	PreconditionFailed Code = "precondition_failed"
	TooLarge           Code = "too_large"
	Invalid            Code = "invalid"
	TooManyRequests    Code = "too_many_requests"
	InternalError      Code = "internal_error"
	Unavailable        Code = "unavailable"

	Busy             Code = "busy" // nothing has changed, and the same request can work in a moment
	UnknownEndpoint  Code = "unknown_endpoint"
	UnknownMember    Code = "unknown_member"
	UnknownParameter Code = "unknown_parameter"
)

func (c Code) severity() Severity {
	switch c {
	case AddressConflict, AddressNotHeld, NoMemberUp, DirectoryUnavailable, ScalingFails, TenantErrors, DatabaseAwaited, DomainErrors:
		return Critical
	}
	return Warning
}

// codedError is an error with a code.
type codedError struct {
	error
	code Code
}

func (e *codedError) Unwrap() error { return e.error }

// Mark returns err with this code. Its text stays.
func (c Code) Mark(err error) error { return &codedError{err, c} }

// CodeOf returns the code with which err, or an error inside it, was marked; empty: none.
func CodeOf(err error) Code {
	if e, is := errors.AsType[*codedError](err); is {
		return e.code
	}
	return ""
}
