package release

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/balancer"
)

// This file tells from lists of members whether a configuration that keeps both domains has followed a finished release.
// It has when each replaced sub-domain has released members, and no old ones. What the serving domain lists does not matter.

// releasedMax is how many released members of a sub-domain are remembered.
const releasedMax = 48

// Members has checksums of the members that the configuration names, with spaces between them. A key like "blue/worker" has
// one of each member, and a key like "blue" a text that changes with any. Members that announce themselves are missing.
type Members map[string]string

// replacement is a sub-domain in whose place another one serves.
type replacement struct {
	// Keys of Members.
	Replaced string `json:"replaced"`
	Serving  string `json:"serving"`
	// The members of the two versions. One that the domains share is in both.
	Old      []string `json:"old,omitempty"`
	Released []string `json:"released,omitempty"`
}

// after returns what is known when the release still counts with these members. A released one stays so, wherever it goes.
func (p replacement) after(now Members) replacement {
	released, serving := without(p.Released, p.Old), strings.Fields(now[p.Serving])
	p.Old = without(strings.Fields(now[p.Replaced]), released)
	p.Released = slices.Concat(serving, without(released, serving))
	p.Released = p.Released[:min(len(p.Released), releasedMax)]
	return p
}

// hasOld reports whether the replaced sub-domain still has a member of the old version.
func (p replacement) hasOld(now Members) bool {
	return haveCommon(strings.Fields(now[p.Replaced]), without(p.Old, p.Released))
}

// haveMoved reports whether released members have taken the place of the old ones in all sub-domains.
func haveMoved(all []replacement, now Members) (moved bool) {
	for _, p := range all {
		members, old := strings.Fields(now[p.Replaced]), without(p.Old, p.Released)
		hasReleased := haveCommon(members, without(p.Released, p.Old))
		hasOnlyShared := len(members) > 0 && len(without(members, p.Released)) == 0
		if p.hasOld(now) || !hasReleased && !hasOnlyShared {
			return false
		}
		moved = moved || hasReleased || len(old) > 0
	}
	return moved
}

// areSwapped reports whether a serving sub-domain has a member of the old version. After a doubt, that can correct a mix-up.
func areSwapped(all []replacement, now Members) bool {
	return slices.ContainsFunc(all, func(p replacement) bool {
		return haveCommon(strings.Fields(now[p.Serving]), without(p.Old, p.Released))
	})
}

// isInDoubt reports whether the serving sub-domain has only unknown members, and the replaced one has changed too. That looks
// like the next version after a move that is incomplete, but can be other servers for both versions.
func (p replacement) isInDoubt(now Members) bool {
	members, serving := strings.Fields(now[p.Replaced]), strings.Fields(now[p.Serving])
	return len(serving) > 0 && len(p.Released) > 0 && !haveCommon(serving, p.Released) && len(without(members, p.Old)) > 0
}

func haveCommon(a, b []string) bool { return len(without(a, b)) < len(a) }

func without(list, others []string) (rest []string) {
	for _, sum := range list {
		if !slices.Contains(others, sum) {
			rest = append(rest, sum)
		}
	}
	return rest
}

// replacementsLocked returns known after the configuration in use, with the sub-domains that it adds.
func (k *Keeper) replacementsLocked(r *Record, domain string, known []replacement) []replacement {
	all := k.addReplacements(slices.Clone(known), r, domain)
	for i, p := range all {
		all[i] = p.after(k.Members)
	}
	return all
}

// formerAfterFinish returns Release.Former for a release that has its results. It drops the domains that are gone.
func (k *Keeper) formerAfterFinish(r *Record) map[string]string {
	former := map[string]string{}
	for _, c := range k.Router.Table().Clusters() {
		if name := c.Config.Key.String(); r.Former[name] != "" {
			former[name] = r.Former[name]
		}
	}
	for domain := range r.Replaced {
		for _, p := range k.addReplacements(nil, r, domain) {
			former[p.Replaced] = p.Serving
		}
	}
	return former
}

// addReplacements adds the sub-domains of a replaced domain that all lacks, without their members.
func (k *Keeper) addReplacements(all []replacement, r *Record, domain string) []replacement {
	table := k.Router.Table()
	add := func(replaced, serving *balancer.Cluster) {
		p := replacement{Replaced: replaced.Config.Key.String(), Serving: serving.Config.Key.String()}
		if !slices.ContainsFunc(all, func(o replacement) bool { return o.Replaced == p.Replaced && o.Serving == p.Serving }) {
			all = append(all, p)
		}
	}
	for _, h := range table.HostsOf(table.ServicesOfReleaseIn(&r.Release, domain)...) {
		serving := h.ClusterIn(r.Replaced[domain])
		if serving == nil {
			continue
		}
		for _, c := range h.ClustersIn(domain) {
			add(c, serving)
			for _, byRule := range table.ClustersByRule(h, serving, nil) {
				if replaced := c.Counterpart(byRule); replaced != nil {
					add(replaced, byRule)
				}
			}
		}
	}
	return all
}

// doubtLocked returns a sub-domain that would get the tenants with these members, although they may be the next version;
// empty: there is none. What one load balancer has accepted, the others accept too.
func (k *Keeper) doubtLocked(of resultID, now Members) (serving string) {
	if k.endsWithLocked(of, now) {
		return ""
	}
	for _, s := range k.sightings[of] {
		if i := slices.IndexFunc(s.Replacements, func(p replacement) bool { return p.isInDoubt(now) }); i >= 0 {
			serving = max(serving, s.Replacements[i].Serving)
		} else if len(s.Replacements) > 0 {
			return ""
		}
	}
	return serving
}

// doubt is doubtLocked for the configuration in use.
func (k *Keeper) doubt(of resultID) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.doubtLocked(of, k.Members)
}

// hasBegunMoveLocked reports whether a replaced sub-domain has a released member. Without one, both versions can just have new
// addresses, and a refusal would leave them without members.
func (k *Keeper) hasBegunMoveLocked(of resultID, now Members) bool {
	hasReleased := func(p replacement) bool {
		return haveCommon(strings.Fields(now[p.Replaced]), without(p.Released, p.Old))
	}
	for _, s := range k.sightings[of] {
		if slices.ContainsFunc(s.Replacements, hasReleased) {
			return true
		}
	}
	return false
}

// CheckMembers refuses a configuration that seems meant to end a finished release and to add the next version, but would
// give that version the tenants.
func (k *Keeper) CheckMembers(next Members, clusters []balancer.ClusterConfig) error {
	for _, r := range k.all() {
		for _, domain := range slices.Sorted(maps.Keys(r.Replaced)) {
			of := resultOf(&r, domain)
			k.mu.Lock()
			serving, hasBegun := k.doubtLocked(of, next), k.hasBegunMoveLocked(of, next)
			k.mu.Unlock()
			if serving == "" || !hasBegun || k.doubt(of) != "" { // one that has started in doubt must be able to reload
				continue
			}
			hasTenants := func(c balancer.ClusterConfig) bool { return c.Key.Domain == domain && listsTenants(&c) }
			if slices.ContainsFunc(clusters, hasTenants) || k.isInDirectory(domain) {
				return fmt.Errorf("the tenants of %s would get members of %s that were not released; %s; if they have the released version, list them beside a released member first",
					domain, serving, howToEnd(of))
			}
		}
	}
	return nil
}

func howToEnd(of resultID) string {
	return fmt.Sprintf("the release ends when the released members have replaced the old ones in all released sub-domains of %s, or when you remove %s", of.Domain, of.Serving)
}
