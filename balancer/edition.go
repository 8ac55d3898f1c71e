package balancer

import "slices"

// edition tells the versions of the application apart that a domain has had, as far as releases show them. Releases use
// the same two domains again and again, so the name does not.
type edition struct {
	number uint64 // generation of the Table in which it began
	role   releaseRole
	// isMixed says that a reload can have ended the role before it has removed the members with the old version.
	isMixed bool
}

// releaseRole is what a release does with a domain.
type releaseRole struct {
	isTargetSince int64 // start of the running release that leads to it, in Unix nanoseconds; 0: none does
	isReplaced    bool
}

// Edition returns a number that changes when the domain may have got another version: it is new, a release to it starts or is
// aborted, or the configuration follows a release that has replaced it. It means nothing to other processes.
func (c *Cluster) Edition() uint64 { return c.edition.number }

// setEditions gives the clusters of a new Table their editions. old is the Table before it; nil: none.
func (t *Table) setEditions(old *Table) {
	if old == nil {
		return
	}
	for key, c := range t.byKey {
		if c.Config.IsAdded { // no release has it, and ChangeAdded builds it alone
			continue
		}
		role, isResult := t.roleInRelease(c.Config.Service, key.Domain)
		switch was := old.byKey[key]; {
		case was == nil:
			c.edition = edition{number: t.generation, role: role}
		case was.edition.role.isTargetSince != 0 && isResult && role == releaseRole{}: // it is finished, and the version stays
			c.edition = edition{number: was.edition.number}
		case was.edition.role != role, was.edition.isMixed && c.hasLostMemberOf(was):
			c.edition = edition{number: t.generation, role: role, isMixed: was.edition.role.isReplaced && role == releaseRole{}}
		default:
			c.edition = was.edition
		}
	}
}

// roleInRelease also reports whether the domain serves in place of another one.
func (t *Table) roleInRelease(service, domain string) (role releaseRole, isResult bool) {
	a := t.releases[service]
	if a == nil {
		return role, false
	}
	if a.State == Running && a.To == domain && len(a.Stages) > 0 {
		role.isTargetSince = a.Stages[0].Since.UnixNano()
	}
	for replaced, serving := range a.Replaced {
		role.isReplaced = role.isReplaced || replaced == domain && t.HasDomain(service, serving)
		isResult = isResult || serving == domain
	}
	return role, isResult
}

func (c *Cluster) hasLostMemberOf(was *Cluster) bool {
	return !slices.Equal(was.Upstreams, c.Upstreams) && slices.ContainsFunc(was.Upstreams, func(u *Upstream) bool { return !slices.Contains(c.Upstreams, u) })
}
