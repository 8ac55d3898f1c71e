package order

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/internal/store"
)

// The value of an order for a member's host name ends with "@" and the one address that the name has had last. See
// balancer.AddressID. One from 0.3.0 gets it as soon as the name has only one.

// MemberValue returns both parts of the value of a record of Drains or Weights.
func MemberValue(r store.Record) (value, address string) {
	value, address, _ = strings.Cut(r.Value, "@")
	return value, address
}

// WeightOf returns the weight in a record of Weights; 0: none.
func WeightOf(r store.Record) int {
	value, _ := MemberValue(r)
	weight, _ := strconv.Atoi(value)
	return weight
}

// SaysSame reports whether two records of a table are equal to 0.3.0.
func SaysSame(t *store.Table, a, b store.Record) bool {
	return a.IsOn() == b.IsOn() && (a.Value == b.Value || t.Name == Drains || t.Name == Weights && WeightOf(a) == WeightOf(b))
}

// recordsFor returns the records of an order for a member. r lacks the key.
func (e *Env) recordsFor(m *balancer.Member, t *store.Table, r store.Record) []store.Record {
	ofName, ofAddress := m.IDs()
	name, own := m.Domain+"/"+ofName, m.Domain+"/"+ofAddress
	r.Key = m.Domain + "/" + m.ID
	switch old := t.Get(name); {
	case r.Key != own && r.Ended:
		return []store.Record{r, {Key: own, Ended: true}}
	case r.Key != own:
		r.Value, r.Number = r.Value+"@"+m.Host, t.Get(own).Number+1 // it may have to replace that record
	case r.Key != name && old.IsOn(): // the others keep what counts for them
		list := []store.Record{r, {Key: name, Ended: true}}
		value, at := MemberValue(old)
		all := e.Router.AddressesOf(name)
		for _, u := range all {
			if other := u.Member(); other.Host != m.Host && at != "" && (other.Host == at || !hasAddress(all, at)) {
				list = append(list, store.Record{Key: balancer.AddressID(name, other.Host), Value: value})
			}
		}
		return list
	}
	return []store.Record{r}
}

func hasAddress(all []*balancer.Upstream, address string) bool {
	return slices.ContainsFunc(all, func(u *balancer.Upstream) bool { return u.Member().Host == address })
}

// followAddresses returns the Tidy of Drains or Weights. An order for a host name moves with its only address, as a container
// gets another one with its restart. If the name gets more, the order becomes one for its address alone.
func followAddresses(kind string) func(context.Context, *Env) {
	var seen map[string]string // only a change counts, or two load balancers that see different addresses would take turns for ever
	return func(_ context.Context, e *Env) {
		t, now := e.Table(kind), map[string]string{}
		for _, u := range e.Router.Table().Upstreams() {
			m := u.Member()
			if m.DNSName == "" {
				continue
			}
			ofName, _ := m.IDs()
			old := t.Get(m.Domain + "/" + ofName)
			if !old.IsOn() || old.Value == ByScaler {
				continue
			}
			value, at := MemberValue(old)
			next := old
			next.Step++
			if m.ID == ofName {
				if now[old.Key] = m.Host; at == "" || at != m.Host && seen[old.Key] != m.Host {
					next.Value = value + "@" + m.Host
					t.Follow(old.Key, old, next)
				}
			} else if at == m.Host {
				end := store.Record{Key: old.Key, Version: next.Version, Ended: true, By: old.By}
				next.Key, next.Value = balancer.AddressID(old.Key, at), value
				if own := t.Get(next.Key); own.Ended && own.Number >= old.Number { // that end was not for this order, which is still on
					next.Version = own.Version
					next.Step++
				}
				t.Take(store.Here, next, end)
			}
		}
		seen = now
	}
}
