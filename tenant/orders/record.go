// Package orders has what operators have ordered for single tenants: a state, a pause, and the place after a cutover.
//
// The Book of a load balancer has a Record for each such tenant, in its store. Records merge in any order to the same
// result. A Desk gives the orders, and asks all load balancers where an order needs this. identity.go says to which
// tenant a record belongs. The package knows no network, no file and no request.
//
// # Why two domains never serve a tenant at once
//
//   - A load balancer saves a record before it confirms it. So one that has confirmed a pause holds the requests
//     until it gets a later phase, also after a restart.
//   - The command of a cutover runs only when all have confirmed the pause with no request in flight.
//   - The new place and the end of the pause are one change. So each one either holds the requests or has the new place.
//   - Only the owner of a cutover ends it at one load balancer alone, and it decides once. Anybody else must first
//     get the phase Cancelled to all. If one of them has already moved the tenant, that wins; if none has, none will.
//   - If the folder of one that had confirmed the pause is lost or restored, nobody knows this. Then only an operator can decide.
package orders

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/tenant"
)

// Record has the orders for one tenant. It is immutable. Its numbers grow with each order, and are about the time in
// Unix milliseconds, but nothing depends on exact clocks. Its JSON leaves some fields out.
type Record struct {
	Tenant    string           `json:"tenant"`
	ChangedAt int64            `json:"changed_at"`
	Pause     Pause            `json:"pause,omitzero"`
	Places    map[string]Place `json:"places,omitempty"` // by service
	States    map[string]State `json:"states,omitempty"` // by service; "": all

	Identity  `json:"-"`
	Witnesses Witnesses `json:"-"`
}

// Witnesses are the load balancers that were asked before a cutover.
type Witnesses struct {
	Pause   int64  // its number
	Folders string // NODE=FOLDER, with spaces between them; see folderOf
}

// Phase is how far a pause has got. It only grows.
type Phase int

const (
	Holding   Phase = iota + 1 // requests of clients are held; those that another site has admitted are still served
	Sealed                     // all requests are held
	Quiet                      // no load balancer has one in flight
	Cancelled                  // the cutover can no longer finish
	Moved                      // over, by a cutover
	Resumed                    // over
)

// Pause is the last pause of a tenant.
type Pause struct {
	Number  int64  `json:"number"`
	ID      string `json:"id"`
	Phase   Phase  `json:"phase"`
	Since   int64  `json:"since"`             // in Unix milliseconds
	Service string `json:"service,omitempty"` // empty: all
	Routes  string `json:"routes,omitempty"`  // hash of Answer.Places when it began
	// For a cutover: its domain, and its services with commas between them.
	To        string `json:"to,omitempty"`
	Moves     string `json:"moves,omitempty"`
	WasPaused bool   `json:"was_paused,omitempty"` // so the tenant stays paused if the cutover fails
	WasIn     string `json:"-"`                    // the Service of that earlier pause
	By        string `json:"-"`
}

// IsOn reports whether the pause holds requests.
func (p Pause) IsOn() bool { return p.Phase >= Holding && p.Phase < Moved }

// Covers reports whether the pause is on for a service.
func (p Pause) Covers(service string) bool {
	return p.IsOn() && (p.Service == "" || p.Service == service)
}

func (p Pause) services() []string {
	return strings.FieldsFunc(p.Moves, func(c rune) bool { return c == ',' })
}

// Place is where a cutover has put a tenant.
type Place struct {
	Number  int64  `json:"number"`
	Domain  string `json:"domain,omitempty"`  // empty: the configuration decides again
	Cutover int64  `json:"cutover,omitempty"` // its number; moves from before it are void
	ID      string `json:"id,omitempty"`      // of the cutover
	By      string `json:"-"`
	// Was is the Domain before the configuration decided again. It goes on deciding at a load balancer whose files are
	// from before FilesAt, because that one was away, unless they have the hash Files.
	Was     string `json:"-"`
	FilesAt int64  `json:"-"`
	Files   string `json:"-"`
}

// LastCutover returns the number of the cutover, also if the configuration decides again; 0: there was none.
func (p Place) LastCutover() int64 {
	if p.Cutover == 0 && p.Was != "" { // an imported record lacks it
		return p.Number
	}
	return p.Cutover
}

