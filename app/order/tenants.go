package order

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// This file has the states, pauses and cutovers of tenants. Package orders keeps their records.

// PauseTimeout is how long a pause waits for requests in flight, after the time in which streams can go on.
const PauseTimeout = 20 * time.Second

type ofTenant struct {
	Tenant string `path:"tenant" names:"tenant"`
}

type without struct {
	Without []string `query:"without" doc:"do not wait for the load balancer with this 'name' or address, because it is down"`
}

type inService struct {
	Service string `query:"service" doc:"only in this 'service'"`
}

type pauseInput struct {
	ofTenant
	inService
	without
	Drain   *time.Duration `query:"drain" max:"15m" doc:"how long reads, streams and WebSockets can go on (default: tenants.pause.drain)"`
	Timeout *time.Duration `query:"timeout" max:"15m" doc:"fail if requests are still in flight after this time (default: 20s after the drain)"`
}

type cutoverID struct {
	ID string `query:"id" doc:"8 to 64 letters, digits and hyphens that you choose anew for each cutover"`
}

type deskOrder func(*orders.Desk, context.Context, orders.Order) (orders.Result, error)

func tenants() Kind {
	const path = "/tenants/{tenant}/"
	refresh := Post(path+"refresh", "make all load balancers look a tenant up in the directory again", func(c *Call, in *struct {
		ofTenant
		without
	}) (*OrderResult, error) {
		return giveOrder(c, "refresh", orders.Order{Tenant: in.Tenant, Without: in.Without}, (*orders.Desk).Refresh)
	}).ForTenants()
	state := Post(path+"state", "give a tenant a state", setState).ForTenants()
	pause := Post(path+"pause", "hold the requests of a tenant; 200 only when no load balancer has one in flight", func(c *Call, in *pauseInput) (*OrderResult, error) {
		return in.give(c, "pause", orders.Order{})
	})
	resume := Post(path+"resume", "end a pause, or cancel a cutover whose owner is gone", func(c *Call, in *struct {
		ofTenant
		without
		Force bool `query:"force" doc:"also if the load balancers would send the tenant to different domains, or a lost one may have finished its cutover"`
	}) (*OrderResult, error) {
		return giveOrder(c, "resume", orders.Order{Tenant: in.Tenant, Without: in.Without, Force: in.Force}, func(d *orders.Desk, ctx context.Context, o orders.Order) (orders.Result, error) {
			result, err := d.Resume(ctx, o)
			f := c.Router.Table().Tenants().Peek(o.Tenant)
			now := StandingOf(&f.Facts, d.Book.Of(f.Name(), o.TenantID))
			result.Notes = append(result.Notes, now.Obstacles(o.Tenant)...)
			return result, err
		})
	})
	resume.keepsLoadedTenant = true
	endCutover := func(verb, summary string, do deskOrder) *Op {
		op := Post(path+verb, summary, func(c *Call, in *struct {
			ofTenant
			cutoverID
			without
		}) (*OrderResult, error) {
			t, o := c.Router.Table(), orders.Order{Tenant: strings.ToLower(in.Tenant), ID: in.ID, Without: in.Without}
			if r := t.Orders().TakenAlong(o.Tenant); r.Pause.ID == in.ID && r.Pause.To != "" { // renamed meanwhile
				o.Tenant = c.nameOfToday(r.Tenant, r.ID)
			}
			o.TenantID = t.Orders().OwnerOfCutover(o.Tenant, in.ID, t.Tenants().WhoHas(o.Tenant).ID)
			return giveOrder(c, verb, o, do)
		})
		op.keepsCachedTenant = true
		return op
	}
	clarify := func(verb, summary string) *Op {
		return Post(path+"orders/"+verb, summary, func(c *Call, in *ofTenant) (*OrderResult, error) {
			return giveOrder(c, verb, orders.Order{Tenant: in.Tenant}, func(d *orders.Desk, ctx context.Context, o orders.Order) (orders.Result, error) {
				return d.Clarify(ctx, o, verb == "keep")
			})
		})
	}
	keep, drop := clarify("keep", "let a tenant keep the orders of its former ID"), clarify("drop", "let a tenant begin without the orders of the ID that its name had")
	return Kind{
		Ops: []*Op{Get("/orders", "tenants that operators have paused, given a state, or moved by a cutover", listTenantOrders), refresh, state, pause, resume,
			Post(path+"cutover", "begin a cutover: like pause; then copy the data, and call either finish or abort", func(c *Call, in *struct {
				pauseInput
				To string `query:"to" doc:"the new domain"`
				cutoverID
				Force bool `query:"force" doc:"also if the new domain lacks hosts, a login or allow_from of the old one"`
				DryRun
			}) (*OrderResult, error) {
				if in.To == "" {
					return nil, &FieldError{"to", errors.New(`parameter "to" is missing; expected the new domain`)}
				}
				return in.give(c, "cutover", orders.Order{To: in.To, ID: in.ID, Force: in.Force})
			}),
			endCutover("cutover/finish", "move the tenant and resume it; without a response, repeat it and never abort", (*orders.Desk).Finish),
			endCutover("cutover/abort", "resume the tenant in its old domain", (*orders.Desk).Abort), keep, drop},
		Commands: tenantCommands(state, pause, resume, refresh, keep, drop),
		InEffect: tenantsInEffect,
		OfTenant: func(e *Env, name string, add func(Item)) {
			t := e.Router.Table()
			f := t.Tenants().Peek(name)
			e.addItemsOf(t, t.Orders().Get(name, f.Identity()), add)
		},
		Warnings: func(e *Env) (list []problem.Problem) {
			t := e.Router.Table()
			for _, r := range t.Orders().Paused() {
				if time.Since(time.UnixMilli(r.Pause.Since)) > t.Tenants().Pause().Time && len(list) < 10 {
					list = append(list, problem.TenantPaused.Sayf("tenant %s is paused for so long that its requests fail; \"jetway tenants resume %[1]s\" ends this", r.Tenant).OfTenant(r.Tenant))
				}
			}
			list = slices.Concat(list, lostCutovers(t), lostStates(e))
			doubts := t.Orders().Doubts()
			if list = append(list, problem.TenantConflict.Each(doubts[:min(len(doubts), 10)])...); len(doubts) > 10 {
				list = append(list, problem.TenantConflict.Sayf("%d more tenants with orders have got another ID", len(doubts)-10))
			}
			return list
		},
		Tidy: settleCutovers,
	}
}

