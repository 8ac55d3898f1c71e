package order

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file has what operators see of the orders for tenants: the responses and the commands.

// OrderList has the tenants that operators have paused, given a state, or moved by a cutover.
type OrderList struct {
	Head
	Count   int            `json:"count"`   // of all such tenants
	Tenants []TenantOrders `json:"tenants"` // the paused ones first
}

// TenantOrders has the orders that are in effect for one tenant.
type TenantOrders struct {
	Tenant   string            `json:"tenant"`
	Pause    *PauseView        `json:"pause,omitempty"`
	States   []StateView       `json:"states,omitempty"`
	Cutovers map[string]string `json:"cutovers,omitempty"` // the domain by service, until the configuration says the same
}

// PauseView is the pause of a tenant.
type PauseView struct {
	Since   time.Time `json:"since"`
	Service string    `json:"service,omitempty"` // missing: all
	Quiet   bool      `json:"quiet"`             // all load balancers have confirmed that no request is in flight
	Held    int       `json:"held"`              // requests that wait at this load balancer and its peers
	To      string    `json:"to,omitempty"`      // the domain of its cutover
	ID      string    `json:"id,omitempty"`      // of its cutover
}

// StateView is the state of a tenant.
type StateView struct {
	Service string `json:"service,omitempty"` // missing: all that are not listed
	State   string `json:"state"`             // active, read-only, maintenance or suspended
	SetBy   string `json:"set_by"`            // operator or directory
	Status  int    `json:"status,omitempty"`
	Message string `json:"message,omitempty"`
}

// OrderResult is what an order for a tenant has done.
type OrderResult struct {
	Head
	TenantOrders
	DryRun    bool              `json:"dry_run"`        // nothing has changed
	Balancers int               `json:"balancers"`      // that have confirmed it
	From      map[string]string `json:"from,omitempty"` // of a cutover: the old domain by service
}

// ViewOrders returns the orders of a record that are in effect. held is the number of its held requests.
func ViewOrders(r *orders.Record, held int) TenantOrders {
	v := TenantOrders{Tenant: r.Tenant, Cutovers: map[string]string{}}
	if p := r.Pause; p.IsOn() {
		v.Pause = &PauseView{Since: time.UnixMilli(p.Since).UTC(), Service: p.Service, Quiet: p.Phase == orders.Quiet, Held: held, To: p.To}
		if p.To != "" {
			v.Pause.ID = p.ID
		}
	}
	for _, service := range slices.Sorted(maps.Keys(r.States)) {
		if s := r.States[service]; s == r.StateIn(service) && (s.State != tenant.Active || r.StateIn("").State != tenant.Active) {
			v.States = append(v.States, StateView{service, s.State.String(), "operator", s.Status, s.Message})
		}
	}
	for service, p := range r.Places {
		if p.Domain != "" {
			v.Cutovers[service] = p.Domain
		}
	}
	return v
}

// Orders returns the states and the pause of the view, as far as StandingOf needs them.
func (v *TenantOrders) Orders() orders.Orders {
	r := &orders.Record{Tenant: v.Tenant, States: map[string]orders.State{}}
	for i, s := range v.States {
		state, _ := tenant.ParseState(s.State) // of a later release, it counts as active
		r.States[s.Service] = orders.State{State: state, Number: int64(i + 1)}
	}
	if v.Pause != nil {
		r.Pause = orders.Pause{Number: 1, ID: "pause", Phase: orders.Quiet}
	}
	return r.Encode()
}

// ViewCondition returns the state of a tenant in a service; nil: it is active.
func ViewCondition(service string, c balancer.Condition) *StateView {
	if c.State == tenant.Active {
		return nil
	}
	v := &StateView{service, c.State.String(), "directory", c.Status, c.Message}
	if c.ByOrder {
		v.SetBy = "operator"
	}
	return v
}

// BalancersText returns a number of load balancers in words.
func BalancersText(n int) string {
	if n == 1 {
		return "1 load balancer"
	}
	return fmt.Sprintf("%d load balancers", n)
}

// StatesText describes the states of a tenant.
func StatesText(states []StateView) string {
	var parts []string
	for _, s := range states {
		text := strings.Replace(s.State, "maintenance", "in maintenance", 1)
		if s.Service != "" {
			text += " in service " + s.Service
		}
		if len(parts) == 1 && states[0].Service == "" { // the others are exceptions
			text = "but " + text
		}
		parts = append(parts, text+s.quotedMessage())
	}
	return strings.Join(parts, ", ")
}

func (s StateView) quotedMessage() string {
	if s.Message == "" {
		return ""
	}
	return fmt.Sprintf(" (%q)", s.Message)
}

// CheckTenantName is the check of a command whose only argument is a tenant.
func CheckTenantName(args []string) error {
	if len(args) != 1 {
		return errors.New("expected the name of one tenant")
	}
	if !tenant.ValidName(strings.ToLower(args[0])) {
		return fmt.Errorf("invalid tenant name %q; expected letters, digits, dots, hyphens and underscores, beginning with a letter or digit", args[0])
	}
	return nil
}

