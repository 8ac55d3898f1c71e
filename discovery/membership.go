package discovery

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/kubernetes"
	"jetway/internal/loop"
	"jetway/internal/metrics"
)

// firstListTime is how long a source can fail at first, because the network of a new host
// or pod often needs a moment.
const firstListTime = 10 * time.Second

// Membership runs the sources of members, joins what they found, and gives the
// router one list.
type Membership struct {
	StateDir string // where the lists of sources are saved for the next start; empty: nowhere; set it before Run
	// IsOwnListener reports whether Jetway itself listens on an address. It must not wait
	// for a reload, which calls it too. Set it before Run; nil: not known.
	IsOwnListener func(host string, port uint16) bool

	pods atomic.Pointer[knownPods]

	router       *balancer.Router
	log          zerolog.Logger
	names        *hostNames
	newSources   chan struct{} // capacity 1: Configure has replaced the sources
	listsChanged chan struct{} // capacity 1
	inherited    map[string]MemberList

	static *sourceState // the first one of sources

	mu sync.Mutex // guards what follows
	// sources has the sources in their order: if several know a member, the first one
	// decides how it is used.
	sources   []*sourceState
	members   []balancer.Member // the list that the router has, sorted
	rejected  []Rejection
	rejectLog LogLimiter
	lost      []lostMember
}

// sourceState is a source and what it has found.
type sourceState struct {
	source Source    // nil: static members
	name   string    // see Source.String
	since  time.Time // when it was configured
	stop   func()    // ends Run of the source and waits for it; used by Membership.Run only

	found Found // the last one without an error
	// inherited says that found is from the process that this one has replaced. It
	// stays until the source has a complete list.
	inherited bool
	runs      uint64
	failures  uint64
	problem   error     // of the last run
	hadList   bool      // before its settings changed, or in the previous process
	goodAt    time.Time // when the source last found something; zero: not yet
}

// NewMembership returns a Membership without members.
func NewMembership(router *balancer.Router, dns DNSConfig, log zerolog.Logger) *Membership {
	static := &sourceState{name: balancer.SourceStatic}
	return &Membership{router: router, log: log, names: newHostNames(dns, log), newSources: make(chan struct{}, 1), listsChanged: make(chan struct{}, 1), static: static, sources: []*sourceState{static}}
}

// SetStatic replaces the members that the configuration lists. The router has
// them when it returns.
func (m *Membership) SetStatic(members []balancer.Member) {
	m.receive(m.static, Found{Members: members})
}

// Configure replaces the sources. If several know a member, the first one decides how
// it is used. Unchanged sources continue. A changed one keeps its members until its
// next list.
func (m *Membership) Configure(dns DNSConfig, sources []Source) {
	m.names.configure(dns)
	m.mu.Lock()
	defer m.mu.Unlock()
	next := []*sourceState{m.static}
	for _, source := range sources {
		s := &sourceState{source: source, name: source.String(), since: time.Now()}
		if i := slices.IndexFunc(m.sources, func(old *sourceState) bool { return old.name == s.name }); i >= 0 {
			if old := m.sources[i]; reflect.DeepEqual(old.source, source) {
				s = old
			} else {
				s.found, s.hadList = old.found, old.hadList || !old.goodAt.IsZero()
			}
		} else if l, ok := m.inherited[s.name]; ok {
			s.found, s.inherited = Found{Members: l.Members, Announced: l.Announced, Peers: l.Peers, Zone: l.Zone}, true
			s.hadList = l.IsListed
		}
		s.recheck()
		next = append(next, s)
	}
	m.sources, m.inherited = next, nil // a source that comes later can be another one with the same name
	m.updateLocked()
	loop.Signal(m.newSources)
}

