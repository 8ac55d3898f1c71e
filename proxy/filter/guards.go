package filter

import (
	"fmt"
	"slices"

	"jetway/balancer"
	"jetway/tenant"
)

// This file says which filters keep clients out, in a form that can be compared.

// Guards returns the logins and the refusal.
func (c *Config) Guards() (list []balancer.Guard) {
	for _, e := range c.Logins() {
		list = appendGuard(list, e.Key, e.Settings)
	}
	if c.Respond != nil {
		list = appendGuard(list, "respond", c.Respond)
	}
	return list
}

// Guards is Config.Guards for filters in use.
func (c *Chain) Guards() (list []balancer.Guard) {
	for _, f := range c.filters {
		if f != nil {
			list = appendGuard(list, f.key, f.settings)
		}
	}
	return list
}

// HasGuard reports whether Guards has any.
func (c *Chain) HasGuard() bool { return c.hasLogin || c.refuses() }

func (c *Chain) refuses() bool {
	return slices.ContainsFunc(c.filters, func(f *instance) bool { return f != nil && f.refuses() })
}

// RuleGuards returns a function that reports whether a rule for a path keeps clients out, whatever its other conditions are;
// nil: no rule does.
func (c *Chain) RuleGuards() func(path []byte) bool {
	if c.rules == nil || !c.rules.protects {
		return nil
	}
	guards := func(s spelling) bool {
		return s.path != nil && slices.ContainsFunc(c.rules.all, func(r *rule) bool {
			return r.protects && r.hasPath(s.path) && (r.regex == nil || !s.addsSlash && r.regex.Match(s.path))
		})
	}
	return func(sent []byte) bool {
		path := tenant.AppendNormalPath(nil, sent)
		others := c.rules.spellings(sent, path)
		return guards(spelling{path: path}) || slices.ContainsFunc(others[:], guards)
	}
}

// appendGuard appends a filter if it keeps clients out. Each setting counts, also a future one, unless it is cleared here.
func appendGuard(list []balancer.Guard, key string, settings any) []balancer.Guard {
	switch s := settings.(type) {
	case Credential:
		if s != CredentialRequired {
			return list
		}
	case *BasicAuth:
		own := *s
		own.Realm, own.UserHeader = "", ""
		settings = own
	case *ForwardAuth:
		own := *s
		own.SignIn, own.Timeout = "", 0
		settings = own
	case *Respond:
		if settings = nil; s.Status < 400 {
			return list
		}
	default:
		return list
	}
	return append(list, balancer.Guard{Key: key, Settings: fmt.Sprintf("%#v", settings)})
}

// refuses reports whether the filter gives all clients an error.
func (f *instance) refuses() bool {
	s, ok := f.settings.(*Respond)
	return ok && s.Status >= 400
}

// names reports whether the rule has its own value for the key of a guard, or switches it off.
func (r *rule) names(key string) bool {
	if r == nil {
		return false
	}
	return slices.Contains(r.Filters.Off, key) || key == "credential" && r.Filters.Credential != "" ||
		key == "basic_auth" && r.Filters.BasicAuth != nil || key == "forward_auth" && r.Filters.ForwardAuth != nil
}

// responds reports whether the rule has a redirect or a fixed response.
func (r *Rule) responds() bool { return r.Filters.Redirect != nil || r.Filters.Respond != nil }

// onlyResponds reports whether it does so to all clients, without an error.
func (r *rule) onlyResponds() bool { return !r.protects && r.responds() }

// choosesCluster reports whether the rule names a domain or sub-domain.
func (r *rule) choosesCluster() bool { return r.Route.Split != nil || r.Route.SubDomain != "" }

// misses reports whether the filters have a guard that the request has not passed, and that its rule does not name. If they are
// those of a domain, the request's own domain can also say that it does without. above is another rule that can name it, or nil.
func (r *Runner) misses(filters balancer.Filters, ofDomain bool, above *rule) bool {
	c, _ := filters.(*Chain)
	for i := 0; c != nil && i < len(c.filters); i++ {
		f := c.filters[i]
		if f == nil || !f.isLogin && !f.refuses() || r.rule.names(f.key) || above.names(f.key) {
			continue
		}
		have, own := r.at(i), r.chain.filters[i]
		switch {
		case f.isLogin && have == f:
		case f.isLogin && have != nil && slices.Equal(appendGuard(nil, f.key, f.settings), appendGuard(nil, have.key, have.settings)):
		case ofDomain && c != r.chain && (i < len(r.chain.off) && r.chain.off[i] || own != nil && f.key == "credential" && !own.isLogin):
		default:
			return true
		}
	}
	return false
}

// fallThrough is balancer.Guards for a request that the redirect of its rule has let pass.
type fallThrough struct{ *Runner }

func (f fallThrough) HasLoginsOf(filters balancer.Filters) bool { return !f.misses(filters, true, nil) }

// CheckFallThrough refuses a request that is for the target of its rule's redirect, if it would meet a guard without that rule.
// No check of the file can replace this, because whether a redirect lets a request pass depends on the host that the client names.
func (r *Runner) CheckFallThrough(routed *balancer.Request) *Reply {
	if !r.fellThrough || r.rule == nil || r.rule.Filters.Redirect == nil || r.ofHost == nil || r.ofHost.rules == nil || !r.hidesGuard(routed) {
		return nil
	}
	return &Reply{Status: 403, Reason: loginRefused, Text: "A redirect to this address takes the place of its login."}
}

func (r *Runner) hidesGuard(routed *balancer.Request) bool {
	usual := r.Route.Cluster
	if r.rule.choosesCluster() {
		usual = r.Table.PlaceOf(r.Route.Host, &r.Route.Tenant).Cluster
	}
	if r.misses(r.chain, true, nil) || usual != nil && r.misses(usual.Config.Filters, true, nil) {
		return true
	}
	meantUsual := r.rule.choosesCluster() && usual == r.Route.Cluster
	return slices.ContainsFunc(r.hiddenRules(r.ofHost.rules, r.Path), func(hidden *rule) bool {
		return r.misses(hidden.chain, false, nil) ||
			hidden.Restricted && !meantUsual && !r.Table.MayFollow(&hidden.Route, routed, r.Route, usual, fallThrough{r})
	})
}

// hiddenRules returns the rules that keep clients out, among those that match the request down to the first one that leads
// to a member, whichever of its values that one reads. Each reading and spelling of the path counts.
func (x *Exchange) hiddenRules(rules *ruleIndex, path []byte) (list []*rule) {
	if !rules.protects {
		return nil
	}
	look := func(sent []byte) {
		path := x.normalize(sent)
		if last := rules.find(x, path); last != nil && last.protects {
			x.hidden = append(x.hidden, last)
		}
		for _, s := range rules.spellings(sent, path) {
			if s.path == nil {
				continue
			}
			if last := rules.findSpelling(x, s); last != nil && last.protects && !last.matches(x, path) {
				x.hidden = append(x.hidden, last)
			}
		}
	}
	x.looksBelow = true
	look(path)
	for _, other := range tenant.OtherReadings(path) {
		look(other)
	}
	list, x.hidden, x.looksBelow = x.hidden, nil, false
	return list
}

// passesOver reports whether hiddenRules goes on after a rule that matches.
func (x *Exchange) passesOver(r *rule) bool {
	if !r.responds() && !x.doubts(r) {
		return false
	}
	if r != x.rule && r.protects {
		x.hidden = append(x.hidden, r)
	}
	return true
}
