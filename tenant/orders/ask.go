package orders

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Question gives a load balancer the record of a tenant, and asks what it does with the tenant.
type Question struct {
	Record  *Record  `json:"record"`
	Without []string `json:"without,omitempty"` // load balancers that an operator says are down
	Refresh bool     `json:"refresh,omitempty"` // look the tenant up in the directory first
	Reload  bool     `json:"reload,omitempty"`  // with Refresh: also load a changed configuration
	Places  bool     `json:"places,omitempty"`  // fill in Answer.Places and Answer.Settled
	// Await makes it wait a moment until the paused tenant has no request in flight. With Cut, it ends those that can be ended.
	Await bool `json:"await,omitempty"`
	Cut   bool `json:"cut,omitempty"`
	// To asks what a cutover to this domain would move, in Service or in all.
	To      string `json:"to,omitempty"`
	Service string `json:"service,omitempty"`
}

// Answer is what one load balancer says.
type Answer struct {
	Name    string              `json:"name"` // or its address, if it was not reached
	Node    string              `json:"node,omitempty"`
	Problem string              `json:"problem,omitempty"` // why the rest cannot be relied on
	Record  *Record             `json:"record,omitempty"`  // as it has saved it
	Knows   map[string]Balancer `json:"knows,omitempty"`   // they must answer, too

	Load
	Places       map[string]string `json:"places,omitempty"`  // the domain of the tenant, by host pattern
	Settled      []string          `json:"settled,omitempty"` // services in which the place of a cutover is not needed any more
	Plan         Plan              `json:"plan,omitzero"`
	RefreshError string            `json:"refresh_error,omitempty"`
}

// Load is what a load balancer has of a paused tenant.
type Load struct {
	InFlight  int `json:"in_flight,omitempty"`
	Abandoned int `json:"abandoned,omitempty"` // requests that have ended without their member, which may still work on them
	Held      int `json:"held,omitempty"`
}

// Add adds another load.
func (l *Load) Add(more Load) {
	l.InFlight, l.Abandoned, l.Held = l.InFlight+more.InFlight, l.Abandoned+more.Abandoned, l.Held+more.Held
}

// IsQuiet reports whether no member works for the tenant.
func (l Load) IsQuiet() bool { return l.InFlight+l.Abandoned == 0 }

// Plan is what a cutover would do at one load balancer.
type Plan struct {
	Error      string            `json:"error,omitempty"`
	From       map[string]string `json:"from,omitempty"`   // the domain that the tenant is in now, by service
	Behind     string            `json:"behind,omitempty"` // which host would stay in the old domain; empty: none
	HasMembers bool              `json:"has_members,omitempty"`
	Notes      []string          `json:"notes,omitempty"`
}

// Confirm takes the record of a question, and begins the answer.
func (b *Book) Confirm(q *Question) (a Answer) {
	b.forget(q.Without)
	b.Merge(q.Record)
	for { // what is confirmed must be saved, and must not be older than an order that was saved before
		a.Record = b.Get(q.Record.Tenant)
		if err := b.Save(); err != nil && a.Record.ChangedAt != 0 {
			a.Problem = "it cannot save the order: " + err.Error()
		}
		if now := b.Get(q.Record.Tenant); now == a.Record || now.ChangedAt == 0 {
			a.Knows = b.Balancers()
			return a
		}
	}
}

// round is the result of one question to all load balancers.
type round struct {
	answers []Answer // one of each load balancer without a problem
	silent  []Answer // the others
	skipped []string // those of them that the operator has named
}

// askTimeout limits a round.
const askTimeout = 3 * time.Second

// ask gives the current record of a tenant to all load balancers, and takes what is new in theirs.
func (d *Desk) ask(ctx context.Context, name string, q Question) (r round) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	q.Record = d.Book.Get(name)
	all := d.AskAll(ctx, &q)
	for _, a := range all {
		d.Book.Merge(a.Record)
		for node, known := range a.Knows {
			all = append(all, Answer{Name: known.Name, Node: node, Problem: "it is not connected"})
		}
	}
	// A load balancer can be reached on several ways. One that works is enough.
	slices.SortStableFunc(all, func(a, b Answer) int { return cmp.Compare(min(len(a.Problem), 1), min(len(b.Problem), 1)) })
	seen := map[string]bool{}
	for _, a := range all {
		key := cmp.Or(a.Node, a.Name)
		switch {
		case seen[key]:
		case a.Problem == "":
			r.answers = append(r.answers, a)
		case slices.Contains(q.Without, a.Name) || slices.Contains(q.Without, a.Node):
			r.skipped = append(r.skipped, a.Name)
		default:
			r.silent = append(r.silent, a)
		}
		seen[key] = true
	}
	return r
}

// silence describes the load balancers that have not answered.
func (r *round) silence() string {
	var parts []string
	for _, a := range r.silent {
		parts = append(parts, fmt.Sprintf("%s (%s)", a.Name, a.Problem))
	}
	return strings.Join(parts, ", ")
}

// err returns an error if a load balancer has not answered.
func (r *round) err() error {
	if len(r.silent) == 0 {
		return nil
	}
	var names []string
	for _, a := range r.silent {
		names = append(names, a.Name)
	}
	slices.Sort(names)
	return fmt.Errorf("not every load balancer confirms this: %s; only if you are sure that it serves no clients, add --without %s", r.silence(), strings.Join(slices.Compact(names), ","))
}

func (r *round) load() (sum Load) {
	for _, a := range r.answers {
		sum.Add(a.Load)
	}
	return sum
}

// routes returns a hash of the places of the tenant at the first load balancer.
func (r *round) routes() string {
	if len(r.answers) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, r.answers[0].Places)) // sorted by key
	return hex.EncodeToString(sum[:8])
}
