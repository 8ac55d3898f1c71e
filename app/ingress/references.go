package ingress

import (
	"cmp"
	"crypto/x509"
	"slices"
)

// This file decides what an object may use.

func (p *parent) asReference() reference {
	return reference{Group: gatewayGroup, Kind: p.kind, Namespace: p.meta.Namespace, Name: p.meta.Name}
}

// permits reports whether one object may use another: in its own namespace, or by a ReferenceGrant. Both have a namespace.
func (t *translation) permits(from, to reference) bool {
	return from.Namespace == to.Namespace || slices.ContainsFunc(t.grants[to.Namespace], func(g *referenceGrant) bool {
		return slices.ContainsFunc(g.Spec.From, func(r reference) bool {
			return r.Group == from.Group && r.Kind == from.Kind && r.Namespace == from.Namespace
		}) &&
			slices.ContainsFunc(g.Spec.To, func(r reference) bool {
				return r.Group == to.Group && r.Kind == to.Kind && cmp.Or(r.Name, to.Name) == to.Name
			})
	})
}

// resolve returns the key of the object that a reference names, if it is of this kind of the core API and may be used.
func (t *translation) resolve(from, to reference, kind, wrongKind string) (string, *fault) {
	to.Namespace = cmp.Or(to.Namespace, from.Namespace)
	switch key := to.Namespace + "/" + to.Name; {
	case to.Group != "" || to.Kind != kind:
		return "", faultf(wrongKind, "%s has the kind %s of the group %q; expected a %s", key, to.Kind, to.Group, kind)
	case !t.permits(from, to):
		return "", faultf("RefNotPermitted", "no ReferenceGrant lets a %s in the namespace %s use the %s %s", from.Kind, from.Namespace, kind, key)
	default:
		return key, nil
	}
}

// secretWithCertificate returns a Secret whose certificate is valid. invalid is the reason if it is not.
func (t *translation) secretWithCertificate(p *parent, ref reference, invalid string) (*secret, *fault) {
	key, f := t.resolve(p.asReference(), ref, "Secret", invalid)
	if f != nil {
		return nil, f
	}
	if _, err := t.certificate(key); err != nil {
		return nil, faultf(invalid, "%v", err)
	}
	return t.Secrets[key], nil
}

// authorities returns the PEM of all valid references, and the fault of the first other one.
func (t *translation) authorities(from reference, refs []reference, wrongKind string) (text string, first *fault) {
	for _, ref := range refs {
		kind, pem := "ConfigMap", ""
		if ref.Kind == "Secret" {
			kind = ref.Kind
		}
		key, f := t.resolve(from, ref, kind, wrongKind)
		if f == nil && kind == "Secret" {
			pem = string(cmp.Or(t.find(kind, t.Secrets, key), new(secret)).Data.CA)
		} else if f == nil {
			pem = cmp.Or(t.find(kind, t.ConfigMaps, key), new(configMap)).Data.CA
		}
		if f == nil && !x509.NewCertPool().AppendCertsFromPEM([]byte(pem)) {
			f = faultf("InvalidCACertificateRef", "there is no %s %s with a certificate in its key ca.crt", kind, key)
		}
		if first = cmp.Or(first, f); f == nil {
			text += pem + "\n"
		}
	}
	return text, first
}

// selects reports whether a filter of an object in the namespace own includes another namespace. missing is the default of From.
func (t *translation) selects(f *namespaceFilter, missing, own, other string) bool {
	if from := cmp.Or(f.From, missing); from != "Selector" {
		return from == "All" || from == "Same" && own == other
	}
	n := t.find("Namespace", t.Namespaces, "/"+other)
	if n == nil || f.Selector == nil {
		return false
	}
	for name, value := range f.Selector.MatchLabels {
		if have, ok := n.Metadata.Labels[name]; !ok || have != value {
			return false
		}
	}
	for _, e := range f.Selector.MatchExpressions {
		value, exists := n.Metadata.Labels[e.Key]
		in := exists && slices.Contains(e.Values, value)
		if !(e.Operator == "In" && in || e.Operator == "NotIn" && !in || e.Operator == "Exists" && exists || e.Operator == "DoesNotExist" && !exists) {
			return false
		}
	}
	return true
}
