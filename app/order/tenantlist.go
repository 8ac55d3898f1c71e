package order

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/app/hosts"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// This file says what a tenant is, with any directory. Commands, the API and the dashboard all show this.

// Disabled is the state of a tenant that the directory does not call active.
const Disabled = "disabled"

// Standing is the state that the requests of a tenant meet. If that differs between services, it is the strictest.
type Standing struct {
	Current string `json:"current_state,omitempty"` // active, read-only, maintenance, suspended or disabled
	From    string `json:"state_from,omitempty"`    // operator or directory; missing: it is active
	Service string `json:"state_service,omitempty"` // missing: in all
	Paused  bool   `json:"paused,omitempty"`

	ofDirectory tenant.State
}

// StandingOf returns the state of a tenant that has these facts and orders.
func StandingOf(f *tenant.Facts, o orders.Orders) Standing {
	s, strictest := Standing{Current: f.State.String(), Paused: o.IsPaused(), ofDirectory: f.State}, f.State
	if f.State != tenant.Active {
		s.From = "directory"
	}
	if o != "" {
		r := o.Decode()
		for _, v := range ViewOrders(r, 0).States { // that of all services comes first
			if state := r.StateIn(v.Service).State; state > strictest || state == strictest && state != tenant.Active && v.Service == "" {
				s.Current, s.From, s.Service, strictest = v.State, "operator", v.Service, state
			}
		}
	}
	if f.Inactive {
		s.Current, s.From, s.Service = Disabled, "directory", ""
	}
	return s
}

// Text returns the state for people.
func (s *Standing) Text() string {
	text := s.Current
	if s.Service != "" {
		text += " in service " + s.Service
	}
	if s.Paused {
		text += ", paused"
	}
	return text
}

// IsOrdinary reports whether it is active or disabled, and no more is to be said.
func (s *Standing) IsOrdinary() bool { return s.From == "" || s.Current == Disabled }

// Obstacles says what keeps a tenant from being active, and which command ends that.
func (s *Standing) Obstacles(name string) (lines []string) {
	name = word(name)
	switch {
	case s.Current == Disabled:
		lines = append(lines, `the directory has disabled the tenant; enable it there, as "jetway tenants set `+name+` --active" does`)
	case s.From == "operator":
		lines = append(lines, fmt.Sprintf(`the tenant is still %s by an order; "jetway tenants state %s active" ends that`, strings.Replace(s.Current, "maintenance", "in maintenance", 1), name))
	}
	if s.ofDirectory != tenant.Active {
		lines = append(lines, fmt.Sprintf(`the directory says %s, which is stricter and so counts; change it there, as "jetway tenants set %s --state active" does`, s.ofDirectory, name))
	}
	if s.Paused {
		lines = append(lines, `the tenant is paused; "jetway tenants resume `+name+`" ends that`)
	}
	return lines
}

// TenantDetails is a tenant without its name, ID and plan.
type TenantDetails struct {
	Standing
	TextID   string           `json:"text_id,omitempty"` // its ID in the directory, if that is no number; id then follows from it
	Active   *bool            `json:"active,omitempty"`  // missing: the directory does not have the tenant
	Domain   string           `json:"domain,omitempty"`  // that the directory names
	Settings *tenant.Settings `json:"settings,omitempty"`
	// Only a tenant in the store has the rest.
	Hosts     []Host            `json:"hosts,omitempty"`
	IssuerIDs []string          `json:"issuer_ids,omitempty"`
	Created   *time.Time        `json:"created,omitempty"`
	ETag      string            `json:"etag,omitempty"` // for If-Match
	Conflicts []stored.Conflict `json:"conflicts,omitempty"`
}

// TenantRow is a tenant in a list.
type TenantRow struct {
	Name string `json:"name"`
	ID   int64  `json:"id,omitempty"`
	Plan string `json:"plan,omitempty"`
	TenantDetails
}

