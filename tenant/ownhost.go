package tenant

import (
	"context"
	"fmt"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/internal/value"
)

// OwnHost is a host name that belongs to a tenant. Jetway serves its requests like those
// of Target, and as requests of this tenant.
type OwnHost struct {
	Host   string // lower case
	Tenant string // name of the tenant
	Target string // a configured host
	Path   string // begins the paths at the member, such as "/shop"; empty: they stay as they are

	IsUnproved bool // a stored tenant has asked for it, but its DNS has not named this tenant yet
}

// ParseOwnHosts parses the hosts of a tenant: HOST=TARGET or HOST=TARGET/PATH, with spaces
// between them.
func ParseOwnHosts(tenant, hosts string) ([]OwnHost, error) {
	return appendOwnHosts(nil, tenant, hosts)
}

// JoinOwnHosts returns the text for ParseOwnHosts, from lists as value.List reads them. A comma stays in a path unless
// a blank or a host name with a dot follows it.
func JoinOwnHosts(lists []string) string {
	all := strings.Join(lists, "\n")
	var hosts []string
	for _, word := range value.List(all) {
		host, _, hasTarget := strings.Cut(word, "=")
		host = WithoutLastDots(host)
		isHost := ValidName(strings.ToLower(host)) && strings.Contains(host, ".") && (hasTarget || !IsAddress(host))
		if last := len(hosts) - 1; last >= 0 && !isHost &&
			strings.Contains(hosts[last], "/") && strings.Contains(all, hosts[last]+","+word) {
			hosts[last] += "," + word
		} else {
			hosts = append(hosts, word)
		}
	}
	return strings.Join(hosts, " ")
}

// WithoutLastDots returns the name that a host or target means in the text for ParseOwnHosts. DNS records have such a dot.
func WithoutLastDots(host string) string { return strings.TrimRight(host, ".") }

// IsAddress reports whether a browser takes a host for an IPv4 address: its last label is a number.
func IsAddress(host string) bool {
	last := host[strings.LastIndexByte(host, '.')+1:]
	return last != "" && strings.Trim(last, "0123456789") == ""
}

func appendOwnHosts(list []OwnHost, tenant, hosts string) ([]OwnHost, error) {
	for part := range strings.FieldsSeq(hosts) {
		host, target, _ := strings.Cut(part, "=")
		h := OwnHost{Host: strings.ToLower(WithoutLastDots(host)), Tenant: strings.ToLower(tenant)}
		h.Target, h.Path, _ = strings.Cut(target, "/")
		h.Target = strings.ToLower(WithoutLastDots(h.Target))
		if h.Path = strings.Trim(h.Path, "/"); h.Path != "" {
			end := len(strings.TrimRight(target, "/"))
			h.Path = target[end-len(h.Path)-1 : end] // with one slash, and without a copy
		}
		isPlain := !strings.ContainsAny(h.Path, "%\\?#;\"<>") && !strings.Contains(h.Path, "//") && !strings.ContainsFunc(h.Path, func(c rune) bool { return c <= ' ' || c >= 0x7f })
		if !ValidName(h.Host) || !strings.Contains(h.Host, ".") || !ValidName(h.Target) || !isPlain || PathAmbiguity([]byte(h.Path)) != "" {
			return nil, problem.New(text.Quote(part)+" is not the host of a tenant", "HOST=TARGET/PATH, such as shop.acme.com=as.example.com/t/acme.com/shop; the path is optional; names in their xn-- form, without port or *")
		}
		list = append(list, h)
	}
	return list, nil
}

// OwnHosts has the hosts that a HostSource has found so far, each with a number. A
// Directory has this number as the ID of the host name. So a Cache can find hosts, and
// protects their source from invented names. It never removes one.
type OwnHosts struct{ bindings[OwnHost] }

// ownHostsMax is the largest number of hosts, including earlier versions.
const ownHostsMax = 10_000_000

// Of returns the hosts that the source has named for a tenant. It can have lost some since.
func (o *OwnHosts) Of(tenant string) (hosts []string) {
	for _, b := range o.all() {
		if b.tenant == tenant {
			hosts = append(hosts, b.value.Host)
		}
	}
	return hosts
}

// Outdate makes the hosts of a tenant wait for the source at their next use.
func (o *OwnHosts) Outdate(tenant string) {
	for _, b := range o.all() {
		if b.tenant == tenant {
			b.outdated.Store(true)
		}
	}
}

// HostSource finds the hosts of tenants, one at a time. Its errors are those of Source.
type HostSource interface {
	LookupHost(ctx context.Context, host string) (OwnHost, error)
}

// Source returns a Source for a Cache of hosts.
func (o *OwnHosts) Source(s HostSource) Source { return hostLookup{s, o} }

