package admin

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/gossip"
	"jetway/internal/problem"
)

// Build identifies the program.
type Build struct {
	Version    string `json:"version"`
	Commit     string `json:"commit,omitempty"`
	CommitTime string `json:"commit_time,omitempty"`
	Go         string `json:"go"`
}

// Reload is the result of the latest attempt to load the configuration,
// including the one at the start.
type Reload struct {
	Time   time.Time `json:"time"` // when it began, so it has read all that was written before
	OK     bool      `json:"ok"`
	Error  string    `json:"error,omitempty"`
	Losses string    `json:"-"` // what it has taken from stored tenants
	// KeysNeedingRestart has the changed keys that take effect only after a
	// restart. Jetway refuses the whole change.
	KeysNeedingRestart []string `json:"needs_restart,omitempty"`
	// PendingChange says why a valid change has not taken effect: it is large, and
	// Jetway noticed it only because a file has changed. Empty: no change is
	// waiting.
	PendingChange string `json:"waiting,omitempty"`
}

// ConfigView is the effective configuration.
type ConfigView struct {
	SchemaVersion int               `json:"schema_version"`
	File          string            `json:"file"`
	Version       string            `json:"version"` // must be equal on all peers
	Warnings      []string          `json:"warnings"`
	YAML          string            `json:"yaml"`                  // with defaults, secrets masked
	OtherFiles    map[string]string `json:"other_files,omitempty"` // see PreparedConfig
	// ClientAuthorities has the begin of the SHA-256 of each certificate in client_ca_file, by listener.
	ClientAuthorities map[string][]string `json:"client_authorities,omitempty"`
}

// Overview is a summary of the load balancer.
type Overview struct {
	SchemaVersion        int                  `json:"schema_version"`
	Name                 string               `json:"name"`
	Build                Build                `json:"build"`
	PID                  int                  `json:"pid"`
	Started              time.Time            `json:"started"`
	State                State                `json:"state"`
	Reason               string               `json:"reason,omitempty"`
	Problems             []problem.Problem    `json:"problems"` // what is wrong now, the worst first
	Standby              *Health              `json:"standby,omitempty"`
	Zone                 *ZoneView            `json:"zone,omitempty"`  // missing: not known, or there are no other load balancers
	Sites                []balancer.SiteState `json:"sites,omitempty"` // missing: there is only one
	InFlight             int64                `json:"in_flight"`
	EventLoops           string               `json:"event_loops,omitempty"` // io_uring, epoll or go
	Listeners            []string             `json:"listeners"`
	HTTP3Listeners       []string             `json:"http3_listeners,omitempty"` // those that also have HTTP/3
	ConfigFile           string               `json:"config_file"`
	ConfigVersion        string               `json:"config_version"` // must be equal on all peers
	PeersWithOtherConfig []string             `json:"config_differs"` // peers with another version, as text
	LastReload           Reload               `json:"last_reload"`
	Warnings             []string             `json:"warnings"`        // of the configuration, and current problems
	WarningDetails       []problem.Problem    `json:"warning_details"` // the same with codes; empty for all but operators
	TableGeneration      uint64               `json:"generation"`      // number of rebuilds of the routing table
	Clusters             []ClusterView        `json:"clusters"`
	MemberCount          int                  `json:"members"`      // including the lost ones
	LostMembers          []string             `json:"lost_members"` // failed in the last hour and did not come back, as domain/id
	Gossip               *gossip.GossipStatus `json:"gossip,omitempty"`
}

// ZoneView is the zone of the load balancer.
type ZoneView struct {
	Name string `json:"name"`
	// SameZone is the share of the requests of the last seconds that went to members in this zone; missing: there were
	// none, or their members have no zone.
	SameZone *float64 `json:"same_zone,omitempty"`
}

// ClusterView is one domain and sub-domain.
type ClusterView struct {
	Service     string   `json:"service"`
	Domain      string   `json:"domain"`
	SubDomain   string   `json:"sub_domain"`
	Hosts       []string `json:"hosts"`
	TenantRange string   `json:"tenant_range"`
	Listed      string   `json:"listed,omitempty"` // the tenants and plans that its domain lists, in a few words
	Members     int      `json:"members"`
	MembersUp   int      `json:"up"`
	Elastic     bool     `json:"elastic"` // scaled automatically
	startsNone  bool
	InFlight    int64             `json:"in_flight"`
	Responses   map[string]uint64 `json:"responses"`   // by class of status; "none": the client had left
	Unavailable uint64            `json:"unavailable"` // requests that got error 503 because there was no member; not in responses
	Retries     uint64            `json:"retries"`
	// Sharing is how the cluster is protected from a flood: by a size of the members that is given or
	// measured; measuring: some have never been full; or off.
	Sharing        string `json:"sharing"`
	MemberCapacity int64  `json:"member_capacity,omitempty"` // the median of these sizes; missing: none is known
	// Estimates for all requests since the start. They are bounds of the buckets
	// in jetway_request_duration_seconds; 0: no requests.
	P50 float64 `json:"p50_seconds"`
	P99 float64 `json:"p99_seconds"`
	// Services that share members each have an entry in the list of domains. The overview has one for all, with the largest latency.
	DefinedBy     string   `json:"defined_by,omitempty"`     // the service whose members this one uses
	OtherServices []string `json:"other_services,omitempty"` // only in the overview
}