// State is the state that an operator has given a tenant.
type State struct {
	Number  int64        `json:"number"`
	State   tenant.State `json:"state"`
	Status  int          `json:"status,omitempty"`  // 0: that of the configuration
	Message string       `json:"message,omitempty"` // empty: that of the configuration
	By      string       `json:"-"`
}

// StateIn returns the last state that was ordered for a service. r can be nil.
func (r *Record) StateIn(service string) State {
	if r == nil || len(r.States) == 0 {
		return State{}
	}
	if all, own := r.States[""], r.States[service]; all.Number > own.Number {
		return all
	}
	return r.States[service]
}

// CheckState returns an error if another state than Active would end a suspension. An empty service means all.
func (r *Record) CheckState(service string, next tenant.State) error {
	reached := []string{service}
	if service == "" {
		reached = slices.Sorted(maps.Keys(r.States))
	}
	for _, in := range reached {
		switch {
		case next.MayReplace(r.StateIn(in).State):
		case r.StateIn("").State == tenant.Suspended:
			return fmt.Errorf(`tenant %s is suspended, and only "jetway tenants state %[1]s active" ends that`,
				r.Tenant)
		default:
			return fmt.Errorf(`tenant %s is suspended in service %s, and only `+
				`"jetway tenants state %[1]s active --service %[2]s" ends that`, r.Tenant, in)
		}
	}
	return nil
}

// InEffect reports whether the record changes anything for requests.
func (r *Record) InEffect() bool {
	return r.Encode().InEffect()
}

// Last returns the greatest number in the record. r can be nil.
func (r *Record) Last() (n int64) {
	if r == nil {
		return 0
	}
	for _, p := range r.Places {
		n = max(n, p.Number)
	}
	for _, s := range r.States {
		n = max(n, s.Number)
	}
	return max(n, r.Pause.Number)
}

// What follows from an order has its number plus one of these, so that all who conclude the same write the same.
const (
	numberMoved     = iota + 1 // the place after a cutover
	numberEnded                // that place, when the configuration says the same
	numberCancelled            // the place that stays although somebody may have finished the cutover
	numberStep      = 2 * numberCancelled
)

// Merged returns the later one of each order in both records.
func (r *Record) Merged(other *Record) *Record {
	m := &Record{ChangedAt: max(r.ChangedAt, other.ChangedAt), Pause: r.Pause, Witnesses: r.Witnesses}
	if a, b := r.Pause, other.Pause; a != b && cmp.Or(cmp.Compare(b.Number, a.Number), cmp.Compare(b.ID, a.ID), cmp.Compare(b.Phase, a.Phase), compareText(b, a)) > 0 {
		m.Pause = b
	}
	if a, b := r.Witnesses, other.Witnesses; cmp.Or(cmp.Compare(b.Pause, a.Pause), cmp.Compare(b.Folders, a.Folders)) > 0 {
		m.Witnesses = b
	}
	m.Places = later(r.Places, other.Places, func(p Place) int64 { return p.Number })
	m.States = later(r.States, other.States, func(s State) int64 { return s.Number })
	m.mergeIdentities(r, other)
	return m
}

// sameOrders reports whether two records have the same pause, places and states.
func (r *Record) sameOrders(other *Record) bool {
	return r.Pause == other.Pause && maps.Equal(r.Places, other.Places) && maps.Equal(r.States, other.States)
}

func later[T Place | State](own, other map[string]T, number func(T) int64) map[string]T {
	all := make(map[string]T, len(own))
	maps.Copy(all, own)
	for key, b := range other {
		if a := all[key]; a != b && cmp.Or(cmp.Compare(number(b), number(a)), compareText(b, a)) > 0 {
			all[key] = b
		}
	}
	return all
}

// compareText decides between two orders that have the same number by chance. It does so by their JSON, and then
// by what that leaves out.
func compareText[T Pause | Place | State](a, b T) int {
	x, _ := json.Marshal(a) // both have only plain values
	y, _ := json.Marshal(b)
	return cmp.Or(bytes.Compare(x, y), strings.Compare(fmt.Sprint(a), fmt.Sprint(b)))
}