// Run runs the sources until ctx ends or one of them cannot start.
func (m *Membership) Run(ctx context.Context) error {
	working, fail := context.WithCancelCause(ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer fail(nil)
	all.Go(func() { m.names.refresh(working, m.update) })
	all.Go(func() { m.saveLists(working) })
	var running []*sourceState
	for {
		m.mu.Lock()
		wanted := slices.Clone(m.sources[1:])
		m.mu.Unlock()
		for _, s := range running {
			if !slices.Contains(wanted, s) {
				s.stop()
			}
		}
		for _, s := range wanted {
			if !slices.Contains(running, s) {
				m.start(working, s, &all, fail)
			}
		}
		running = wanted
		select {
		case <-working.Done():
			if ctx.Err() != nil { // it stops
				return nil
			}
			return context.Cause(working) // a source cannot start
		case <-m.newSources:
		}
	}
}

// start starts a source. It calls fail if the source cannot start.
func (m *Membership) start(ctx context.Context, s *sourceState, all *sync.WaitGroup, fail func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	s.stop = func() { cancel(); <-ended }
	if s.name != balancer.SourceGossip {
		all.Go(func() {
			if loop.Pause(ctx, savedListDelay) {
				m.mu.Lock()
				defer m.mu.Unlock()
				m.useSavedListLocked(s)
			}
		})
	}
	all.Go(func() {
		defer close(ended)
		err := loop.RunThroughPanics(ctx, m.log, s.name, func(ctx context.Context) error {
			return s.source.Run(ctx, Env{m.log, m.names.config}, func(f Found) { m.receive(s, f) })
		})
		if err != nil {
			fail(err)
		}
	})
}

// receive replaces what a source has found. If there are new host names, it waits
// at most 2 seconds for their addresses.
func (m *Membership) receive(s *sourceState, f Found) {
	m.names.awaitNew(f.Members, s.name)
	if s.source != nil && s.name != balancer.SourceGossip { // static members are what the operator wants, and gossip has checked its members
		m.rejectOwnListeners(&f)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s.runs++
	if s.problem = f.Err; f.Err != nil {
		s.failures++
		m.useSavedListLocked(s)
		return
	}
	if s.inherited && s.whyIncomplete() != "" {
		s.recheck() // gossip has just begun, and finds one node after another; or it finds none for days
		m.updateLocked()
		return
	}
	if own, _ := m.PeerPods(); len(f.PeerPods) > 0 {
		m.pods.Store(&knownPods{cmp.Or(f.OwnPod, own), f.PeerPods, f.ReadyPods})
	}
	f.Zone = cmp.Or(f.Zone, s.found.Zone)
	if f.Unknown != nil {
		m.keepUnknownLocked(s, &f)
	}
	s.found, s.goodAt, s.inherited = f, cmp.Or(f.At, time.Now()), false
	m.updateLocked()
}

// isOwnListener reports whether Jetway itself listens on a host at one of the ports of a member.
func (m *Membership) isOwnListener(host string, member *balancer.Member) bool {
	return m.IsOwnListener != nil && slices.ContainsFunc(announce.MemberPorts(member), func(port uint16) bool { return m.IsOwnListener(host, port) })
}

// keepUnknownLocked adds the members of the last list about which f says nothing.
func (m *Membership) keepUnknownLocked(s *sourceState, f *Found) {
	m.useSavedListLocked(s)
	listed := make(map[MemberID]bool, len(f.Members))
	for i := range f.Members {
		listed[IDOf(&f.Members[i])] = true
	}
	for _, old := range s.found.Members {
		if f.Unknown(&old) && !listed[IDOf(&old)] {
			f.Members, f.At = append(f.Members, old), s.goodAt
		}
	}
}

const ownListenerReason = "its address is a listener of Jetway itself; expected the address of the application"

// rejectOwnListeners rejects the members that are Jetway itself. Otherwise a DNS server
// could lead clients to the admin API.
func (m *Membership) rejectOwnListeners(f *Found) {
	f.Members = slices.DeleteFunc(slices.Clone(f.Members), func(member balancer.Member) bool {
		hosts := []string{member.Host}
		if _, err := netip.ParseAddr(member.Host); err != nil && member.Socket() == "" {
			used, _ := preferIPv4(m.names.addresses(member.Host, ""))
			for _, a := range used {
				hosts = append(hosts, a.String())
			}
		}
		own := slices.ContainsFunc(hosts, func(host string) bool { return m.isOwnListener(host, &member) })
		if own {
			f.Rejected = append(f.Rejected, Rejection{Node: Node{member.ID, member.Host}, Reason: ownListenerReason})
		}
		return own
	})
}

func (m *Membership) update() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateLocked()
}

// updateLocked joins the lists of all sources and gives the result to the router
// if it has changed.
func (m *Membership) updateLocked() {
	next, rejected := merge(m.sources, m.names, m.isOwnListener)
	m.names.removeUnused()
	m.setRejectedLocked(rejected)
	m.updateLostLocked()
	changes := compareLists(m.members, next)
	if len(changes) == 0 {
		return
	}
	loop.Signal(m.listsChanged)
	m.members = next
	m.router.SetMembers(next)
	m.logChangesLocked(changes)
}

// WhyIncomplete says why members may be missing from the list. It returns an
// empty text if there is no reason to believe that.
func (m *Membership) WhyIncomplete() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources[1:] {
		if s.runs == 0 || s.goodAt.IsZero() && len(s.found.Members) == 0 && time.Since(s.since) < firstListTime {
			return s.name + " has not returned a list yet"
		}
		if why := s.whyIncomplete(); why != "" {
			return why
		}
	}
	return ""
}

