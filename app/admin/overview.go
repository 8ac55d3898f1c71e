package admin

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/gossip"
	"jetway/internal/problem"
)

// stateOps returns the routes that show the services and their members.
func (s *Server) stateOps() []*order.Op {
	const public = order.ThisMachine
	return []*order.Op{
		order.Get("/overview", "state, listeners, last reload, clusters and gossip", s.overview).For(public),
		order.Get("/services", "services with their domains, hosts and load", s.services).For(public),
		order.Get("/domains", "all domains and sub-domains with their members, load and latency",
			s.domains).For(public),
		order.Get("/members", "all members and their state; rejected members, and why", s.members).For(public),
		order.Get("/members/{member}", "one member, by ID or DOMAIN%2FID", s.member).For(public),
		order.Post("/explain", "how Jetway would handle a request, and why; the request is not sent", s.explain).
			Does(order.Read),
		order.Get("/events", "the latest state changes; a stream of server-sent events if Accept is text/event-stream",
			s.events).For(public),
		order.Get("/autoscale", "domains that are scaled automatically, and the latest decisions", s.autoscale),
		order.Get("/cache", "use of the cache", s.cache),
	}
}

func (s *Server) overview(c *order.Call, _ *none) (*Overview, error) {
	r := c.Request
	t := s.deps.Router.Table()
	state, reason := s.deps.State()
	conf := s.deps.Config()
	v := Overview{Name: s.deps.Name, Build: s.deps.Build, PID: os.Getpid(), Started: s.deps.Started.UTC(),
		State: state, Reason: reason, InFlight: s.deps.InFlight(), Listeners: addressTexts(s.deps.Listeners()),
		ConfigFile: conf.File, ConfigVersion: conf.Version, Warnings: []string{}, LastReload: s.deps.LastReload(),
		TableGeneration: t.Generation(), Clusters: byPool(s.clusters()), LostMembers: []string{}, Gossip: s.gossip()}
	v.WarningDetails = nonNil(append(problem.Configuration.Each(conf.Warnings), s.deps.Warnings()...))
	for _, p := range v.WarningDetails {
		v.Warnings = append(v.Warnings, p.Text)
	}
	if s.deps.HTTP3Listeners != nil {
		v.HTTP3Listeners = s.deps.HTTP3Listeners()
	}
	if s.deps.EventLoops != nil {
		v.EventLoops = s.deps.EventLoops()
	}
	if s.deps.Standby.PeersWithOtherConfig != nil {
		v.PeersWithOtherConfig = s.deps.Standby.PeersWithOtherConfig()
	}
	v.PeersWithOtherConfig = nonNil(v.PeersWithOtherConfig)
	v.MemberCount = countMembers(t.Upstreams())
	for _, m := range s.deps.LostMembers() {
		v.MemberCount++
		v.LostMembers = append(v.LostMembers, m.Member.Domain+"/"+m.Member.ID)
	}
	if h := s.deps.Standby.Health(); h.StandbyConfigured {
		h.SchemaVersion, v.Standby = SchemaVersion, &h
	}
	v.Sites = t.SiteStates(time.Now().UnixNano())
	if u := s.deps.Router.ZoneUse(); u != nil {
		v.Zone = &ZoneView{Name: u.Zone}
		if share, ok := u.SameLately(); ok {
			v.Zone.SameZone = &share
		}
	}
	tenants := s.deps.Tenants(0)
	suffering := s.usageProblems(r, tenants.Floods)
	hideOverviewDetails(r, &v, &tenants)
	v.Problems = problems(&v, &tenants, unavailableMembers(t, time.Now().UnixNano()), time.Now(),
		slices.Concat(scalingAlarms(s.deps.Scaler.Status()), suffering, s.databaseProblems(r),
			s.failingDomains(v.Clusters))...)
	return &v, nil
}

// unusedReason says why no service uses a member.
func unusedReason(t *balancer.Table, m *balancer.Member) string {
	if slices.ContainsFunc(t.Clusters(), func(c *balancer.Cluster) bool { return c.Config.Key.Domain == m.Domain }) {
		return fmt.Sprintf("domain %s has no sub-domain %s", m.Domain, strings.Join(m.SubDomains, " or "))
	}
	return "no service has domain " + m.Domain
}

// countMembers counts the members. A member can have several upstreams, which
// follow each other.
func countMembers(upstreams []*balancer.Upstream) (n int) {
	domain, id := "", ""
	for _, u := range upstreams {
		if m := u.Member(); m.Domain != domain || m.ID != id {
			n, domain, id = n+1, m.Domain, m.ID
		}
	}
	return n
}

func (s *Server) gossip() *gossip.GossipStatus {
	if s.deps.Gossip == nil {
		return nil
	}
	st := s.deps.Gossip.Status()
	return &st
}

func (s *Server) members(c *order.Call, _ *none) (*MemberList, error) {
	now := time.Now().UnixNano()
	t := s.deps.Router.Table()
	v := MemberList{Members: []MemberView{}, Rejected: []discovery.Rejection{}}
	for _, u := range t.Upstreams() {
		m := u.Status(now).View()
		if m.DrainedByOperator && m.State == balancer.StateDraining &&
			s.deps.Orders.Table(order.Drains).Get(m.Domain+"/"+m.ID).Value == order.ByScaler {
			m.Reason = "by " + order.ByScaler
		}
		v.Members = append(v.Members, m)
	}
	for _, m := range s.deps.LostMembers() {
		v.Members = append(v.Members, m.View())
	}
	for _, m := range t.Unused() {
		v.Members = append(v.Members, balancer.MemberStatus{Member: m, State: "unused", Weight: m.Weight,
			Reason: unusedReason(t, &m)}.View())
	}
	hideMemberDetails(c.Request, v.Members)
	v.Rejected = append(v.Rejected, s.deps.RejectedNodes()...)
	return &v, nil
}

func (s *Server) member(c *order.Call, in *struct {
	ID string `path:"member"`
}) (*order.MembersResponse, error) {
	var hit []*balancer.Upstream
	for _, u := range s.deps.Router.Table().Upstreams() {
		if m := u.Member(); m.ID == in.ID || m.Domain+"/"+m.ID == in.ID {
			hit = append(hit, u)
		}
	}
	if len(hit) == 0 {
		err := fmt.Errorf("cannot find member %s: %w", quote(in.ID), balancer.ErrUnknownMember)
		return nil, refusal(http.StatusNotFound, problem.UnknownMember.Mark(err))
	}
	v := order.NewMembersResponse(hit, false)
	hideMemberDetails(c.Request, v.Members)
	return v, nil
}
