package admin

import (
	"fmt"

	"jetway/app/autoscale"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/problem"
)

// AutoscaleList has all domains that are scaled, and the latest decisions.
type AutoscaleList struct {
	SchemaVersion int                       `json:"schema_version"`
	Domains       []autoscale.ClusterStatus `json:"domains"`
	Decisions     []autoscale.Decision      `json:"decisions"` // newest first
}

func (s *Server) autoscale(*order.Call, *none) (*AutoscaleList, error) {
	return &AutoscaleList{Domains: s.deps.Scaler.Status(), Decisions: nonNil(s.deps.Scaler.Decisions())}, nil
}

// scalingAlarms returns a problem for each domain that cannot start members. A failed start is a warning until scaling pauses.
func scalingAlarms(all []autoscale.ClusterStatus) []problem.Problem {
	var alarms, warnings []problem.Problem
	for _, c := range all {
		p := problem.ScalingFails.Sayf("%s cannot start members", balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain}).
			See("jetway scale").OfCluster(c.Domain, c.SubDomain)
		if c.Alarm {
			alarms = append(alarms, p.And(fmt.Sprintf("%d starts failed in a row", c.Failures)))
		} else if c.Leader && c.Limit != "" && c.Ready+c.Booting == 0 {
			alarms = append(alarms, p.And(c.Limit))
		} else if c.Failures > 0 && c.Ready < c.Desired {
			p.Severity = problem.Warning
			warnings = append(warnings, p.And("the last start failed, and Jetway tries again"))
		} else if c.AwaitsList {
			p.Severity = problem.Warning
			warnings = append(warnings, p.And("its driver fails to list the instances"))
		}
	}
	alarms = append(alarms, warnings...)
	return alarms[:min(len(alarms), problemNamesMax)]
}