// whyIncomplete is WhyIncomplete for one source.
func (s *sourceState) whyIncomplete() string {
	if g, ok := s.source.(interface{ WhyIncomplete() string }); ok {
		return g.WhyIncomplete()
	}
	return ""
}

// recheck removes the members that the source would reject now, for example because of another key, or the end of a signature.
func (s *sourceState) recheck() {
	if g, ok := s.source.(interface{ Recheck(Found) Found }); ok {
		s.found = g.Recheck(s.found)
	}
}

// MemberList is what a source has found, for the process that replaces this one.
type MemberList struct {
	Members []balancer.Member
	Peers   []string
	Zone    string

	Announced []announce.Node // see Found
	IsListed  bool            // the source has returned it, so an empty one counts too
}

// CurrentLists returns the lists of all sources, by their names.
func (m *Membership) CurrentLists() map[string]MemberList {
	m.mu.Lock()
	defer m.mu.Unlock()
	lists := map[string]MemberList{}
	for _, s := range m.sources[1:] {
		lists[s.name] = MemberList{s.found.Members, s.found.Peers, s.found.Zone, s.found.Announced, s.hadList || !s.goodAt.IsZero()}
	}
	return lists
}

// Inherit uses the lists of the previous process until the sources have their own.
// Call it before Configure.
func (m *Membership) Inherit(lists map[string]MemberList) {
	m.inherited = lists
	for source, list := range lists { // its names are looked up before it has started
		for _, member := range list.Members {
			if _, err := netip.ParseAddr(member.Host); err != nil && member.Socket() == "" {
				m.names.addresses(member.Host, source)
			}
		}
	}
}

