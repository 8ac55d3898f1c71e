package order

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/internal/text"
)

// The kinds for members. Their key is DOMAIN/ID, or that of balancer.ZoneID. They are two, so that a drain at one side of
// a partition does not undo a weight at the other.
const (
	Drains  = "drain"  // the value is empty, or byScaler
	Weights = "weight" // the value is a number
)

const byScaler = "autoscaling"

// MembersResponse is the response to a change of members.
type MembersResponse struct {
	Head
	DryRun  bool                  `json:"dry_run"` // nothing was changed
	Members []balancer.MemberView `json:"members"` // with their new state
}

// NewMembersResponse returns the current state of members.
func NewMembersResponse(hit []*balancer.Upstream, dry bool) *MembersResponse {
	v := &MembersResponse{Head: Head{SchemaVersion: SchemaVersion}, DryRun: dry, Members: []balancer.MemberView{}}
	now := time.Now().UnixNano()
	for _, u := range hit {
		v.Members = append(v.Members, u.Status(now).View())
	}
	return v
}

// ofMember names a member, in the form ID, DOMAIN%2FID or DOMAIN/ID.
type ofMember struct {
	Domain string `path:"domain"`
	Member string `path:"member"`
	DryRun
}

// memberOps returns an Op for both forms of the path.
func memberOps[In any](verb, summary string, do func(*Call, *In) (*MembersResponse, error)) []*Op {
	return []*Op{Post("/members/{member}/"+verb, summary, do), Post("/members/{domain}/{member}/"+verb, summary, do)}
}

// changeMember gives an order for a member. r lacks the key.
func changeMember(c *Call, in *ofMember, kind, verb string, r store.Record) (*MembersResponse, error) {
	id := strings.TrimPrefix(in.Domain+"/"+in.Member, "/")
	var hit []*balancer.Upstream
	err := c.Order(kind, func() (list []store.Record, err error) {
		if hit, err = c.Router.FindMember(id); err == nil {
			list = recordsFor(hit[0].Member(), c.Table(kind), r)
		} else if r.Key = id; r.Ended && c.Table(kind).Get(id).IsOn() { // of a member that has gone
			list, err = []store.Record{r}, nil
		}
		if err != nil {
			return nil, err
		}
		for _, old := range GivenWith(c.Table(kind), list[0].Key) {
			if !slices.ContainsFunc(list, func(r store.Record) bool { return r.Key == old.Key }) {
				list = append(list, store.Record{Key: old.Key, Ended: true})
			}
		}
		return list, nil
	})
	if errors.Is(err, balancer.ErrUnknownMember) {
		return nil, &Refusal{http.StatusNotFound, problem.UnknownMember.Mark(err)}
	} else if err != nil {
		return nil, conflict(err)
	}
	v := NewMembersResponse(hit, c.dryRun)
	for _, m := range v.Members {
		c.Audit().Str("code", "member_changed").Str("domain", m.Domain).Str("member", m.ID).Str("change", verb).Str("state", m.State).Msg("member changed by operator")
	}
	if len(hit) == 0 {
		c.Audit().Str("code", "member_changed").Str("member", id).Str("change", verb).Msg("member changed by operator")
		c.Note(id + " is not there now; the order for it has ended")
	}
	return v, nil
}

// recordsFor returns the records of an order. The ID of a member changes when its host name gets a second address or loses
// it. So an order for the name is also one for its address, and one for an address replaces that for the name.
func recordsFor(m *balancer.Member, t *store.Table, r store.Record) []store.Record {
	ofName, ofAddress := m.IDs()
	r.Key = m.Domain + "/" + m.ID
	switch name := m.Domain + "/" + ofName; {
	case m.ID != ofAddress:
		second := r
		second.Key, second.Number = m.Domain+"/"+ofAddress, t.Get(name).Number+1 // see GivenWith
		return []store.Record{r, second}
	case m.ID != ofName && t.Get(name).IsOn():
		return []store.Record{r, {Key: name, Ended: true}}
	}
	return []store.Record{r}
}

// ofAddresses returns the orders for the addresses that a member's host name has or has had.
func ofAddresses(t *store.Table, key string) []store.Record {
	return t.Select(func(r store.Record) bool { return r.IsOn() && balancer.IsAddressOf(r.Key, key) })
}

// GivenWith returns those of ofAddresses that recordsFor has added to the order for the name. Earlier ones are orders of their own,
// and a later one would have ended it.
func GivenWith(t *store.Table, key string) []store.Record {
	own := t.Get(key)
	if !own.IsOn() {
		return nil
	}
	return slices.DeleteFunc(ofAddresses(t, key), func(r store.Record) bool { return r.Number < own.Number || r.Value != own.Value })
}

// memberOrders is inEffect, but has one record for an order that recordsFor has given for a name and its only address.
func (e *Env) memberOrders(kind string) []store.Record {
	t := e.Table(kind)
	return slices.DeleteFunc(inEffect(t), func(r store.Record) bool {
		name := r.Key[:max(strings.LastIndexByte(r.Key, '@'), 0)]
		if own := t.Get(name); !own.IsOn() || own.Value != r.Value || !balancer.IsAddressOf(r.Key, name) {
			return false
		}
		_, gone := e.Router.FindMember(r.Key)
		return gone != nil
	})
}

// logPeerChange says that an order for a member has come from a peer.
func (e *Env) logPeerChange(key string, hit []*balancer.Upstream, from store.Origin) {
	if from == store.Elsewhere && len(hit) > 0 && e.State() != Starting {
		weight, _ := strconv.Atoi(e.Table(Weights).Get(key).Value)
		e.Log.Info().Str("member", key).Bool("drained", e.Table(Drains).Get(key).IsOn()).Int("weight", weight).Msg("operator changed the member on a peer; applied here too")
	}
}