// isLike reports whether a change has left a tenant as it was.
func (r TenantRow) isLike(other TenantRow) bool {
	r.ETag = other.ETag
	return reflect.DeepEqual(r, other)
}

// TenantResult is a stored tenant after a change.
type TenantResult struct {
	Head
	TenantRow
	HostStates  []hosts.Status `json:"host_states,omitempty"`
	IsUnchanged bool           `json:"unchanged,omitempty"` // it was so already
}

// result returns a tenant as it is now; after a dry run, as it would be.
func (c *Call) result(t *stored.Tenant) *TenantResult {
	if now := c.Stored.WithID(t.ID); now.Exists() && !c.dryRun {
		t = now
	}
	v := &TenantResult{TenantRow: c.rowOfStored(t)}
	if c.SetHeader("ETag", v.ETag); !c.dryRun && len(v.Hosts) > 0 {
		v.HostStates = c.Hosts.StatusesOf(t.Name)
	}
	for _, conflict := range v.Conflicts {
		c.Note(ConflictText(conflict))
	}
	return v
}

// noTenant is the refusal for a name that the store lacks.
func (e *Env) noTenant(name string) error {
	if e.Stored.Missing() != tenant.Unknown {
		return &Refusal{http.StatusServiceUnavailable, stored.ErrNotJoined}
	}
	return &Refusal{http.StatusNotFound, fmt.Errorf("there is no tenant %s", text.Quote(name))}
}

// versionOf changes with all that a Patch can change.
func (e *Env) versionOf(t *stored.Tenant) string {
	sum := sha256.Sum256(fmt.Append([]byte(t.Version()), t.ID, e.Book.Get(t.Name, t.ID).States))
	return hex.EncodeToString(sum[:10])
}

func hostsOf(t *stored.Tenant) (list []Host) {
	for _, h := range t.Hosts() {
		list = append(list, Host{h.Host, h.Target + h.Path})
	}
	return list
}

func (e *Env) rowOfStored(t *stored.Tenant) TenantRow {
	entry := t.Entry()
	r := RowOfEntry(&entry, e.Book.Of([]byte(t.Name), t.ID))
	r.Hosts, r.IssuerIDs, r.Created, r.ETag, r.Conflicts = hostsOf(t), t.IssuerIDs(), new(t.Created()), `"`+e.versionOf(t)+`"`, e.Stored.ConflictsOf(t)
	return r
}

// RowOfEntry returns a tenant with these orders, without its hosts.
func RowOfEntry(entry *tenant.Entry, o orders.Orders) TenantRow {
	r := TenantRow{Name: entry.Name, ID: entry.Key().Public(), Plan: entry.Plan, TenantDetails: TenantDetails{TextID: entry.TextID, Active: new(!entry.Inactive), Domain: entry.Domain,
		Standing: StandingOf(&tenant.Facts{Inactive: entry.Inactive, State: entry.State}, o)}}
	if settings, err := tenant.ParseSettings(entry.Settings); err == nil && entry.Settings != "" {
		r.Settings = &settings
	}
	return r
}

// RowOf returns a tenant of the directory in use.
func (e *Env) RowOf(f *tenant.Found) TenantRow {
	if f.Identity() == 0 {
		r := TenantRow{Name: string(f.Name())}
		if o := e.Book.Of(f.Name(), 0); o.InEffect() {
			r.Standing = StandingOf(&tenant.Facts{}, o)
		}
		return r
	}
	if t := e.Stored.WithID(f.ID); e.usesStore() && t.Exists() {
		return e.rowOfStored(t)
	}
	entry := e.Router.Table().Tenants().EntryOf(f)
	return RowOfEntry(&entry, e.Book.Of(f.Name(), f.ID))
}