// giveOrder checks an order for a tenant, and gives it to the Desk.
func giveOrder(c *Call, verb string, o orders.Order, do deskOrder) (*OrderResult, error) {
	if c.State() == Upgrading {
		return nil, Busy("Jetway is being upgraded;")
	}
	t := c.Router.Table()
	o.Tenant, o.By, o.DryRun, o.HasSites = strings.ToLower(o.Tenant), c.By, c.dryRun, t.HasOtherSites()
	var f tenant.Found
	if t.Tenants().ResolveName(&f, o.Tenant, time.Now().UnixNano()) != nil {
		return nil, fmt.Errorf("%s is not a tenant name; expected letters, digits, dots, hyphens and underscores", text.Quote(o.Tenant))
	}
	o.TenantID = cmp.Or(o.TenantID, f.Identity())
	o.CheckName = func() error {
		if c.usesStore() && f.Identity() > 0 && c.Stored.Named(o.Tenant).ID != f.Identity() {
			return fmt.Errorf("the tenant that had the name %s has lost it meanwhile; repeat the order if it is for the one that has it now", o.Tenant)
		}
		return nil
	}
	if err := checkOrder(c, verb, &o, &f); err != nil {
		return nil, err
	}
	result, err := do(c.Desk(), c, o)
	if err != nil {
		return nil, conflict(err)
	}
	c.round = result.Round
	c.Note(result.Notes...)
	v := &OrderResult{TenantOrders: ViewOrders(t.Orders().Get(o.Tenant, o.TenantID), result.Held), DryRun: o.DryRun, Balancers: len(result.Round.Answers), From: result.From}
	c.Audit().Str("tenant", o.Tenant).Str("order", verb).Str("service", o.Service).Str("to", o.To).Str("state", c.Param(Param{Name: "state"})).
		Int("balancers", v.Balancers).Strs("notes", slices.Concat(result.Notes, c.round.Notes())).Str("code", "tenant_order").Msg("operator gave an order for a tenant")
	return v, nil
}

func checkOrder(c *Call, verb string, o *orders.Order, f *tenant.Found) error {
	t := c.Router.Table()
	record := t.Orders().Get(o.Tenant, o.TenantID)
	_, hadService := record.States[o.Service]
	switch {
	case o.Service != "" && !hadService && c.checkService(o.Service) != nil:
		return &FieldError{"service", c.checkService(o.Service)}
	case strings.HasPrefix(verb, "cutover") && !o.DryRun && !regexp.MustCompile(`^[A-Za-z0-9-]{8,64}$`).MatchString(o.ID):
		return &FieldError{"id", fmt.Errorf(`parameter "id" is %s; expected 8 to 64 letters, digits and hyphens`, text.Quote(o.ID))}
	case verb == "refresh" || record.InEffect():
		return nil
	case !t.Tenants().NamesMatter():
		return ErrNoDirectory
	case f.Outcome == tenant.Unknown && t.Tenants().HasDirectory() && !slices.ContainsFunc(t.RoutesOf(f), func(r balancer.TenantRoute) bool { return r.By == balancer.ByName }):
		err := fmt.Errorf("tenant %s is not in the directory", text.Quote(o.Tenant))
		if c.Directory != nil && c.Directory.IsCached() {
			err = fmt.Errorf("%w; if it is new, run jetway tenants refresh first", err)
		}
		return c.maybeElsewhere(err)
	}
	return nil
}

