package daemon

import (
	"time"

	"jetway/app/admin"
	"jetway/balancer"
	"jetway/tenant"
)

// findSession returns the session of a request.
func (lb *loadBalancer) findSession(q admin.ExplainRequest) (admin.SessionView, error) {
	asked, err := toProxyRequest(q)
	if err != nil {
		return admin.SessionView{}, err
	}
	now := time.Now()
	f, err := lb.server.FindSession(asked)
	if err != nil {
		return admin.SessionView{}, err
	}
	v := admin.SessionView{Result: f.Result.String(), Mode: string(balancer.AffinityNone), CookieNames: f.Cookies, Learned: f.Learned,
		Timeout: f.Timeout.Seconds(), RemainingTime: max(f.Left, 0).Truncate(100 * time.Millisecond).Seconds()}
	d := f.RoutingDecision
	if f.Status != 0 {
		v.Refused = &admin.ExplainedResponse{Status: f.Status, Reason: f.Reason, Text: f.Text}
	}
	if d.Host != nil {
		v.Service, v.SubDomain = d.Service(), d.Host.SubDomains
		v.Tenant = string(d.Tenant.Name())
	}
	if o := d.Tenant.Outcome; d.Host != nil && (o == tenant.Known || o == tenant.Inactive) {
		v.TenantID = d.Tenant.ID.Public()
	}
	if d.Cluster == nil {
		return v, nil
	}
	v.Domain, v.SubDomain = d.Cluster.Config.Key.Domain, d.Cluster.Config.Key.SubDomain
	if a := &d.Cluster.Config.Affinity; a.Enabled() {
		v.Mode = string(a.Mode)
	}
	if f.Learned {
		v.LastHandledBy = "peer"
		if f.ChangedLocally {
			v.LastHandledBy = "here"
		}
	}
	if !f.Issued.IsZero() {
		v.CookieAge = max(now.Sub(f.Issued), 0).Truncate(100 * time.Millisecond).Seconds()
	}
	if u := f.Upstream; u != nil {
		s := u.Status(now.UnixNano())
		v.Member = &admin.SessionMember{Domain: s.Member.Domain, ID: s.Member.ID, State: string(s.State), Reason: s.Reason, GetsRequests: f.MemberAvailable}
	}
	return v, nil
}