// MemberList has all known members.
type MemberList struct {
	SchemaVersion int                   `json:"schema_version"`
	Members       []MemberView          `json:"members"`
	Rejected      []discovery.Rejection `json:"rejected"`
}

// MemberView is one member.
type MemberView = balancer.MemberView

// ReloadResponse is the response to a reload.
type ReloadResponse struct {
	SchemaVersion int    `json:"schema_version"`
	Reload        Reload `json:"reload"`
	DryRun        bool   `json:"dry_run"`           // the file is valid, and nothing was changed
	Changes       string `json:"changes,omitempty"` // what the reload takes away from stored tenants; in a dry run also from clients or members
	// Warnings are those of the configuration, such as that of an expired certificate; a dry run has none.
	Warnings []string `json:"warnings,omitempty"`
}

// LogLevel is the lowest level that is logged: debug, info, warn or error.
type LogLevel struct {
	SchemaVersion int    `json:"schema_version,omitempty"`
	Level         string `json:"level"`
}

// Version is the version of the program. The other fields identify a running
// Jetway, for commands that must find the right one.
type Version struct {
	SchemaVersion int `json:"schema_version"`
	Build
	Name         string `json:"name,omitempty"`
	AdminAddress string `json:"admin,omitempty"` // admin.address
	ConfigFile   string `json:"config_file,omitempty"`
}

// ServiceList has all services.
type ServiceList struct {
	SchemaVersion int           `json:"schema_version"`
	Services      []ServiceView `json:"services"`
}

// ServiceView is one service, with the sums of its clusters.
type ServiceView struct {
	Service   string            `json:"service"`
	Hosts     []string          `json:"hosts"`
	Domains   []string          `json:"domains"`
	Members   int               `json:"members"`
	MembersUp int               `json:"up"`
	InFlight  int64             `json:"in_flight"`
	Responses map[string]uint64 `json:"responses"`
	Retries   uint64            `json:"retries"`
}

// ClusterList has all domains and sub-domains.
type ClusterList struct {
	SchemaVersion int           `json:"schema_version"`
	Domains       []ClusterView `json:"domains"`
}

func clusterView(c *balancer.Cluster, now int64) ClusterView {
	v := ClusterView{Service: c.Config.Service, Domain: c.Config.Key.Domain, SubDomain: c.Config.Key.SubDomain,
		Hosts: nonNil(c.Config.Hosts), TenantRange: c.Config.TenantRanges.String(), Members: len(c.Upstreams), Elastic: c.Config.Elastic, startsNone: c.Config.StartsNone,
		InFlight: c.State.InFlight.Load(), Responses: map[string]uint64{}, Unavailable: c.State.Unavailable.Load(), Retries: c.State.Retries.Load(), P50: c.State.Latency.Quantile(0.5).Seconds(), P99: c.State.Latency.Quantile(0.99).Seconds()}
	for i, class := range balancer.StatusClasses() {
		if n := c.State.Responses[i].Load(); n > 0 {
			v.Responses[class] = n
		}
	}
	v.MembersUp, v.Listed = c.HealthyMembers(now), listedIn(c.Config)
	return v
}

// listedIn describes the lists of a domain. The names of tenants are secret, so it has only their number.
func listedIn(c *balancer.ClusterConfig) string {
	var parts []string
	if n := len(c.Tenants); n > 0 {
		parts = append(parts, strconv.Itoa(n)+" by name")
	}
	if len(c.Plans) > 0 {
		parts = append(parts, "plan "+strings.Join(c.Plans, ", "))
	}
	return strings.Join(parts, ", ")
}

// Tenants says which tenants the cluster has, for tables.
func (v *ClusterView) Tenants() string {
	if v.Listed == "" {
		return v.TenantRange
	}
	return strings.TrimPrefix(v.TenantRange+", "+v.Listed, "none, ")
}

// optionalTime returns nil for the zero time, so that it is missing in JSON.
func optionalTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

func addressTexts(addrs []net.Addr) []string {
	out := make([]string, len(addrs))
	for i, a := range addrs {
		out[i] = a.String()
	}
	return out
}

// nonNil returns an empty slice for nil, so that JSON has [] instead of null.
func nonNil[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return slices.Clone(s)
}
