package ingress

import (
	"cmp"
	"slices"
	"strings"

	"jetway/balancer"
)

// ancestorsMax is the most that the status of a policy can have.
const ancestorsMax = 16

// policyIndex has the BackendTLSPolicies.
type policyIndex struct {
	all       []*policyState
	byService map[string][]policyTarget // the oldest first
}

type policyTarget struct {
	*policyState
	port string // its name; empty: all
}

type policyState struct {
	*tlsPolicy
	texts               balancer.MemberTexts
	refused, unresolved *fault
	gateways            []*gatewayState // whose routes use one of its Services
}

func (t *translation) indexPolicies() {
	t.policies.byService = map[string][]policyTarget{}
	for _, of := range oldestFirst(t.TLSPolicies) {
		p, v := &policyState{tlsPolicy: of}, &of.Spec.Validation
		p.texts.CA, p.unresolved = t.authorities(reference{Namespace: p.Metadata.Namespace}, v.CACertificateRefs, "InvalidKind")
		if p.texts.CA == "" && v.WellKnownCACertificates != "System" {
			p.refused = faultf("NoValidCACertificate", "it has no valid authority")
		}
		for _, name := range v.SubjectAltNames {
			p.texts.AltNames = strings.TrimSpace(p.texts.AltNames + " " + cmp.Or(name.Hostname, name.URI))
		}
		wins := false
		for _, ref := range p.Spec.TargetRefs {
			if key := p.Metadata.Namespace + "/" + ref.Name; ref.Group == "" && ref.Kind == "Service" {
				wins = wins || !slices.ContainsFunc(t.policies.byService[key], func(older policyTarget) bool { return older.port == ref.SectionName })
				t.policies.byService[key] = append(t.policies.byService[key], policyTarget{p, ref.SectionName})
				p.unresolved = cmp.Or(p.unresolved, t.missingPort(key, ref.SectionName))
			}
		}
		if !wins {
			p.refused = faultf("Conflicted", "an older policy has the same target")
		}
		t.policies.all = append(t.policies.all, p)
	}
}

// missingPort returns the fault of a policy for a port that its Service does not have; nil: it has. After a port is renamed, its pods
// get plain HTTP.
func (t *translation) missingPort(key, name string) *fault {
	if s := t.Services[key]; s == nil || name == "" || slices.ContainsFunc(s.Spec.Ports, func(p servicePort) bool { return p.Name == name }) {
		return nil
	}
	return faultf("TargetNotFound", "the Service %s has no port with the name %s, so this target protects no connection", key, name)
}

// policyFor returns the policy for a port of a Service, which a route of a Gateway uses; nil: none.
func (t *translation) policyFor(g *gatewayState, service, port string) *policyState {
	list := t.policies.byService[service]
	for _, p := range list {
		if !slices.Contains(p.gateways, g) && len(p.gateways) < ancestorsMax {
			p.gateways = append(p.gateways, g)
		}
	}
	for _, name := range []string{port, ""} {
		if i := slices.IndexFunc(list, func(p policyTarget) bool { return p.port == name }); i >= 0 {
			return list[i].policyState
		}
	}
	return nil
}

func (t *translation) setPolicyStatus() {
	for _, p := range t.policies.all {
		var own []statusEntry
		for _, g := range p.gateways {
			own = append(own, statusEntry{AncestorRef: g.parents[0].asReference(), Conditions: []condition{holds("Accepted", p.refused), holds("ResolvedRefs", p.unresolved)}})
		}
		if own != nil {
			t.note("BackendTLSPolicy", &p.Metadata, cmp.Or(p.unresolved, p.refused))
		}
		t.setStatus(gatewayAPI, "backendtlspolicies", &p.Metadata, p.Status, policyStatus{t.entries(&p.Metadata, p.Status.Ancestors, own)})
	}
}
