package ingress

import (
	"cmp"
	"maps"
	"slices"
)

// This file is about an Ingress whose IngressClass was deleted, or is no longer the default. If it just vanished, its requests would
// reach a wider path of another class, which often has the same pods but not its guards.

// lostClassOf reports whether an Ingress with a guard is in this state, and how to read it. classes is those that Jetway serves.
// The address in its status shows that Jetway has served it, also after a restart, and that no other controller has taken it.
// One that was refused before has no address yet, so only the last translation tells.
func (t *translation) lostClassOf(in *ingress, classes map[string]*dialect) (d *dialect, isLost bool) {
	class, have := classOf(in), in.Status.LoadBalancer.Ingress
	wasOwn := in.Metadata.memo != nil && in.Metadata.memo.ingress != nil
	if len(have) == 0 && !wasOwn || t.IngressClasses["/"+class] != nil || class == "" && hasDefaultClass(t.objects) || isOn(in.Metadata.Annotations[nginxPrefix+"canary"]) {
		return nil, false
	}
	if isOfNginx(class, "") || class == "" && cmp.Or(slices.Collect(maps.Values(classes))...) != nil {
		d = t.dialect
	}
	return d, hasGuard(in, d) && (len(have) == 0 || slices.ContainsFunc(t.addresses(), func(own string) bool {
		return slices.ContainsFunc(have, func(a balancerAddress) bool { return cmp.Or(a.IP, a.Hostname) == own })
	}))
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
	return in.parsed().hasLostClass && path.path != "" && slices.ContainsFunc(all.occupantsOf(path.host), func(o occupant) bool {
		if o.in == nil || o.in.Metadata.Namespace != in.Metadata.Namespace {
			return false
		}
		next := o.in.parsed()
		return !next.hasLostClass && slices.ContainsFunc(next.paths, func(p parsedPath) bool { return p.place == path.place && all.mayHave(o.in, &p) }) &&
			hasGuard(o.in, next.dialect) && (next.restricts() || !in.parsed().restricts())
	})
}

func (p *parsedIngress) refuseForClass() {
	p.refused, p.hasLostClass = true, true
	p.faults = append(p.faults, faultf("Refused", "the Ingress is not served, because it has lost its IngressClass; its paths stay closed, because it can restrict access").
		remedy("create the IngressClass again, set its ingressClassName, or delete it"))
}
