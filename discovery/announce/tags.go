// Package announce reads, writes and signs the tags with which a member describes itself: in
// gossip, in annotations of Kubernetes and in tags of AWS. All of them are untrusted input.
package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
)

// The tags that Jetway reads. It ignores all others.
const (
	TagRole              = "role"
	TagInstallation      = "installation"
	TagDomain            = "domain"
	TagSubDomain         = "sub_domain"
	TagHTTP              = "http"
	TagHTTPS             = "https"
	PortMappingTagPrefix = "port.mapping." // followed by the public port
	TagHost              = "host"
	TagWeight            = "weight"
	TagCapacity          = "capacity"
	tagBackup            = "backup"
	TagZone              = "zone"
	TagID                = "id"
	TagState             = "state"
	TagSignature         = "sig"
	TagStandby           = "standby" // ip:port at which a load balancer accepts its peers
)

const (
	RoleBalancer        = "lb"
	stateUp             = "up"
	StateDraining       = "draining"
	DefaultInstallation = "default"

	TagsSizeMax     = 512 // bytes of all tags, encoded; memberlist's MetaMaxSize
	domainSizeMax   = 253
	labelSizeMax    = 63
	NameSizeMax     = 128 // bytes of a node name or id
	subDomainsMax   = 16
	portMappingsMax = 32

	NodesMax = 10_000 // members of one gossip pool
	PeersMax = 64     // load balancers of one gossip pool
)

// What each kind of tag must contain, for error messages.
const (
	expectedDomain     = "a domain name such as as.shared.domain"
	expectedSubDomains = "distinct names of letters, digits, - and _, separated by commas"
	expectedPort       = "a port, 1..65535"
	expectedWeight     = "a number, 1..1000"
	expectedCapacity   = "a number of requests, 0..1000000"
	ExpectedID         = "1 to 128 printable ASCII characters without spaces"
)

// ErrNotMember means that a node is a load balancer or has no tags of a member.
var ErrNotMember = errors.New("not a member")

// Node is what a node of the gossip pool says about itself.
type Node struct {
	Name string
	Addr netip.Addr
	Tags map[string]string
	Now  time.Time // a signature that expired before is refused
}

// Policy says which announcements are accepted.
type Policy struct {
	AllowLoopback   bool                                // gossip runs on loopback, so members may too
	AllowedNetworks []netip.Prefix                      // networks of members; empty: all
	IsOwnListener   func(host string, port uint16) bool // reports listeners of Jetway itself
	Installation    string
	Verifier        *Verifier // checks signatures; nil: none are required
}

// ParseTags converts an announcement into a member. It returns errNotMember if
// the node is no member, or an error that names the wrong tag. All of the input
// is untrusted.
func ParseTags(a Node, p Policy) (balancer.Member, error) {
	if a.Tags[TagRole] == RoleBalancer || !AnnouncesMember(a.Tags) {
		return balancer.Member{}, ErrNotMember
	}
	tags, err := CanonicalTags(a.Tags)
	if err != nil {
		return balancer.Member{}, err
	}
	if _, ok := ParseNumber(tags[TagCapacity], 0, balancer.MaxCapacity); !ok {
		delete(tags, TagCapacity) // this tag can be that of another program
	}
	r := TagReader{Tags: tags, Problem: "cannot use tag %q with value %q: expected %s"}
	if theirs, ok := tags[TagInstallation]; ok && theirs != p.Installation {
		r.Fail(TagInstallation, theirs, strconv.Quote(p.Installation))
	}
	m := r.Member(a.Name)
	m.Source, m.Ports, m.Host = balancer.SourceGossip, r.Mappings(), r.host(a.Addr, p).String()
	if r.Err == nil && len(MemberPorts(&m)) == 0 {
		r.Err = errors.New("cannot use announcement without a port: expected a tag http, https or port.mapping.P")
	}
	if m.ID == "" { // the node has no name
		r.Fail(TagID, "", ExpectedID)
	}
	if r.Err != nil {
		return balancer.Member{}, r.Err
	}
	for _, port := range MemberPorts(&m) {
		if p.IsOwnListener != nil && p.IsOwnListener(m.Host, port) {
			return balancer.Member{}, fmt.Errorf("cannot use address %q: it is a listener of Jetway itself; expected the address of the application", m.Address(port))
		}
	}
	if m.Signed, err = p.Verifier.verify(a.Name, &m, tags[TagSignature], a.Now); err != nil {
		return balancer.Member{}, err
	}
	return m, nil
}