type hostLookup struct {
	source HostSource
	hosts  *OwnHosts
}

// Lookup implements Source.
func (l hostLookup) Lookup(ctx context.Context, host string) (Entry, error) {
	h, err := l.source.LookupHost(ctx, host)
	if err != nil {
		return Entry{}, err
	}
	if len(l.hosts.all()) >= ownHostsMax {
		return Entry{}, fmt.Errorf("there are more than %d hosts of tenants; restart Jetway to forget the old ones", ownHostsMax)
	}
	return Entry{Name: host, ID: l.hosts.number(h, h.Tenant, Who{})}, nil
}

// SetOwnHosts sets the hosts of tenants: d is a HostList, a Live, a Cache of hosts.Source, or nil.
// Call it before the resolver is used.
func (r *Resolver) SetOwnHosts(d Directory, hosts *OwnHosts) { r.ownHosts, r.hosts = d, hosts }

// HasOwnHosts reports whether tenants can have their own hosts.
func (r *Resolver) HasOwnHosts() bool {
	if l, isLive := r.ownHosts.(*Live); isLive {
		return l.Missing() != Unknown || l.Hosts.Len() > 0
	}
	return r.ownHosts != nil
}

// OwnersOfHosts returns the names of the tenants that have a host with this text in it. Of a database or service, it knows
// only the cached hosts.
func (r *Resolver) OwnersOfHosts(part string) map[string]bool {
	owners := map[string]bool{}
	look := func(h *OwnHost) {
		if strings.Contains(h.Host, part) {
			owners[h.Tenant] = true
		}
	}
	switch d := r.ownHosts.(type) {
	case *Live:
		for _, h := range d.Hosts.All() {
			look(h)
		}
	case *HostList:
		for h := range d.All() {
			look(h)
		}
	case *Cache:
		d.Each(func(_ []byte, f Facts) bool {
			look(&r.hosts.all()[f.ID-1].value)
			return true
		})
	}
	return owners
}

// SetHostGate makes a host count only if admits says so. Call it before the resolver is used.
func (r *Resolver) SetHostGate(admits func(*OwnHost, Who) bool) { r.admitsHost = admits }

// OwnHost finds the host of a tenant by its name, in lower case; nil: there is none, or it lacks its proof. It can
// block until the timeout of the directory. client is a hash of the client's address.
func (r *Resolver) OwnHost(name []byte, client uint64, now int64) (*OwnHost, Outcome) {
	h, outcome := r.ClaimedHost(name, client, now)
	if h != nil && h.IsUnproved {
		return nil, Unknown
	}
	if h == nil || r.admitsHost == nil {
		return h, outcome
	}
	switch who, found := r.FindWho(h.Tenant, client, now); {
	case found == LookupFailed:
		return nil, found
	case !r.admitsHost(h, who):
		return nil, Unknown
	}
	return h, outcome
}

// FindWho returns the tenant that has a name. It can block like OwnHost.
func (r *Resolver) FindWho(name string, client uint64, now int64) (Who, Outcome) {
	f, outcome := r.findTenant(name, false, client, now)
	return f.Who(), outcome
}

// ClaimedHost is OwnHost, also for a host without its proof. Only this says whose a host is.
func (r *Resolver) ClaimedHost(name []byte, client uint64, now int64) (*OwnHost, Outcome) {
	if r.ownHosts == nil || !ValidName(name) {
		return nil, Unknown
	}
	if l, isLive := r.ownHosts.(*Live); isLive {
		return l.findOwned(&l.Hosts, name)
	}
	if c, isCache := r.ownHosts.(*Cache); isCache {
		found, outcome := r.hosts.find(r, c, name, client, now)
		if found == nil {
			return nil, outcome
		}
		return &found.value, Known
	}
	f, outcome := r.ownHosts.Lookup(name, now)
	if outcome != Known {
		return nil, outcome
	}
	if h := &r.ownHosts.(*HostList).hosts[f.ID-1]; !r.isOnlyInOldFile(h.Tenant) {
		return h, Known
	}
	return nil, Unknown
}

// ResolveOwner is Resolve for a request to the host of a tenant. The request may name no
// other one, neither in its path nor in sentPath, the path before OwnHost.Path was added.
func (r *Resolver) ResolveOwner(f *Found, id *Identifier, req *Request, owner string, sentPath []byte) {
	f.Outcome, f.Facts = Ambiguous, Facts{}
	sent := *req
	sent.Path = sentPath
	for _, q := range [...]*Request{&sent, req} {
		if id.Find(f, q) && (f.ambiguous || string(f.Name()) != owner) {
			return
		}
	}
	f.by = nil
	f.setName([]byte(owner))
	f.Facts, f.Outcome = r.lookup(f.Name(), req.Now)
}
