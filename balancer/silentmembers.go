package balancer

import "errors"

// This file keeps a hanging member out through an upgrade.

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
		isSilent = isSilent && (c.target.Health.Type == CheckTCP || c.status.Checks == 0)
		h, result := c.target.Health, CheckResult{Err: errors.New(why), NoResponse: true}
		if isSilent {
			c.hasPassed = true // so that it stays out if it hangs up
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
