package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// OrderFuncs are what the API needs for the orders for tenants.
type OrderFuncs struct {
	Desk *orders.Desk
	Held func(context.Context) map[string]int // requests of this load balancer and its peers, by tenant
	// Busy returns why this process takes no orders now; empty: it does.
	Busy func() string
}

// OrderList has the tenants that operators have paused, given a state, or moved by a cutover.
type OrderList struct {
	SchemaVersion int            `json:"schema_version"`
	Count         int            `json:"count"`   // of all such tenants
	Tenants       []TenantOrders `json:"tenants"` // the paused ones first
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
	SchemaVersion int `json:"schema_version"`
	TenantOrders
	DryRun    bool              `json:"dry_run"`        // nothing has changed
	Balancers int               `json:"balancers"`      // that have confirmed it
	From      map[string]string `json:"from,omitempty"` // of a cutover: the old domain by service
	Notes     []string          `json:"notes,omitempty"`
}

// PauseTimeout is how long a pause waits for requests in flight, after the time in which streams can go on.
const PauseTimeout = 20 * time.Second

// orderRoutes lists the endpoints for the orders for tenants.
func (s *Server) orderRoutes() []route {
	service := parameter{"service", "only in this service; missing: in all"}
	without := parameter{"without", "names or addresses of load balancers that are down and serve no clients, with commas between them"}
	id := parameter{"id", "8 to 64 letters, digits and hyphens that you choose anew for each cutover"}
	pause := []parameter{service, without, {"drain", "how long reads, streams and WebSockets can go on; default tenants.pause.drain"}, {"timeout", "when to give up, at most 15m; default 20s after drain"}}
	post := func(path, summary string, do func(*http.Request, orders.Order) (orders.Result, error), query ...parameter) route {
		return route{method: "POST", path: "/api/v1/tenants/{tenant}/" + path, summary: summary, handle: s.order(path, do), response: OrderResult{}, query: query}
	}
	desk := s.deps.Orders.Desk
	return []route{
		{method: "GET", path: "/api/v1/orders", summary: "tenants that operators have paused, given a state, or moved by a cutover", handle: s.orders, response: OrderList{},
			query: []parameter{{"top", "largest number of tenants to return; missing: all"}}},
		post("refresh", "make all load balancers look a tenant up in the directory again", func(r *http.Request, o orders.Order) (orders.Result, error) { return desk.Refresh(r.Context(), o) }, without),
		post("state", "give a tenant a state", s.setState, parameter{"state", "active, read-only, maintenance or suspended"}, service,
			parameter{"status", "for its clients, 400 to 599"}, parameter{"message", "one line of text for its clients"}),
		post("pause", "hold the requests of a tenant; 200 only when no load balancer has one in flight", s.pause, pause...),
		post("resume", "end a pause, or cancel a cutover whose owner is gone", func(r *http.Request, o orders.Order) (orders.Result, error) { return desk.Resume(r.Context(), o) },
			without, parameter{"force", "1: also if the load balancers would send the tenant to different domains"}),
		post("cutover", "begin a cutover: like pause; then copy the data, and call either finish or abort", s.pause,
			append(pause, parameter{"to", "the new domain"}, id, parameter{"force", "1: also if the new domain does not list all hosts of the old one"}, parameter{dryRunParameter, "1: only check that it could begin"})...),
		post("cutover/finish", "move the tenant and resume it; without a response, repeat it and never abort",
			func(r *http.Request, o orders.Order) (orders.Result, error) { return desk.Finish(r.Context(), o) }, id, without),
		post("cutover/abort", "resume the tenant in its old domain", func(r *http.Request, o orders.Order) (orders.Result, error) { return desk.Abort(r.Context(), o) }, id, without),
	}
}

// wrongOrder is a mistake in an order, as opposed to an obstacle.
type wrongOrder struct{ error }

func (s *Server) order(verb string, do func(*http.Request, orders.Order) (orders.Result, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if why := s.deps.Orders.Busy(); why != "" {
			respondError(w, http.StatusServiceUnavailable, why+"; try again in a moment")
			return
		}
		o, err := s.parseOrder(r, verb)
		if err != nil {
			respondError(w, http.StatusUnprocessableEntity, err.Error())
			return
		}
		// It can wait long for others, and must not keep the end of a cutover waiting.
		s.releaseRequestSlot(r)
		defer func() { s.quotaOf(r).requestSlots <- struct{}{} }()
		http.NewResponseController(w).SetWriteDeadline(time.Time{})
		result, err := do(r, o)
		if err != nil {
			status := http.StatusConflict
			if _, is := errors.AsType[wrongOrder](err); is {
				status = http.StatusUnprocessableEntity
			} else if _, is := errors.AsType[*orders.NotSavedError](err); is {
				status = http.StatusServiceUnavailable
			}
			respondError(w, status, err.Error())
			return
		}
		v := OrderResult{SchemaVersion, ViewOrders(s.deps.Orders.Desk.Book.Get(o.Tenant), result.Held), o.DryRun, result.Balancers, result.From, result.Notes}
		if !o.DryRun {
			s.log.Info().EmbedObject(RequesterOf(r.Context())).Str("tenant", o.Tenant).Str("order", verb).Str("service", o.Service).Str("to", o.To).
				Str("state", r.URL.Query().Get("state")).Int("balancers", v.Balancers).Strs("notes", v.Notes).Msg("operator gave an order for a tenant")
		}
		respondJSON(w, http.StatusOK, v)
	}
}