func tenantCommands(state, pause, resume, refresh, keep, drop *Op) []Command {
	is := func(done string) func(Response) []string {
		return func(r Response) []string {
			v := r.(*OrderResult)
			if v.Balancers == 0 { // it is in effect, and the notes say why none has confirmed it
				return []string{v.Tenant + " " + done}
			}
			return []string{v.Tenant + " " + done + " on " + BalancersText(v.Balancers)}
		}
	}
	name := []string{"tenant"}
	return []Command{
		{Below: "tenants", Use: "state NAME STATE", Op: state, Args: []string{"tenant", "state"},
			Short: "Suspend a tenant, make it read-only, close it for maintenance, or make it active",
			Long: `Gives a tenant a state on all load balancers, at all sites, at once:

  active        all requests are served
  read-only     only safe methods such as GET, and no new WebSockets
  maintenance   all requests get 503
  suspended     all requests get 403

Browsers get a page with the message. A suspension also closes WebSockets and
streams. If the directory has a stricter state, that one counts.

Only "active" ends a suspension. Until then, read-only and maintenance are refused.

A load balancer that lacks the tenant, as with a new folder or while the directory
is down, gives the state to its name. Run "jetway tenants refresh" before a rename,
or the state stays with the name. After a rename in an outage, it can miss the
tenant until the next refresh.

A state counts only for requests in which the service finds the tenant. Lists
show the state for all services, even if each service has its own. The first line of
the output shows only the order; a note says if the directory is stricter.`,
			Example: "  jetway tenants state acme suspended --status 402 --message \"Please pay your invoice.\"\n  jetway tenants state acme active",
			Check: func(args []string) error {
				if len(args) != 2 || args[1] == "" {
					return errors.New("expected the name of a tenant, and active, read-only, maintenance or suspended")
				}
				if _, err := tenant.ParseState(args[1]); err != nil {
					return err
				}
				return CheckTenantName(args[:1])
			},
			Print: func(r Response) []string {
				if states := r.(*OrderResult).States; len(states) > 0 {
					return is("is " + StatesText(states))(r)
				}
				return is("is active")(r)
			}},
		{Below: "tenants", Use: "pause NAME", Op: pause, Args: name, Check: CheckTenantName, Print: is("is paused, with no request in flight"),
			Short: "Hold the requests of a tenant",
			Long: `Holds the new requests of a tenant, and lets the running ones end. It succeeds
only when every load balancer, at every site, has none in flight. If one is
silent, it fails. With --without, it replaces a pause or a resume that only the
absent ones know, also a pause in more services.

The pause lasts until "jetway tenants resume", also across restarts. Requests that
wait longer than tenants.pause.time get 503.

A client of the API that closes its sending side ends the wait, and gets 409.
An upgrade of this load balancer ends it too. The tenant stays paused, so repeat
the command.`,
			Example: "  jetway tenants pause acme && ./migrate acme; jetway tenants resume acme"},
		{Below: "tenants", Use: "resume NAME", Op: resume, Args: name, Check: CheckTenantName, Print: is("is resumed"),
			Short: "End the pause of a tenant",
			Long: `Ends a pause. All load balancers load changed files, look the tenant up again, and
route the held requests anew. It fails if one cannot, or if they would send them
to different domains. A pause of which this load balancer has not heard stays, also
if it is the earlier order, because somebody may be copying the data.

It also cancels a cutover whose command was killed. Then every load balancer must
answer, because one of them could have finished it. With --without, the cancel
wins even if that one has, so find out first where the data is.`,
			Example: "  jetway tenants resume acme"},
		{Below: "tenants", Use: "refresh NAME", Op: refresh, Args: name, Check: CheckTenantName, Print: is("is up to date"),
			Short: "Look a tenant up in the directory again",
			Long: `Makes all load balancers, at all sites, look a tenant up in the directory at once.
They load a changed tenants file. It fails if one of them could not. Its own hosts
and API keys are looked up at their next use; if that fails, a key gets 503, and
so does an issuer's ID. With acme, Jetway then checks the hosts.
Orders follow a rename about 5 seconds after Jetway has looked up both names. Until
then, they also count for the next tenant with the old one.

Replace a tenants file by renaming a whole one. If you move the old one away
and then write a new one, any order can load the first half of that.

With SQL or HTTP, a refresh takes longer the more tenants are cached. If a name has
gone to another tenant there, even the dry run of an order for it refreshes it.`,
			Example: "  jetway tenants refresh acme"},
		{Below: "tenants orders", Use: "keep NAME", Op: keep, Args: name, Check: CheckTenantName, Print: is("keeps its orders"),
			Short:   "Say that a tenant with another ID is still the same one",
			Long:    "Gives the orders of a former ID to the tenant that has the name now.",
			Example: "  jetway tenants orders keep acme"},
		{Below: "tenants orders", Use: "drop NAME", Op: drop, Args: name, Check: CheckTenantName, Print: is("is free of the orders of the former ID"),
			Short:   "Say that a tenant with another ID is a new one",
			Long:    "Lets the tenant that has a name now begin without the orders of the former ID.",
			Example: "  jetway tenants orders drop acme"},
	}
}
