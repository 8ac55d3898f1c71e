package admin

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"jetway/app/events"
	"jetway/balancer"
	"jetway/internal/metrics"
	"jetway/internal/problem"
)

// Every user of this machine may read the public endpoints. These functions remove
// what only operators may see: names of tenants, parts of the configuration, and
// texts that come from elsewhere, such as the output of a command.

// hiddenText replaces a text that only operators may see.
const hiddenText = "(only operators can see the details)"

func hide(text *string) {
	if *text != "" {
		*text = hiddenText
	}
}

// because adds a cause that hide may have replaced. Then only the text says so, and the detail stays as it is.
func because(p problem.Problem, cause string) problem.Problem {
	detail := p.Detail
	if p = p.Because(cause); cause == hiddenText {
		p.Detail = detail
	}
	return p
}

// hideOverviewDetails removes texts from an overview.
func hideOverviewDetails(r *http.Request, v *Overview, tenants *TenantsOverview) {
	if isOperator(r) {
		return
	}
	if len(v.Warnings) > 0 {
		v.Warnings, v.WarningDetails = []string{hiddenText}, []problem.Problem{}
	}
	hide(&v.LastReload.Error)
	hide(&v.LastReload.PendingChange)
	if v.Gossip != nil {
		g := *v.Gossip
		hide(&g.LastError)
		hide(&g.LastProblem)
		v.Gossip = &g
	}
	hide(&tenants.LastError)
	for i := range tenants.Floods {
		tenants.Floods[i].Tenant = "a tenant"
	}
}

// hideMemberDetails removes the results of health checks from members: they can
// contain text of the configuration, and of responses.
func hideMemberDetails(r *http.Request, members []MemberView) {
	if isOperator(r) {
		return
	}
	for i := range members {
		m := &members[i]
		if isCheckResult(m.Reason) {
			hide(&m.Reason)
		}
		for j := range m.Checks {
			hide(&m.Checks[j].Result)
		}
	}
}

// isCheckResult reports whether the reason for the state of a member is the
// result of a health check.
func isCheckResult(reason string) bool { return strings.HasPrefix(reason, balancer.CheckReasonPrefix) }

// publicEventFields returns the fields of events whose text everybody may see. A
// new field stays hidden until it is added here.
func publicEventFields() []string {
	return []string{"domain", "sub_domain", "sub_domains", "member", "node", "peer", "listener", "listeners", "state", "before", "now",
		"change", "action", "to", "cause", "signal", "version", "kind", "component", "mistake", "rule"}
}

// hideEventDetails removes the other texts from events.
func hideEventDetails(r *http.Request, list []events.Event) {
	if isOperator(r) {
		return
	}
	public := publicEventFields()
	for _, e := range list {
		for name, value := range e.Fields {
			switch value.(type) {
			case json.Number, bool:
			default:
				text, _ := value.(string)
				isSentence := name == "change" && strings.Contains(text, " ") // that of a reload names tenants

				if isSentence || !slices.Contains(public, name) && (name != "name" || e.Code != "started") { // in other events, it can be a tenant's host
					delete(e.Fields, name)
				}
			}
		}
	}
}

// hasTenants reports whether a metric has names of tenants.
func hasTenants(m metrics.Description) bool { return slices.Contains(m.Labels, "tenant") }
