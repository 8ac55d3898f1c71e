package orders

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// Topic is that of a Question in the store.
const Topic = "tenant"

// Question asks a load balancer what it does with a tenant. It has saved the records of the one who asks by then.
type Question struct {
	Tenant  string    `json:"tenant"`
	ID      tenant.ID `json:"id,omitempty"`
	Site    string    `json:"site,omitempty"`    // that has this ID
	Key     string    `json:"key,omitempty"`     // of its record there
	Refresh bool      `json:"refresh,omitempty"` // look the tenant up in the directory first
	Reload  bool      `json:"reload,omitempty"`  // with Refresh: also load a changed configuration
	Places  bool      `json:"places,omitempty"`  // fill in Answer.Places and Answer.Settled
	// Await makes it wait a moment until the paused tenant has no request in flight. With Cut, it ends those that can be ended.
	Await bool `json:"await,omitempty"`
	Cut   bool `json:"cut,omitempty"`
	// To asks what a cutover to this domain would move, in Service or in all.
	To      string `json:"to,omitempty"`
	Service string `json:"service,omitempty"`
}

// Answer is what one load balancer says.
type Answer struct {
	IsUnknown    bool   `json:"unknown,omitempty"`       // its site has no tenant with this name
	LacksService bool   `json:"lacks_service,omitempty"` // it is of the same site, and does not have Question.Service
	MayRename    bool   `json:"may_rename,omitempty"`    // it is of the same site, and a new process can lack Question.Service
	FilesAt      int64  `json:"files_at,omitempty"`      // see Book.FilesAt
	Name         string `json:"-"`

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
	From       map[string]string `json:"from,omitempty"`    // the domain that the tenant is in now, by service
	Behind     string            `json:"behind,omitempty"`  // which host would stay in the old domain; empty: none
	Opens      string            `json:"opens,omitempty"`   // which login or allow_from the new domain lacks; empty: none
	Several    string            `json:"several,omitempty"` // why one old domain does not say it all; empty: it does
	Lacking    string            `json:"lacking,omitempty"` // the cluster without a member
	HasMembers bool              `json:"has_members,omitempty"`
	Notes      []string          `json:"notes,omitempty"`
}

// round is the result of one question to all load balancers.
type round struct {
	store.Round
	answers []Answer // of Round.Answers
}

// ask gives all load balancers our records, takes theirs, and asks them about a tenant.
func (d *Desk) ask(ctx context.Context, o *Order, q Question) (r round) {
	q.Tenant, q.ID, q.Site = o.Tenant, o.TenantID, *cmp.Or(d.Book.Site.Load(), new(""))
	d.Book.each([]byte(o.Tenant), o.TenantID, func(key string, r Orders) {
		if _, is := (&reader{string(r)}).identity(); is.ID == o.TenantID && !d.Book.isForeign(key) {
			q.Key = cmp.Or(q.Key, key)
		}
	})
	body, _ := json.Marshal(q) // it has only plain values
	r.Round = d.Book.store.Ask(ctx, store.Question{Topic: Topic, Body: body, Without: o.Without, DryRun: o.DryRun})
	if d.Book.Of([]byte(o.Tenant), o.TenantID) != "" {
		r.Round = r.Unsaved()
	}
	all := r.Answers
	r.Answers = nil
	for _, from := range all {
		a := Answer{Name: from.Name}
		if err := json.Unmarshal(from.Body, &a); err != nil {
			from.Problem = "its answer is invalid"
			r.Silent = append(r.Silent, from)
			continue
		}
		r.Answers, r.answers = append(r.Answers, from), append(r.answers, a)
	}
	return r
}

// err returns an error if a load balancer has not answered.
func (r *round) err() error {
	if err := r.Err(); err != nil {
		return fmt.Errorf("%w; only if you are sure that it serves no clients, add --without %s", err, strings.Join(r.Lacking(), ","))
	}
	return nil
}

// checkService returns an error if an order for one service would not count at a load balancer.
func (r *round) checkService(service string) error {
	if i := slices.IndexFunc(r.answers, func(a Answer) bool { return a.LacksService }); i >= 0 {
		return fmt.Errorf("%s has no service %s; give all load balancers the same configuration first, or name no service", r.answers[i].Name, service)
	}
	if i := slices.IndexFunc(r.answers, func(a Answer) bool { return a.MayRename }); i >= 0 {
		return fmt.Errorf("%s is being upgraded with a changed configuration; try again in a moment", r.answers[i].Name)
	}
	return nil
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
	return r.answers[0].routes()
}

func (a *Answer) routes() string {
	sum := sha256.Sum256(fmt.Append(nil, a.Places)) // sorted by key
	return hex.EncodeToString(sum[:8])
}
