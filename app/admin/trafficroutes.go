package admin

import (
	"jetway/app/order"
	"jetway/app/traffic"
	"jetway/balancer"
	"jetway/internal/problem"
)

// trafficOps returns the routes for the current traffic.
func (s *Server) trafficOps() []*order.Op {
	return []*order.Op{
		order.Get("/traffic", "requests per second of all load balancers together, by domain", s.traffic).
			For(order.ThisMachine),
		order.Get("/traffic/members", "all members in a short form, with their state and requests per second",
			s.memberTable).For(order.ThisMachine),
		order.Get("/dashboard", "everything that the dashboard shows, in one response that can be up to 2 seconds old",
			s.pageState).For(order.ThisMachine),
	}
}

func (s *Server) traffic(_ *order.Call, in *struct {
	History bool `query:"history" doc:"also return the last five minutes by second"`
}) (*traffic.Traffic, error) {
	v := s.deps.Traffic.Latest()
	if !in.History {
		v.History = nil
	}
	return &v, nil
}

// failingDomains returns the problems of the domains whose requests fail most. It leaves out those without a member that
// is up, which are a problem already.
func (s *Server) failingDomains(clusters []ClusterView) []problem.Problem {
	var ids []balancer.ClusterID
	for i := range clusters {
		if c := &clusters[i]; !hasNoMemberUp(c) {
			ids = append(ids, balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain})
		}
	}
	list := s.deps.Traffic.Failing(ids)
	return list[:min(len(list), problemNamesMax)]
}