// Warnings returns the problems of sources that an operator should solve.
func (m *Membership) Warnings() (lines []string) {
	if names := m.names.unresolved(); len(names) > 0 {
		lines = append(lines, names[0])
		if more := len(names) - 1; more > 0 {
			lines = append(lines, fmt.Sprintf("cannot resolve %d more host names of members", more))
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources {
		lines = append(lines, s.found.Warnings...)
		if s.problem == nil {
			continue
		}
		last := "it has not returned one since Jetway started or its settings changed"
		if !s.goodAt.IsZero() {
			last = fmt.Sprintf("using the list of %s with %d members", s.goodAt.UTC().Format(time.RFC3339), len(s.found.Members))
		}
		source, name, several := strings.Cut(s.name, " ")
		if several {
			source += " " + strconv.Quote(name)
		}
		lines = append(lines, fmt.Sprintf("membership.%s returned no valid member list; %s: %s", source, last, s.problem))
	}
	return lines
}

// Peers returns the addresses, as ip:port, at which other load balancers of this
// installation accept peers. They are untrusted: both sides must authenticate.
func (m *Membership) Peers() (addresses []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources {
		addresses = append(addresses, s.found.Peers...)
	}
	return addresses
}

// Zone returns the zone in which this load balancer runs; empty: no source knows it.
func (m *Membership) Zone() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources {
		if s.found.Zone != "" {
			return s.found.Zone
		}
	}
	return ""
}

// knownPods is the result of PeerPods.
type knownPods struct {
	own   kubernetes.Pod
	all   []kubernetes.Pod
	ready []kubernetes.Pod
}

// PeerPods returns the pod of this load balancer, and those of all load balancers; empty: no source has known them. It takes no
// lock, and m can be nil.
func (m *Membership) PeerPods() (own kubernetes.Pod, all []kubernetes.Pod) {
	if m == nil || m.pods.Load() == nil {
		return "", nil
	}
	p := m.pods.Load()
	return p.own, p.all
}

// ReadyPods returns the last Found.ReadyPods.
func (m *Membership) ReadyPods() []kubernetes.Pod {
	if p := m.pods.Load(); p != nil {
		return p.ready
	}
	return nil
}

// Members returns the list that the router has. Do not change it.
func (m *Membership) Members() []balancer.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.members
}

// Rejected returns the members that are not used although a source has found
// them.
func (m *Membership) Rejected() []Rejection {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.rejected)
}

// Metrics returns the metrics of host names and of sources. kinds has the kinds of
// which there can be several, and what one of them is: {"exec": "command"}.
func (m *Membership) Metrics(kinds map[string]string) metrics.Collector {
	list := []metrics.Metric[*Membership]{
		metrics.Gauge("member_names_unresolved", "DNS names of members whose last lookup failed; their last addresses stay in use.", func(m *Membership) float64 { return float64(len(m.names.unresolved())) }),
		metrics.Gauges("member_source_up{source}", "1 if a source of members returned a valid list last time; 0: the last valid list stays in use.", func(m *Membership, send metrics.Send) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, s := range m.sources[1:] {
				send(metrics.Bool(s.problem == nil && s.runs > 0), s.name)
			}
		}),
	}
	for kind, what := range kinds {
		name := func(metric string) string { return "member_" + kind + "_" + metric + "{" + kind + "}" }
		each := func(value func(*sourceState) float64) func(*Membership, metrics.Send) { // a value below 0 is not known yet
			return func(m *Membership, send metrics.Send) {
				m.mu.Lock()
				defer m.mu.Unlock()
				for _, s := range m.sources {
					if label, ok := strings.CutPrefix(s.name, kind+" "); ok && value(s) >= 0 {
						send(value(s), label)
					}
				}
			}
		}
		list = append(list,
			metrics.Gauges(name("members"), "Members in the last valid list of a "+what+".", each(func(s *sourceState) float64 { return float64(len(s.found.Members)) })),
			metrics.Counters(name("runs_total"), "Attempts to get the members of a "+what+".", each(func(s *sourceState) float64 { return float64(s.runs) })),
			metrics.Counters(name("failures_total"), "Attempts to get the members of a "+what+" that returned no valid list; the last valid list stays in use.", each(func(s *sourceState) float64 { return float64(s.failures) })),
			metrics.Gauges(name("last_success_timestamp_seconds"), "When a "+what+" last returned a valid list.", each(func(s *sourceState) float64 {
				if s.goodAt.IsZero() {
					return -1
				}
				return float64(s.goodAt.UnixMilli()) / 1000
			})),
		)
	}
	return metrics.New(func() *Membership { return m }, list...)
}