// ParseMemberTags is parseTags for a node that must be a member.
func ParseMemberTags(a Node, p Policy) (balancer.Member, error) {
	m, err := ParseTags(a, p)
	if errors.Is(err, ErrNotMember) {
		err = errors.New("it has no domain and no port")
	}
	return m, err
}

// AnnouncesMember reports whether a node wants to be a member. The gossip pool
// can also contain other Serf agents.
func AnnouncesMember(tags map[string]string) bool {
	for name := range tags {
		switch tagNameWithoutSeparators(name) { // a misspelt tag is reported, not ignored
		case "domain", "subdomain", "http", "https", "httpport", "httpsport":
			return true
		}
		if strings.HasPrefix(name, PortMappingTagPrefix) {
			return true
		}
	}
	return false
}

// MemberPorts returns all ports of a member, sorted and without duplicates.
func MemberPorts(m *balancer.Member) []uint16 {
	all := append(make([]uint16, 0, 2+len(m.Ports)), m.HTTP, m.HTTPS)
	for _, p := range m.Ports {
		all = append(all, p.MemberPort)
	}
	all = slices.DeleteFunc(all, func(p uint16) bool { return p == 0 })
	slices.Sort(all)
	return slices.Compact(all)
}

// TagReader reads tags and keeps the first error.
type TagReader struct {
	Tags    map[string]string
	Problem string // format of an error, for tag, value and what was expected
	Err     error
}

func (r *TagReader) Fail(tag, value, want string) {
	if r.Err == nil {
		r.Err = fmt.Errorf(r.Problem, Clip(tag), Clip(value), want)
	}
}

// Member reads the tags that need no context. id is the ID if there is no tag.
func (r *TagReader) Member(id string) balancer.Member {
	return balancer.Member{
		Domain:     r.text(TagDomain, "", IsDomain, expectedDomain),
		SubDomains: r.subDomains(),
		HTTP:       r.port(TagHTTP),
		HTTPS:      r.port(TagHTTPS),
		Weight:     r.number(TagWeight, 1, 1, balancer.MaxWeight, expectedWeight),
		Capacity:   r.number(TagCapacity, 0, 0, balancer.MaxCapacity, expectedCapacity),
		Backup:     r.text(tagBackup, "false", isBool, "true or false") == "true",
		Zone:       r.text(TagZone, "", IsID, ExpectedID),
		ID:         r.text(TagID, id, IsID, ExpectedID),
		Draining:   r.text(TagState, stateUp, isState, "up or draining") == StateDraining,
	}
}

// text returns the value of a tag, or missing if the tag does not exist. An
// empty default is not validated, except that of the domain, which is required.
func (r *TagReader) text(tag, missing string, valid func(string) bool, want string) string {
	v, ok := r.Tags[tag]
	if !ok {
		v = missing
	}
	if (ok || missing != "" || tag == TagDomain) && !valid(v) {
		r.Fail(tag, v, want)
	}
	return v
}

// number returns the value of a tag, or missing if the tag does not exist.
func (r *TagReader) number(tag string, missing, low, high int, want string) int {
	v, ok := r.Tags[tag]
	if !ok {
		return missing
	}
	n, ok := ParseNumber(v, low, high)
	if !ok {
		r.Fail(tag, v, want)
	}
	return n
}

func (r *TagReader) port(tag string) uint16 {
	return uint16(r.number(tag, 0, 1, 65535, expectedPort))
}

func (r *TagReader) subDomains() []string {
	v, ok := r.Tags[TagSubDomain]
	if !ok {
		return []string{balancer.DefaultSubDomain}
	}
	subs := strings.Split(v, ",")
	slices.Sort(subs)
	if len(subs) > subDomainsMax || len(slices.Compact(slices.Clone(subs))) < len(subs) || !allValid(subs, IsLabel) {
		r.Fail(TagSubDomain, v, expectedSubDomains)
	}
	return subs
}