func setState(c *Call, in *struct {
	ofTenant
	State string `query:"state" doc:"active, read-only, maintenance or suspended"`
	inService
	Status  int    `query:"status" min:"400" max:"599" doc:"the status 'code' for its clients (default: tenants.states)"`
	Message Line   `query:"message" doc:"one line of 'text' for its clients"`
	IfMatch string `header:"If-Match" doc:"the ETag of a tenant in the store; 412 if it has changed since"`
}) (v *OrderResult, err error) {
	s := orders.State{Status: in.Status, Message: string(in.Message)}
	if in.State == "" { // which would be parsed as active
		return nil, &FieldError{"state", errors.New("the state is missing; expected state=active, read-only, maintenance or suspended in the query")}
	}
	if err := s.State.UnmarshalText([]byte(in.State)); err != nil {
		return nil, &FieldError{"state", err}
	}
	o := orders.Order{Tenant: in.Tenant, Service: in.Service}
	if in.IfMatch == "" || !c.usesStore() {
		return giveState(c, o, s)
	}
	_, refusal := c.changeOne(&aTenant{Tenant: in.Tenant, IfMatch: in.IfMatch},
		func(*stored.Tenant) error { return nil },
		nil, func(*stored.Tenant) { v, err = giveState(c, o, s) })
	return v, cmp.Or(refusal, err)
}

func giveState(c *Call, o orders.Order, s orders.State) (*OrderResult, error) {
	return giveOrder(c, "state", o, func(d *orders.Desk, ctx context.Context, o orders.Order) (orders.Result, error) {
		before := ViewOrders(d.Book.Get(o.Tenant, o.TenantID), 0).States
		result, err := d.SetState(ctx, o, s)
		if slices.Equal(before, ViewOrders(d.Book.Get(o.Tenant, o.TenantID), 0).States) && !c.isAnybodyCutOff() {
			result.Notes = append(result.Notes, "nothing has changed, because the orders said so already")
		}
		if s.State == tenant.Active && (s.Message != "" || s.Status != 0) {
			result.Notes = append(result.Notes, "the clients of an active tenant get no message and no status")
		}
		f := c.Router.Table().Tenants().Peek(o.Tenant)
		if now := StandingOf(&f.Facts, d.Book.Of(f.Name(), o.TenantID)); f.State > s.State || f.Inactive || s.State == tenant.Active && o.Service == "" {
			result.Notes = append(result.Notes, now.Obstacles(o.Tenant)...)
		}
		return result, err
	})
}

func (in *pauseInput) give(c *Call, verb string, o orders.Order) (*OrderResult, error) {
	o.Tenant, o.Service, o.Without, o.Drain = in.Tenant, in.Service, in.Without, *cmp.Or(in.Drain, &c.Router.Table().Tenants().Pause().Drain)
	timeout := *cmp.Or(in.Timeout, new(o.Drain+PauseTimeout))
	return giveOrder(c, verb, o, func(d *orders.Desk, ctx context.Context, o orders.Order) (orders.Result, error) {
		ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the load balancers have not confirmed this within %v", timeout))
		defer cancel()
		return d.Pause(ctx, o)
	})
}

func listTenantOrders(c *Call, in *struct {
	Top *int `query:"top" doc:"largest number of tenants to return; missing: all"`
}) (*OrderList, error) {
	records, count := c.Router.Table().Orders().InEffect(*cmp.Or(in.Top, new(math.MaxInt)))
	var held map[string]int
	if len(records) > 0 && records[0].Pause.IsOn() {
		held = c.Held(c)
	}
	v := &OrderList{Count: count, Tenants: []TenantOrders{}}
	for _, r := range records {
		v.Tenants = append(v.Tenants, ViewOrders(r, held[r.Tenant]))
	}
	return v, nil
}

func tenantsInEffect(e *Env, most int, add func(Item)) (more int) {
	records, count := e.Router.Table().Orders().InEffect(most)
	for _, r := range records {
		e.addItemsOf(e.Router.Table(), r, add)
	}
	return count - len(records)
}