// TenantQuery chooses a page of tenants.
type TenantQuery struct {
	Limit     int     `query:"limit" default:"100" min:"1" max:"10000" doc:"largest number of tenants in the list"`
	After     string  `query:"after" doc:"the field next of the page before"`
	Search    string  `query:"search" doc:"only names that contain this"`
	ID        int64   `query:"id" doc:"only the tenant with this ID"`
	Plan      *string `query:"plan" doc:"only tenants with this plan; empty: without one"`
	State     string  `query:"state" doc:"only tenants with this current_state, or paused"`
	Domain    string  `query:"domain" doc:"only tenants that this domain serves"`
	Conflicts bool    `query:"conflicts" doc:"only stored tenants that have lost something to another one"`
}

// TenantPage has tenants that the directory knows without a query, sorted by name.
type TenantPage struct {
	Tenants  []TenantRow `json:"tenants,omitzero"`
	Matching *int        `json:"matching,omitempty"` // on all pages
	Next     string      `json:"next,omitempty"`     // "after" for the next page; missing: this is the last one
}

// TenantListing is the response of TenantList.
type TenantListing struct {
	Head
	TenantPage
}

// TenantList is the part of the route for all tenants that lists them.
func TenantList() *Op {
	return Get("", "", func(c *Call, q *TenantQuery) (*TenantListing, error) {
		page, err := c.ListTenants(q)
		if err != nil {
			err = &Refusal{http.StatusBadRequest, err}
		}
		return &TenantListing{TenantPage: page}, err
	})
}

// ListTenants returns a page. It looks at all tenants once, and keeps only a few pages of them.
func (e *Env) ListTenants(q *TenantQuery) (TenantPage, error) {
	matches, err := e.filterFor(q)
	if err != nil {
		return TenantPage{}, err
	}
	tenants, page := e.Router.Table().Tenants(), TenantPage{Tenants: []TenantRow{}, Matching: new(int)}
	var names []string
	last := "" // of a full page
	keepFirst := func() {
		if slices.Sort(names); len(names) > q.Limit {
			names, last = names[:q.Limit], names[q.Limit-1]
		}
	}
	tenants.EachFound(func(f *tenant.Found) {
		if !matches(f) {
			return
		}
		if *page.Matching++; string(f.Name()) <= q.After || last != "" && string(f.Name()) > last {
			return
		}
		if names = append(names, string(f.Name())); len(names) > 2*q.Limit {
			keepFirst()
		}
	})
	keepFirst()
	for _, name := range names {
		if f := tenants.Peek(name); f.Identity() != 0 {
			page.Tenants = append(page.Tenants, e.RowOf(&f))
		}
	}
	page.Next = last
	return page, nil
}

func (e *Env) filterFor(q *TenantQuery) (func(*tenant.Found) bool, error) {
	table, search, conflicts := e.Router.Table(), []byte(strings.ToLower(q.Search)), map[tenant.ID]bool{}
	if state, err := tenant.ParseState(q.State); err == nil && q.State != "" {
		q.State = state.String()
	} else if err != nil && q.State != Disabled && q.State != "paused" {
		return nil, &FieldError{"state", errors.New(`parameter "state" is ` + text.Quote(q.State) + "; expected active, read-only, maintenance, suspended, disabled or paused")}
	}
	plan, err := e.planNamed(*cmp.Or(q.Plan, new(string)))
	if err = inField("plan", err); err == nil && q.Domain != "" {
		err = inField("domain", e.checkDomains([]string{q.Domain}))
	}
	if q.Conflicts {
		for _, c := range e.Stored.Conflicts() {
			conflicts[c.ID] = true
		}
	}
	return func(f *tenant.Found) bool {
		if q.ID != 0 && f.ID != tenant.ID(q.ID) || !bytes.Contains(f.Name(), search) || q.Conflicts && !conflicts[f.ID] {
			return false
		}
		if q.Plan != nil {
			if p := table.Tenants().Plan(f); p == nil && plan != "" || p != nil && p.Name != plan {
				return false
			}
		}
		if q.State != "" {
			if s := StandingOf(&f.Facts, table.OrdersOf(f)); s.Current != q.State && (q.State != "paused" || !s.Paused) {
				return false
			}
		}
		return q.Domain == "" || table.Serves(q.Domain, f)
	}, err
}
