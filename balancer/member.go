package balancer

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// DefaultSubDomain is the sub-domain of domains and members that name none.
const DefaultSubDomain = "worker"

// Member describes one application instance, from gossip or the configuration.
// It must not change after it was published.
type Member struct {
	// unique within the domain
	ID string `key:"id" is:"name" missing:"host and port" json:"ID"`
	// the domain it serves
	Domain string `key:"domain,required" is:"name" json:"Domain"`
	// one or more names, separated by commas
	SubDomains []string `key:"sub_domain" is:"names" default:"worker" json:"SubDomains"`
	// IP address or host name, without port; a name becomes one member per address, and Jetway resolves it regularly;
	// only for static members: `unix:` and the path of a socket, which needs no port.
	// The counters of a name begin anew when it gets a second address
	Host string `key:"host,required" is:"host or socket" json:"Host"`
	// for plain HTTP
	HTTP uint16 `key:"http,optional" json:"HTTP"`
	// for HTTPS
	HTTPS uint16 `key:"https,optional" json:"HTTPS"`
	// `public port: port of the member`, for requests on that public port. A redirect to it is corrected only if it has the client's scheme, and without `listeners` and `url_rewrite.hostname`. One from it to the member's main port keeps the client's port. It speaks TLS if the listener does, unless `member_scheme` says otherwise.
	// It gets health checks only if no listener of the service leads to the main port. Its failures count for the whole member
	Ports []PortMapping `key:"port_mapping" is:"port mapping" json:"Ports"`
	// share of the load relative to other members
	Weight int `key:"weight" default:"1" min:"1" max:"1000" json:"Weight"` // up to MaxWeight
	// how many requests it can handle at the same time, in place of member_capacity, see [sharing](sharing.md#the-size-of-a-member);
	// 0: it does not say
	Capacity int `key:"capacity" max:"1000000" json:"Capacity,omitempty"` // up to MaxCapacity
	// true: it gets requests only if the other members cannot carry the load, see
	// [members](membership.md#backup-members).
	// `forward_auth` never asks it. For a release it counts like any member, so its 200 passes.
	// It fades out only if it got requests during the outage
	Backup bool `key:"backup" json:"Backup"`
	// such as an availability zone or a rack; Jetway prefers members in its own zone, see
	// [balancing](balancing.md#zones)
	Zone string `key:"zone" json:"Zone"`
	// draining: no new sessions; existing ones continue
	Draining bool   `key:"state" words:"up,draining" json:"Draining"`
	Suspect  bool   `json:"Suspect"` // gossip lost it; used only if no healthy member is available
	Signed   bool   `json:"Signed"`  // its announcement has a valid signature with the key of its domain
	Source   string `json:"Source"`  // where the description comes from, one of Source*
	DNSName  string `json:"DNSName"` // DNS name that was resolved to Host; empty: there is none
	// OtherHost is the IPv6 address of the same machine, if Host is IPv4; empty: none is known.
	OtherHost string `json:"-"`
}

// Where members come from. An operator controls all but gossip. Any node with the
// gossip key can announce a member by gossip.
const (
	SourceStatic     = "static"
	SourceExec       = "exec"
	SourceDNS        = "dns_records"
	SourceKubernetes = "kubernetes"
	SourceAWS        = "aws"
	SourceGossip     = "gossip"
)

// Trusted reports whether the member may serve its domain for certain: an
// operator configured it, or the key of the domain signed its announcement.
func (m *Member) Trusted() bool { return m.Signed || m.Source != SourceGossip }

// CertificateName returns the name expected in the member's certificate: its
// DNS name, or its address if it has none.
func (m *Member) CertificateName() string {
	if m.Socket() != "" {
		return "localhost"
	}
	return cmp.Or(m.DNSName, m.Host)
}

// SocketPrefix begins a Host that is a Unix socket.
const SocketPrefix = "unix:"

// SocketHost returns the Host for the absolute path of a socket. nginx and gunicorn write more slashes before it, or a colon after it.
func SocketHost(path string) string {
	return SocketPrefix + "/" + strings.TrimSuffix(strings.TrimSuffix(strings.TrimLeft(path, "/"), ":/"), ":")
}

// socketPort stands for the port of a Unix socket.
const socketPort = 1

// Socket returns the path of the member's Unix socket; empty: it has none. Only the configuration can
// name one, because sockets such as that of Docker give control of this host.
func (m *Member) Socket() string {
	if path, ok := strings.CutPrefix(m.Host, SocketPrefix); ok && m.Source == SourceStatic {
		return path
	}
	return ""
}

// PortMapping sends requests on public port From to the member's port To.
type PortMapping struct {
	PublicPort uint16 `json:"PublicPort"`
	MemberPort uint16 `json:"MemberPort"`
}

// MaxWeight is the largest Member.Weight.
const MaxWeight = 1000

// ClusterID identifies a cluster.
type ClusterID struct {
	Domain, SubDomain string
	// Guest is the service of the cluster, if another service defines this domain and sub-domain. Each service has a cluster with its
	// own hosts, filters and counters. They share a pool: the members with their checks, queues and load.
	Guest string `json:",omitempty"`
}

// IsGuest reports whether another cluster looks after the members.
func (k ClusterID) IsGuest() bool { return k.Guest != "" }

// Pool returns the cluster that looks after the members of this one.
func (k ClusterID) Pool() ClusterID { return ClusterID{Domain: k.Domain, SubDomain: k.SubDomain} }

// For returns the key that the cluster has in a service that is a guest there.
func (k ClusterID) For(service string) ClusterID { return ClusterID{k.Domain, k.SubDomain, service} }

// String returns "domain/sub-domain", which names the pool.
func (k ClusterID) String() string {
	if k.Domain == "" && k.SubDomain != "" { // see WithoutDomain
		return "service " + k.SubDomain
	}
	return k.Domain + "/" + k.SubDomain
}

// WithGuest is String, with the service of a guest.
func (k ClusterID) WithGuest() string {
	if k.IsGuest() {
		return k.String() + " of " + k.Guest
	}
	return k.String()
}

// Address returns host:port for a connection to the member.
func (m *Member) Address(port uint16) string {
	if m.Socket() != "" {
		return m.Host
	}
	return net.JoinHostPort(m.Host, strconv.Itoa(int(port)))
}

// mappedPort returns the member's port for a public port, 0 if none is mapped.
func (m *Member) mappedPort(public uint16) uint16 {
	i := slices.IndexFunc(m.Ports, func(p PortMapping) bool { return p.PublicPort == public })
	if i < 0 {
		return 0
	}
	return m.Ports[i].MemberPort
}