func (e *Env) addItemsOf(t *balancer.Table, r *orders.Record, add func(Item)) {
	name, v := word(r.Tenant), ViewOrders(r, 0)
	in := func(service string) (text, flag string) {
		if service == "" {
			return "", ""
		}
		return " in service " + service, " --service " + word(service)
	}
	if p := r.Pause; p.IsOn() {
		text, _ := in(p.Service)
		if p.To != "" {
			text += " for a cutover to " + p.To
		}
		add(Item{"pause", r.Tenant, "paused" + text, timeOf(p.Since), p.By, "jetway tenants resume " + name, r.Tenant})
	}
	// The end of a service's state restores that for all services, so the command that ends the latter comes last.
	slices.SortStableFunc(v.States, func(a, b StateView) int { return min(len(b.Service), 1) - min(len(a.Service), 1) })
	for _, s := range v.States {
		own, then := r.States[s.Service], stateWords(r.StateIn(""))
		if s.Service == "" || !r.StateIn("").State.MayReplace(own.State) {
			then = tenant.Active.String()
		}
		if text, flag := in(s.Service); stateWords(own) != then {
			since := own.Number
			if e.usesStore() && timeOf(since).Year() < 2000 { // see Book.PutFirstState
				since = e.Stored.WithID(r.ID).Created().UnixMilli()
			}
			add(Item{"state", r.Tenant, s.State + text + s.quotedMessage(), timeOf(since), own.By, "jetway tenants state " + name + " " + then + flag, r.Tenant})
		}
	}
	for _, c := range t.CutoversOf(r.Encode()) {
		p := r.Places[c.Service]
		text, flag := in(c.Service)
		if c.IsShared { // a cutover is for all of them
			flag = ""
		}
		add(Item{"cutover", r.Tenant, "placed in " + p.Domain + text + ", until its domain in the directory or configuration is that one", timeOf(p.Number), p.By,
			"jetway move " + name + flag + " --to DOMAIN --cutover -- COMMAND", r.Tenant})
	}
}

// stateWords returns the arguments that order a state.
func stateWords(s orders.State) string {
	words := s.State.String()
	if s.State != tenant.Active && s.Status != 0 {
		words += fmt.Sprint(" --status ", s.Status)
	}
	if s.State != tenant.Active && s.Message != "" {
		words += " --message " + word(s.Message)
	}
	return words
}

// lostCutovers names the first tenants that are back with their old members, because the service of their cutover is gone,
// those that get 503, because its domain is, and those whose place the files have missed.
func lostCutovers(t *balancer.Table) (list []problem.Problem) {
	for o := range t.Orders().All() {
		if len(list) >= 10 {
			break
		}
		if domain := t.StandInCutover(o); domain != "" {
			list = append(list, problem.TenantConflict.Sayf("tenant %s stays in %s, because the files here are older than its cutover; bring them up to date, or save the configuration again if they are right", o.Tenant(), domain).OfTenant(o.Tenant()))
		}
		if !o.IsPlaced() {
			continue
		}
		if service, domain := t.LostCutover(o); domain != "" {
			list = append(list, problem.TenantConflict.Sayf("a cutover has moved tenant %s to %s, but counts no more, because service %s is gone; place the tenant in %[2]s", o.Tenant(), domain, service).OfTenant(o.Tenant()))
		}
		if c, ok := t.StrandingCutover(o); ok {
			list = append(list, problem.TenantConflict.Sayf(`tenant %s gets 503, because a cutover has put it in domain %s, which does not exist here; add the domain again, or run "jetway move %[1]s --to DOMAIN --cutover -- COMMAND"`,
				o.Tenant(), c.Domain).OfTenant(o.Tenant()))
		}
	}
	return list
}

// lostStates names the first tenants that have a state in a service that is gone. With sites, another one can have the service.
func lostStates(e *Env) (list []problem.Problem) {
	if site := e.Book.Site.Load(); site != nil && *site != "" {
		return nil
	}
	for o := range e.Book.All() {
		if state, service := o.Strictest(); state != tenant.Active && service != "" && e.checkService(service) != nil {
			list = append(list, problem.TenantConflict.Sayf(`tenant %s is %s in service %s, which does not exist here; if it has another name now, give the state there; "jetway tenants state %[1]s active --service %[3]s" ends this`,
				o.Tenant(), state, service).OfTenant(o.Tenant()))
		}
		if len(list) == 10 {
			break
		}
	}
	return list
}

// settleCutovers ends the places of cutovers that the configuration of all load balancers has caught up with.
func settleCutovers(ctx context.Context, e *Env) {
	t := e.Router.Table()
	for o := range t.Orders().All() {
		if !o.IsPlaced() || o.IsPaused() {
			continue
		}
		f := t.Tenants().Peek(o.Tenant())
		if _, settled := t.PlacesOf(&f); len(settled) == 0 {
			continue
		}
		services, err := e.Desk().Settle(ctx, orders.Order{Tenant: o.Tenant(), TenantID: f.Identity()})
		if err != nil {
			return // the others would have to wait for the same load balancer
		}
		if len(services) > 0 {
			e.Log.Info().Str("tenant", o.Tenant()).Strs("services", services).Msg("the configuration now places the tenant as its cutover did")
		}
	}
}
