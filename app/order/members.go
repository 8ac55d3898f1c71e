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
	Drains  = "drain"  // the value is empty, or ByScaler
	Weights = "weight" // the value is a number
)

// ByScaler is who gives the drains of autoscaling.
const ByScaler = "autoscaling"

// MembersResponse is the response to a change of members.
type MembersResponse struct {
	Head
	DryRun  bool                  `json:"dry_run"` // nothing was changed
	Members []balancer.MemberView `json:"members"` // with their new state
}

// NewMembersResponse returns the current state of members.
func NewMembersResponse(hit []*balancer.Upstream, dry bool) *MembersResponse {
	v := &MembersResponse{DryRun: dry, Members: []balancer.MemberView{}}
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

func (in *ofMember) id() string { return strings.TrimPrefix(in.Domain+"/"+in.Member, "/") }

// memberOps returns an Op for both forms of the path.
func memberOps[In any](verb, summary string, do func(*Call, *In) (*MembersResponse, error)) []*Op {
	return []*Op{Post("/members/{member}/"+verb, summary, do), Post("/members/{domain}/{member}/"+verb, summary, do)}
}

// changeMember gives an order for a member. r lacks the key.
func changeMember(c *Call, in *ofMember, kind, verb string, r store.Record) (*MembersResponse, error) {
	id := in.id()
	var hit []*balancer.Upstream
	err := c.Order(kind, func() (list []store.Record, err error) {
		t, find := c.Table(kind), c.Router.FindMember
		if r.Ended {
			find = c.Router.FindForEnd
		}
		if hit, err = find(id); err != nil {
			if r.Key = keyOfAbsent(t, id); r.Ended && r.Key != "" && errors.Is(err, balancer.ErrUnknownMember) {
				return []store.Record{r}, nil
			}
			return nil, err
		}
		m := hit[0].Member()
		ofName, _ := m.IDs()
		if m.ID == ofName || id == m.ID || id == m.Domain+"/"+m.ID {
			return c.recordsFor(m, t, r), nil
		}
		list = []store.Record{{Key: m.Domain + "/" + ofName, Ended: true}} // the end is for all of its addresses
		for _, u := range hit {
			list = append(list, store.Record{Key: m.Domain + "/" + u.Member().ID, Ended: true})
		}
		return list, nil
	})
	if err != nil {
		return nil, memberRefusal(err)
	}
	if len(hit) == 0 {
		c.Note(id + " is not there now; the order for it has ended")
	}
	return c.changedMembers(id, verb, hit), nil
}

// changedMembers writes the change of members to the audit log, and returns their new state.
func (c *Call) changedMembers(id, verb string, hit []*balancer.Upstream) *MembersResponse {
	v := NewMembersResponse(hit, c.dryRun)
	for _, m := range v.Members {
		c.Audit().Str("code", "member_changed").Str("domain", m.Domain).Str("member", m.ID).Str("change", verb).
			Str("state", m.State).Msg("member changed by operator")
	}
	if len(hit) == 0 {
		c.Audit().Str("code", "member_changed").Str("member", id).Str("change", verb).Msg("member changed by operator")
	}
	return v
}

// keyOfAbsent returns that of the order for a member that has gone; empty: there is none, or the ID has one in several domains.
func keyOfAbsent(t *store.Table, id string) string {
	if t.Get(id).IsOn() {
		return id
	}
	found := slices.DeleteFunc(inEffect(t), func(r store.Record) bool {
		_, member, _ := strings.Cut(r.Key, "/")
		return member != id || strings.HasPrefix(r.Key, balancer.ZoneID("")) || strings.HasPrefix(r.Key, balancer.SiteDomain)
	})
	if len(found) != 1 {
		return ""
	}
	return found[0].Key
}

// logPeerChange says that an order for a member has come from a peer.
func (e *Env) logPeerChange(key string, hit []*balancer.Upstream, from store.Origin) {
	if from == store.Elsewhere && len(hit) > 0 && e.State() != Starting {
		weight := WeightOf(e.Table(Weights).Get(key))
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
				if _, at := MemberValue(r); old.IsOn() != r.IsOn() || old.Value != r.Value {
					hit, _ := e.Router.SetDrainedAt(r.Key, at, r.IsOn()) // with a domain, it cannot fail
					if old.IsOn() != r.IsOn() {
						e.logPeerChange(r.Key, hit, from)
					}
				}
			}}
		},
		Tidy: followAddresses(Drains),
		Ops: slices.Concat(
			memberOps("drain", "give a member no new sessions; it still serves its existing ones", drain("drain")),
			memberOps("undrain", "send requests to a drained member again", drain("undrain")),
			[]*Op{Post("/zones/{zone}/drain", "drain all members in a zone, also those that join later", drainZone(true)),
				Post("/zones/{zone}/undrain", "use the members in a drained zone again", drainZone(false))}),
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, r := range inEffect(e.Table(Drains)) {
				item := itemOf("drain", r.Key, "drained", "jetway undrain "+word(r.Key), r)
				if zone, is := strings.CutPrefix(r.Key, balancer.ZoneID("")); is {
					item.Subject, item.End = "zone "+zone, "jetway undrain --zone "+word(zone)
				} else if site, is := strings.CutPrefix(r.Key, balancer.SiteDomain); is && strings.Contains(site, "/") {
					site = site[strings.LastIndexByte(site, '/')+1:]
					item.Subject, item.End = "site "+site, "jetway site undrain "+word(site)
				} else if r.Value == ByScaler {
					item.Since, item.By = time.Time{}, ByScaler
				}
				add(item)
			}
			return 0
		},
		Warnings: func(e *Env) (list []problem.Problem) {
			for _, r := range inEffect(e.Table(Drains)) {
				if zone, is := strings.CutPrefix(r.Key, balancer.ZoneID("")); is {
					list = append(list, problem.ZoneDrained.Sayf("zone %s is drained; \"jetway undrain --zone %s\" ends this", zone, word(zone)))
				}
			}
			return append(list, lostDrains(e)...)
		},
	}
}