func (s *Server) parseOrder(r *http.Request, verb string) (orders.Order, error) {
	q, t := r.URL.Query(), s.deps.Router.Table()
	o := orders.Order{Tenant: strings.ToLower(r.PathValue("tenant")), Service: q.Get("service"), To: q.Get("to"), ID: q.Get("id"), DryRun: isDryRun(r), HasSites: t.HasOtherSites(), Force: q.Get("force") == "1",
		Without: strings.FieldsFunc(q.Get("without"), func(c rune) bool { return c == ',' || c == ' ' })}
	record := s.deps.Orders.Desk.Book.Get(o.Tenant)
	_, hadService := record.States[o.Service]
	switch {
	case !tenant.ValidName(o.Tenant):
		return o, fmt.Errorf("%s is not a tenant name; expected letters, digits, dots, hyphens and underscores", quote(o.Tenant))
	case o.Service != "" && !hadService && !slices.ContainsFunc(t.Clusters(), func(c *balancer.Cluster) bool { return c.Config.Service == o.Service }):
		return o, fmt.Errorf("there is no service %s", quote(o.Service))
	case verb == "cutover" && o.To == "":
		return o, errors.New(`parameter "to" is missing; expected the new domain`)
	case strings.HasPrefix(verb, "cutover") && !o.DryRun && !regexp.MustCompile(`^[A-Za-z0-9-]{8,64}$`).MatchString(o.ID):
		return o, fmt.Errorf(`parameter "id" is %s; expected 8 to 64 letters, digits and hyphens`, quote(o.ID))
	case verb == "refresh" || record.InEffect():
		return o, nil
	case !t.Tenants().NamesMatter():
		return o, errors.New("there are no tenants; expected tenants.directory in the configuration")
	}
	v, err := s.deps.Tenant(r.Context(), o.Tenant)
	isListed := slices.ContainsFunc(v.Routes, func(r TenantRoute) bool { return r.PlacedBy == balancer.ByName })
	if err == nil && v.State == tenant.Unknown.String() && t.Tenants().HasDirectory() && !isListed {
		err = fmt.Errorf("tenant %s is not in the directory", quote(o.Tenant))
	}
	return o, err
}

func (s *Server) setState(r *http.Request, o orders.Order) (orders.Result, error) {
	q := r.URL.Query()
	state := orders.State{Message: strings.TrimSpace(q.Get("message"))}
	err := cmp.Or(state.State.UnmarshalText([]byte(cmp.Or(q.Get("state"), " "))), checkMessage(state.Message))
	if text := q.Get("status"); text != "" {
		if state.Status, _ = strconv.Atoi(text); state.Status < 400 || state.Status > 599 {
			err = fmt.Errorf(`parameter "status" is %s; expected 400 to 599`, quote(text))
		}
	}
	if err != nil {
		return orders.Result{}, wrongOrder{err}
	}
	result, err := s.deps.Orders.Desk.SetState(r.Context(), o, state)
	if f := s.deps.Router.Table().Tenants().Peek(o.Tenant); f.State > state.State {
		result.Notes = append(result.Notes, "the directory says "+f.State.String()+", which is stricter and so counts")
	}
	return result, err
}

func (s *Server) pause(r *http.Request, o orders.Order) (orders.Result, error) {
	duration := func(name string, usual time.Duration) (time.Duration, error) {
		text := r.URL.Query().Get(name)
		d, err := time.ParseDuration(cmp.Or(text, usual.String()))
		if text != "" && (err != nil || d < 0 || d > LongRequestTimeout) {
			return 0, wrongOrder{fmt.Errorf("parameter %q is %s; expected a duration such as 30s, at most 15m", name, quote(text))}
		}
		return d, nil
	}
	var err error
	if o.Drain, err = duration("drain", s.deps.Router.Table().Tenants().Pause().Drain); err != nil {
		return orders.Result{}, err
	}
	timeout, err := duration("timeout", o.Drain+PauseTimeout)
	if err != nil {
		return orders.Result{}, err
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), timeout, fmt.Errorf("the load balancers have not confirmed this within %v", timeout))
	defer cancel()
	return s.deps.Orders.Desk.Pause(ctx, o)
}

func (s *Server) orders(w http.ResponseWriter, r *http.Request) {
	records := s.deps.Router.Table().Orders().InEffect()
	top, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("top"), strconv.Itoa(len(records))))
	if err != nil || top < 0 {
		respondError(w, http.StatusBadRequest, `parameter "top" is `+quote(r.URL.Query().Get("top"))+"; expected a number")
		return
	}
	paused := slices.DeleteFunc(slices.Clone(records), func(r *orders.Record) bool { return !r.Pause.IsOn() })
	var held map[string]int
	if len(paused) > 0 {
		held = s.deps.Orders.Held(r.Context())
	}
	v := OrderList{SchemaVersion: SchemaVersion, Count: len(records), Tenants: []TenantOrders{}}
	records = append(paused, slices.DeleteFunc(records, func(r *orders.Record) bool { return r.Pause.IsOn() })...)
	for _, record := range records[:min(top, len(records))] {
		v.Tenants = append(v.Tenants, ViewOrders(record, held[record.Tenant]))
	}
	respondJSON(w, http.StatusOK, v)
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
