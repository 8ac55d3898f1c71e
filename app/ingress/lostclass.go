package ingress

import (
	"cmp"
	"maps"
	"slices"
)

// This file is about an Ingress whose IngressClass was deleted, or is no longer the default. If it just vanished, its requests would
// reach a wider path of another class, which often has the same pods but not its guards.

// loss says whether an Ingress with a guard is in this state. Its numbers are in savedFile.
type loss int

const (
	notLost loss = iota
	// Its status gets the address of Jetway. This shows, also to a new process, that no other controller has taken it.
	lostWithOwnStatus
	// Its status has the address of a controller that may still run, so Jetway leaves it. Only the last translation tells.
	lostWithForeignStatus
)

// lostClassOf returns the loss of an Ingress, and how to read it. classes is those that Jetway serves.
func (t *translation) lostClassOf(in *ingress, classes map[string]*dialect) (d *dialect, _ loss) {
	class := classOf(in)
	if t.IngressClasses["/"+class] != nil || class == "" && hasDefaultClass(t.objects) || isOn(in.Metadata.Annotations[nginxPrefix+"canary"]) {
		return nil, notLost
	}
	if isOfNginx(class, "") || class == "" && cmp.Or(slices.Collect(maps.Values(classes))...) != nil {
		d = t.dialect
	}
	if l := t.lossByStatus(in); l != notLost && hasGuard(in, d) {
		return d, l
	}
	return nil, notLost
}

// lossByStatus returns notLost unless Jetway has had an Ingress, and no other controller has given it an address since. Its status
// alone does not tell: a refused one has no address or that of a former controller, and that of Jetway can change.
func (t *translation) lossByStatus(in *ingress) loss {
	have, before := in.Status.LoadBalancer.Ingress, t.knownIngresses[in.Key()]
	isAmong := func(own []string) bool {
		return slices.ContainsFunc(have, func(a balancerAddress) bool { return slices.Contains(own, cmp.Or(a.IP, a.Hostname)) })
	}
	switch {
	case isAmong(t.published):
		return lostWithOwnStatus
	case t.Losses[in.Key()] != notLost:
		return t.Losses[in.Key()]
	case before == nil || before.Metadata.remembered().ingress == nil || classOf(before) != classOf(in):
		return notLost
	case len(have) == 0, isAmong(t.knownPublished):
		return lostWithOwnStatus
	case slices.Equal(have, before.Status.LoadBalancer.Ingress):
		return cmp.Or(before.parsed().loss, lostWithForeignStatus)
	}
	return notLost
}

// hasGuard reports whether an Ingress can keep clients out. d can be nil.
func hasGuard(in *ingress, d *dialect) bool {
	for name, text := range in.Metadata.Annotations {
		if restrictsAccess(name, text) {
			return true
		}
	}
	return d != nil && d.hasGuards()
}

// hasSuccessor reports whether an Ingress without its class leaves a path to a guarded one of its namespace. People copy their
// objects for another class, and delete the old ones last.
func (all *ingresses) hasSuccessor(in *ingress, path *parsedPath) bool {
	if in.parsed().loss == notLost {
		return false
	}
	next := all.heirOf(path.place)
	return next != nil && next.Metadata.Namespace == in.Metadata.Namespace && hasGuard(next, next.parsed().dialect) &&
		(next.parsed().restricts() || !in.parsed().restricts()) && (next.parsed().keepsOut() || !in.parsed().keptOut)
}

// keepsOut reports whether some requests for its paths do not reach the pods. hasGuard also counts what merely could have that effect.
func (p *parsedIngress) keepsOut() bool {
	return p.refused || p.restricts() || p.redirectURL != "" || p.location != nil && p.location.status != 0 ||
		p.server != nil && p.server.guardsAllPaths() || p.clientAuth != nil && !p.clientAuth.settings.Optional
}

// heirOf returns the Ingress that gets a place if those without their class leave it; nil: none.
func (all *ingresses) heirOf(at place) *ingress {
	if all.heirs == nil {
		all.heirs = map[place]*ingress{}
		for _, in := range slices.Backward(all.own) {
			for i, p := 0, in.parsed(); i < len(p.paths) && p.loss == notLost && p.canary == nil; i++ {
				if all.mayHave(in, &p.paths[i]) {
					all.heirs[p.paths[i].place] = in
				}
			}
		}
	}
	return all.heirs[at]
}

func (p *parsedIngress) refuseForClass(l loss) {
	p.keptOut = p.keepsOut()
	p.refused, p.loss = true, l
	p.faults = append(p.faults, faultf("Refused", "the Ingress is not served, because it has lost its IngressClass; its paths stay closed, because it can restrict access").
		remedy("create the IngressClass again, set its ingressClassName, or delete it"))
}