// lostDrains names the first members that serve again, because the domain of their drain seems to have another name now.
func lostDrains(e *Env) (list []problem.Problem) {
	drains, clusters := e.Table(Drains), e.Router.Table().Clusters()
	for _, r := range inEffect(drains) {
		domain, id, _ := strings.Cut(r.Key, "/")
		isOfMember := !strings.HasPrefix(r.Key, balancer.ZoneID("")) && !strings.HasPrefix(r.Key, balancer.SiteDomain)
		if !isOfMember || r.Value == ByScaler || slices.ContainsFunc(clusters, func(c *balancer.Cluster) bool { return c.Config.Key.Domain == domain }) {
			continue
		}
		hit, err := e.Router.FindMember(id)
		if err != nil {
			continue
		}
		if now := hit[0].Member().Domain; !drains.Get(now+"/"+id).IsOn() && len(list) < 10 {
			list = append(list, problem.MissingDomain.Sayf(`the drain of member %s does not count in domain %s, because it is for %s, which does not exist here; if that was renamed, run "jetway drain %s"; "jetway undrain %s" ends this`,
				id, now, domain, word(now+"/"+id), word(r.Key)))
		}
	}
	return list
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
		follow(Drains, key, store.Record{Value: ByScaler})
	case gone != nil:
		for _, kind := range []string{Weights, Drains} {
			follow(kind, key, store.Record{Ended: true})
			for _, r := range e.Table(kind).Select(func(r store.Record) bool { return r.IsOn() && balancer.IsAddressOf(r.Key, key) }) {
				follow(kind, r.Key, store.Record{Ended: true})
			}
		}
	case e.Table(Drains).Get(key).Value == ByScaler:
		follow(Drains, key, store.Record{Ended: true})
	}
	return nil
}

func weights() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Weights, Reach: store.OneSite, Changed: func(old, r store.Record, from store.Origin) {
				if _, at := MemberValue(r); old.Value != r.Value { // an end has none
					hit, _ := e.Router.SetWeightAt(r.Key, at, min(max(WeightOf(r), 0), balancer.MaxWeight))
					if WeightOf(old) != WeightOf(r) {
						e.logPeerChange(r.Key, hit, from)
					}
				}
			}}
		},
		Tidy: followAddresses(Weights),
		Ops: memberOps("weight", "set the weight of a member, or restore the announced one", func(c *Call, in *struct {
			Weight string `query:"weight" doc:"1 to 1000, in JSON as a text; 0: the announced weight"`
			ofMember
		}) (*MembersResponse, error) {
			weight, err := strconv.Atoi(in.Weight)
			if err != nil || weight < 0 || weight > balancer.MaxWeight {
				return nil, &FieldError{"weight", fmt.Errorf(`parameter "weight" is %s; expected 1 to %d, or 0 for the announced weight`, text.Quote(in.Weight), balancer.MaxWeight)}
			}
			return changeMember(c, &in.ofMember, Weights, "weight", WeightRecord(weight))
		}),
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, r := range inEffect(e.Table(Weights)) {
				add(itemOf("weight", r.Key, "weight "+strconv.Itoa(WeightOf(r)), "jetway weight "+word(r.Key)+" 0", r))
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
