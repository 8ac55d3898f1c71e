package balancer

import "errors"

// This file keeps out a member that takes connections but does not respond, also through an upgrade.

// checkRequest is what a check asks for.
type checkRequest struct {
	kind       CheckType
	host, path string
}

// judgeHangUp makes NoResponse of HungUp, because a port forwarder hangs up if its server is dead. So does a healthy server that
// dislikes the host or path, and therefore some member must have passed that check.
func (t *CheckTarget) judgeHangUp(r *CheckResult) {
	asked, passed := checkRequest{t.Health.Type, t.Health.Host, t.Health.Path}, t.cluster.passedCheck.Load()
	switch {
	case asked.kind == CheckTCP || passed != nil && *passed == asked:
		r.NoResponse = r.NoResponse || r.HungUp
	case r.Err == nil:
		t.cluster.passedCheck.Store(new(asked))
	}
}

// SilentMembers returns those that are down because their checks get no response, by Check.keyLocked, with the reason.
func (r *Router) SilentMembers() map[string]string {
	all := map[string]string{}
	for _, c := range r.Table().Checks() {
		if u := c.upstream; u.flags.Load()&c.down&checkNoResponseFlags != 0 {
			u.mu.Lock()
			if c.hangs {
				all[c.keyLocked()] = c.status.Detail
			}
			u.mu.Unlock()
		}
	}
	return all
}

// InheritSilentMembers sets the result of SilentMembers of the previous process. One that hangs would pass its first TCP check.
func (r *Router) InheritSilentMembers(all map[string]string) {
	for _, c := range r.Table().Checks() {
		u := c.upstream
		u.mu.Lock()
		why, isSilent := all[c.keyLocked()]
		isSilent = isSilent && (c.target.Health.Type == CheckTCP || !c.status.OK)
		h, result := c.target.Health, CheckResult{Err: errors.New(why), NoResponse: true}
		result.Slow = h.Type == CheckTCP // its sessions stay, unless the next check shows worse
		if isSilent {
			c.target.judgeHangUp(&CheckResult{}) // as if a member had passed, so that its next hang-up counts too
			c.updateStatusLocked(r.now(), &result)
		}
		if u.mu.Unlock(); isSilent {
			c.handleFailed(r.now(), &h, h.Fall, &result)
		}
	}
}

func (c *Check) keyLocked() string {
	return c.upstream.name + " " + c.status.SubDomain + " " + c.target.Endpoint.Address
}
