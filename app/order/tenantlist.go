package order

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"reflect"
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
	s := Standing{Current: f.State.String(), Paused: o.IsPaused(), ofDirectory: f.State}
	if f.State != tenant.Active {
		s.From = "directory"
	}
	if state, service := o.Strictest(); state > f.State || state == f.State && state != tenant.Active && service == "" {
		s.Current, s.From, s.Service = state.String(), "operator", service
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
		lines = append(lines, `the directory has disabled the tenant; enable it there, as "jetway tenants set `+name+` --active" does in a file or the store`)
	case s.From == "operator":
		lines = append(lines, fmt.Sprintf(`the tenant is still %s by an order; "jetway tenants state %s active" ends that`, strings.Replace(s.Current, "maintenance", "in maintenance", 1), name))
	}
	if s.ofDirectory != tenant.Active {
		lines = append(lines, fmt.Sprintf(`the directory says %s, which is stricter and so counts; change it there, as "jetway tenants set %s --state active" does in a file or the store`, s.ofDirectory, name))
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
	// A list has the rest on request.
	PlanInEffect string   `json:"plan_in_effect,omitempty"` // the one that lists it, or else plan
	ServedBy     []string `json:"served_by,omitempty"`      // domains
	Trouble      *Trouble `json:"trouble,omitempty"`        // missing: it does not suffer
}

// Trouble says why a tenant suffers. It is about the last 30 seconds; a state or a quota counts for 5 minutes after a request.
type Trouble struct {
	Tenant     string  `json:"tenant"`
	Reason     string  `json:"reason"`                  // a reason code, member_error or slow
	CannotWork bool    `json:"cannot_work"`             // otherwise only some of its requests suffer
	Unserved   float64 `json:"unserved"`                // the share of its requests that Jetway has refused, or that have failed
	Idle       int     `json:"idle_seconds"`            // since its last request, within 3 s
	Took       float64 `json:"took_seconds,omitempty"`  // what its requests take, if it is slow
	Usual      float64 `json:"usual_seconds,omitempty"` // and what they took before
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
	return &Refusal{http.StatusNotFound, e.maybeElsewhere(fmt.Errorf("there is no tenant %s", text.Quote(name)))}
}

// maybeElsewhere completes the error for a missing tenant, if it can have signed up where this load balancer does not hear of it.
func (e *Env) maybeElsewhere(missing error) error {
	if !e.usesStore() || !e.isAnybodyCutOff() {
		return missing
	}
	return fmt.Errorf("%w; a load balancer that is away can have it", missing)
}

// versionOf changes with all that a Patch can change.
func (e *Env) versionOf(t *stored.Tenant) string {
	sum := sha256.Sum256(fmt.Append([]byte(t.Version()), t.ID, e.Book.Get(t.Name, t.ID).States))
	return hex.EncodeToString(sum[:10])
}

// statesOf returns all states that a tenant has by order. Its row has only the strictest, without status and message.
func (e *Env) statesOf(t *stored.Tenant) []StateView {
	return ViewOrders(e.Book.Get(t.Name, t.ID), 0).States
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
