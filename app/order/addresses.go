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
// balancer.AddressID. An imported one gets it as soon as the name has only one. An order for an address ends like that
// if it was given for the name.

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
	case r.Key != name && !old.IsOn() && wasForName(t.Get(own)): // a peer that is cut off can give it back to the name
		return []store.Record{r, {Key: name, Ended: true}}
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

// wasForName reports whether the record of an address is an order that was given for its host name.
func wasForName(r store.Record) bool {
	_, at := MemberValue(r)
	return r.IsOn() && at != ""
}

// isEndedLater reports whether an operator has ended an order under its other key, at a peer that did not know this one.
func isEndedLater(other, r store.Record) bool {
	return other.Ended && other.Step == 0 && other.Number > r.Number
}

// follow gives an order another value; empty: it ends.
func follow(t *store.Table, r store.Record, value string) {
	t.Follow(r.Key, r, store.Record{Version: store.Version{Step: r.Step + 1}, Value: value, Ended: value == ""})
}

// moveOrder gives an order another key.
func moveOrder(t *store.Table, r store.Record, key string) {
	r.Step++
	end := store.Record{Key: r.Key, Version: r.Version, Ended: true, By: r.By}
	if there := t.Get(key); there.Ended && there.Number >= r.Number { // that end was not for this order, which is still on
		r.Version = there.Version
		r.Step++
	}
	r.Key = key
	t.Take(store.Here, r, end)
}

func hasAddress(all []*balancer.Upstream, address string) bool {
	return slices.ContainsFunc(all, func(u *balancer.Upstream) bool { return u.Member().Host == address })
}

// followAddresses returns the Tidy of Drains or Weights. An order for a host name moves with its only address, as a container
// gets another one with its restart. If the name gets more, the order is one for its address alone,
// until that is the only one again.
func followAddresses(kind string) func(context.Context, *Env) {
	var seen map[string]string // only a change counts, or two load balancers that see different addresses would take turns for ever
	return func(_ context.Context, e *Env) {
		t, now := e.Table(kind), map[string]string{}
		for _, u := range e.Router.Table().Upstreams() {
			m := u.Member()
			if m.DNSName == "" {
				continue
			}
			ofName, ofAddress := m.IDs()
			name, own := m.Domain+"/"+ofName, m.Domain+"/"+ofAddress
			old, ofOwn := t.Get(name), t.Get(own)
			switch value, at := MemberValue(old); {
			case wasForName(ofOwn) && isEndedLater(old, ofOwn):
				follow(t, ofOwn, "")
			case old.IsOn() && old.Step == 0 && at == m.Host && isEndedLater(ofOwn, old): // after a step, it was given for another address
				follow(t, old, "")
			case !old.IsOn() && m.ID == ofName && wasForName(ofOwn):
				if now[name] = m.Host; seen[name] != m.Host {
					moveOrder(t, ofOwn, name)
				}
			case !old.IsOn() || old.Value == ByScaler:
			case m.ID == ofName:
				if now[name] = m.Host; at == "" || at != m.Host && seen[name] != m.Host {
					follow(t, old, value+"@"+m.Host)
				}
			case at == m.Host:
				moveOrder(t, old, own)
			}
		}
		seen = now
	}
}