func drains() Kind {
	drain := func(verb string) func(*Call, *ofMember) (*MembersResponse, error) {
		return func(c *Call, in *ofMember) (*MembersResponse, error) {
			return changeMember(c, in, Drains, verb, store.Record{Ended: verb != "drain"})
		}
	}
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Drains, Reach: store.OneSite, Changed: func(old, r store.Record, from store.Origin) {
				if old.IsOn() != r.IsOn() {
					hit, _ := e.Router.SetDrained(r.Key, r.IsOn()) // with a domain, it cannot fail
					e.logPeerChange(r.Key, hit, from)
				}
			}}
		},
		Ops: slices.Concat(
			memberOps("drain", "give a member no new sessions; it still serves its existing ones", drain("drain")),
			memberOps("undrain", "send requests to a drained member again", drain("undrain")),
			[]*Op{Post("/zones/{zone}/drain", "drain all members in a zone, also those that join later", drainZone(true)),
				Post("/zones/{zone}/undrain", "use the members in a drained zone again", drainZone(false))}),
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, r := range e.memberOrders(Drains) {
				item := itemOf("drain", r.Key, "drained", "jetway undrain "+word(r.Key), r)
				if zone, is := strings.CutPrefix(r.Key, balancer.ZoneID("")); is {
					item.Subject, item.End = "zone "+zone, "jetway undrain --zone "+word(zone)
				} else if site, is := strings.CutPrefix(r.Key, balancer.SiteDomain); is && strings.Contains(site, "/") {
					site = site[strings.LastIndexByte(site, '/')+1:]
					item.Subject, item.End = "site "+site, "jetway site undrain "+word(site)
				} else if r.Value == byScaler {
					item.Since, item.By = time.Time{}, byScaler
				}
				add(item)
			}
			return 0
		},
		Warnings: func(e *Env) (list []problem.Problem) {
			for _, r := range inEffect(e.Table(Drains)) {
				if zone, is := strings.CutPrefix(r.Key, balancer.ZoneID("")); is {
					list = append(list, problem.ZoneDrained.Sayf("zone %s is drained; \"jetway undrain --zone %[1]s\" ends this", zone))
				}
			}
			return list
		},
	}
}

type ofZone struct {
	Zone string `path:"zone"`
	DryRun
}

func drainZone(drain bool) func(*Call, *ofZone) (*MembersResponse, error) {
	return func(c *Call, in *ofZone) (*MembersResponse, error) {
		var hit []*balancer.Upstream
		err := c.Order(Drains, func() (_ []store.Record, err error) {
			hit, err = c.Router.MembersIn(in.Zone)
			return []store.Record{{Key: balancer.ZoneID(in.Zone), Ended: !drain}}, err
		})
		if err != nil {
			return nil, &Refusal{http.StatusNotFound, err}
		}
		c.Audit().Str("code", "zone_changed").Str("zone", in.Zone).Bool("drained", drain).Int("members", len(hit)).Msg("zone changed by operator")
		return NewMembersResponse(hit, c.dryRun), nil
	}
}

// DrainForScaler begins or ends the drain of a member that autoscaling wants to stop. It leaves the drain of an operator alone
// for as long as the member is there.
func (e *Env) DrainForScaler(domain, id string, drain bool) error {
	key := domain + "/" + id
	follow := func(kind, key string, next store.Record) {
		old := e.Table(kind).Get(key)
		if next.Step = old.Step + 1; old.IsOn() == next.Ended {
			e.Table(kind).Follow(key, old, next) // if it has changed, an operator has decided
		}
	}
	_, gone := e.Router.FindMember(key)
	switch {
	case drain && gone != nil:
		return gone
	case drain:
		follow(Drains, key, store.Record{Value: byScaler})
	case gone != nil:
		for _, kind := range []string{Weights, Drains} {
			follow(kind, key, store.Record{Ended: true})
			for _, r := range ofAddresses(e.Table(kind), key) {
				follow(kind, r.Key, store.Record{Ended: true})
			}
		}
	case e.Table(Drains).Get(key).Value == byScaler:
		follow(Drains, key, store.Record{Ended: true})
	}
	return nil
}

func weights() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Weights, Reach: store.OneSite, Changed: func(old, r store.Record, from store.Origin) {
				if weight, _ := strconv.Atoi(r.Value); old.Value != r.Value { // an end has none
					hit, _ := e.Router.SetWeight(r.Key, min(max(weight, 0), balancer.MaxWeight))
					e.logPeerChange(r.Key, hit, from)
				}
			}}
		},
		Ops: memberOps("weight", "set the weight of a member, or restore the announced one", func(c *Call, in *struct {
			Weight string `query:"weight" doc:"1 to 1000; 0: the announced weight"`
			ofMember
		}) (*MembersResponse, error) {
			weight, err := strconv.Atoi(in.Weight)
			if err != nil || weight < 0 || weight > balancer.MaxWeight {
				return nil, fmt.Errorf(`parameter "weight" is %s; expected 1 to %d, or 0 for the announced weight`, text.Quote(in.Weight), balancer.MaxWeight)
			}
			return changeMember(c, &in.ofMember, Weights, "weight", WeightRecord(weight))
		}),
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, r := range e.memberOrders(Weights) {
				add(itemOf("weight", r.Key, "weight "+r.Value, "jetway weight "+word(r.Key)+" 0", r))
			}
			return 0
		},
	}
}

// WeightRecord returns a record of Weights, without its key.
func WeightRecord(weight int) store.Record {
	if weight == 0 {
		return store.Record{Ended: true}
	}
	return store.Record{Value: strconv.Itoa(weight)}
}