func (r *TagReader) Mappings() []balancer.PortMapping {
	var found []balancer.PortMapping
	var tags []string
	for tag := range r.Tags {
		if strings.HasPrefix(tag, PortMappingTagPrefix) {
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags) // so that the same mistake always gives the same error
	for _, tag := range tags {
		from, ok := ParseNumber(tag[len(PortMappingTagPrefix):], 1, 65535)
		if !ok {
			r.Fail(tag, r.Tags[tag], "port.mapping.P with a public port P from 1 to 65535")
		}
		found = append(found, balancer.PortMapping{PublicPort: uint16(from), MemberPort: r.port(tag)})
	}
	r.CheckMappings(PortMappingTagPrefix+"*", found)
	return found
}

// CheckMappings sorts port mappings and refuses too many.
func (r *TagReader) CheckMappings(tag string, found []balancer.PortMapping) {
	if len(found) > portMappingsMax {
		r.Fail(tag, strconv.Itoa(len(found)), fmt.Sprintf("at most %d of them", portMappingsMax))
	}
	slices.SortStableFunc(found, func(a, b balancer.PortMapping) int { return int(a.PublicPort) - int(b.PublicPort) })
}

// host returns the address of the application: the tag host, or the gossip
// address.
func (r *TagReader) host(gossip netip.Addr, p Policy) netip.Addr {
	addr, what, value := gossip, "gossip address", gossip.String()
	if v, ok := r.Tags[TagHost]; ok {
		addr, _ = netip.ParseAddr(v[:min(len(v), NameSizeMax)])
		what, value = "tag "+strconv.Quote(TagHost), v
	}
	addr = addr.Unmap()
	if want := p.ExpectedInsteadOf(addr); want != "" && r.Err == nil {
		r.Err = fmt.Errorf("cannot use %s with value %q: expected %s", what, Clip(value), want)
	}
	return addr
}

// ExpectedInsteadOf returns what was expected instead of this address, or an
// empty text if the address is allowed.
func (p Policy) ExpectedInsteadOf(a netip.Addr) string {
	switch {
	case !a.IsValid() || a.Zone() != "":
		return "an IP address without zone"
	case a.IsUnspecified(), a.IsMulticast(), a.IsLinkLocalUnicast(), a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return "the address of one machine, not unspecified, link-local, multicast or broadcast"
	case a.IsLoopback() && !p.AllowLoopback:
		return "an address other than loopback, as gossip is not on loopback"
	case len(p.AllowedNetworks) > 0 && !slices.ContainsFunc(p.AllowedNetworks, func(c netip.Prefix) bool { return c.Contains(a) }):
		return "an address inside allowed_cidrs"
	}
	return ""
}

// TagsOf is the inverse of parseTags, for a node of this name. It omits tags
// with default values, because the space for tags is small. installation may be
// empty.
func TagsOf(m balancer.Member, node, installation string) map[string]string {
	tags := map[string]string{TagDomain: m.Domain}
	put := func(tag, value, standard string) {
		if value != standard {
			tags[tag] = value
		}
	}
	if len(m.SubDomains) > 0 {
		put(TagSubDomain, strings.Join(m.SubDomains, ","), balancer.DefaultSubDomain)
	}
	put(TagHTTP, strconv.Itoa(int(m.HTTP)), "0")
	put(TagHTTPS, strconv.Itoa(int(m.HTTPS)), "0")
	for _, p := range m.Ports {
		tags[PortMappingTagPrefix+strconv.Itoa(int(p.PublicPort))] = strconv.Itoa(int(p.MemberPort))
	}
	put(TagInstallation, installation, "")
	put(TagHost, m.Host, "")
	put(TagWeight, strconv.Itoa(max(m.Weight, 1)), "1")
	put(TagCapacity, strconv.Itoa(m.Capacity), "0")
	put(tagBackup, strconv.FormatBool(m.Backup), "false")
	put(TagZone, m.Zone, "")
	if m.ID != "" {
		put(TagID, m.ID, node)
	}
	if m.Draining {
		tags[TagState] = StateDraining
	}
	return tags
}
