package tenant

import (
	"net/netip"
	"slices"
)

// Setting is a setting that counts for a tenant, for operators.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"` // tenant, plan NAME, service NAME or rule
}

// SettingsOf returns the settings that count for the tenant in f, and where each comes from. base are the limits of a
// service. It leaves out what nobody has set.
func (r *Resolver) SettingsOf(f *Found, service string, base Limits) (list []Setting) {
	plan, terms := r.Plan(f), Plan{Limits: Limits{Inherit, Inherit, Inherit, Inherit}, Weight: 1}
	if p := r.Terms(f); p != nil {
		terms = *p
	}
	all, usual := terms, Plan{Weight: 1}
	all.Limits = terms.Replace(base)
	inherited := [keyCount]bool{keyBody: terms.Body == Inherit, keyInFlight: terms.InFlight == Inherit, keyRate: terms.Rate == Inherit, keyBurst: terms.Burst == Inherit}
	for i, name := range settingNames() {
		k := settingKey(i)
		s, isUsual := Setting{Key: name, Value: all.get(k)}, all.get(k) == usual.get(k)
		switch {
		case r.counts(f.Own, k):
			s.Source = "tenant"
		case inherited[k] && !isUsual && r.HasLimits(f):
			s.Source = "service " + service
		case !inherited[k] && plan != nil && (!isUsual || k <= keyBurst):
			s.Source = "plan " + plan.Name
		default:
			continue
		}
		list = append(list, s)
	}
	return list
}

// Allows reports whether a client is in AllowFrom, or the list is empty. p may be nil.
func (p *Plan) Allows(client netip.Addr) bool {
	if p == nil || len(p.AllowFrom) == 0 {
		return true
	}
	client = client.Unmap().WithZone("")
	return slices.ContainsFunc(p.AllowFrom, func(n netip.Prefix) bool { return n.Contains(client) })
}

// EntryDecidesAccess reports whether it can depend on the directory entry of a tenant which clients get in.
func (r *Resolver) EntryDecidesAccess() bool { return r.entryDecidesAccess }
