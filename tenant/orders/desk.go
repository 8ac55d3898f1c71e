package orders

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant"
)

// Desk gives orders. It is safe for concurrent use.
type Desk struct{ Book *Book }

// Order is what an operator asks for a tenant.
type Order struct {
	Tenant   string
	TenantID tenant.ID // see Book.Of
	By       string
	Service  string   // empty: all
	Without  []string // load balancers that are down, by name or address
	// CheckName returns an error if the name has another tenant by now. It can be nil.
	CheckName func() error

	// For a pause or a cutover.
	Drain    time.Duration // after this, streams are closed
	HasSites bool
	To       string // the domain of a cutover
	ID       string // of a cutover: its owner chooses it, and needs it to end it
	DryRun   bool
	// Force lets a cutover leave hosts in the old domain or lose a login, and moves or resumes a tenant although its place is in doubt.
	Force bool
}

// checkStillMeant is for an order that has waited for the others, and has changed nothing yet.
func (o *Order) checkStillMeant(ctx context.Context) error {
	if err := loop.CheckAbandoned(ctx); err != nil || o.CheckName == nil {
		return err
	}
	return o.CheckName()
}

// Result is what an order has done.
type Result struct {
	Load  // of all load balancers
	Round store.Round
	From  map[string]string // of a cutover: the old domain, by service
	Notes []string
}

const (
	// patience is how long a load balancer may be silent, for example during an upgrade.
	patience   = 5 * time.Second
	retryPause = 50 * time.Millisecond
)

// askEvery asks until every load balancer has answered. It gives up after patience.
func (d *Desk) askEvery(ctx context.Context, o *Order, q Question) (round, error) {
	var last error
	for began := time.Now(); ; {
		r := d.ask(ctx, o, q)
		err := r.err()
		if err != nil && ctx.Err() != nil { // which is why they have not answered
			return r, cmp.Or(last, context.Cause(ctx))
		}
		if last = err; err == nil || time.Since(began) >= patience || !loop.Pause(ctx, retryPause) {
			return r, err
		}
	}
}

func (r *round) result() Result {
	result := Result{Load: r.load(), Round: r.Round}
	for _, a := range r.answers {
		if a.IsUnknown {
			result.Notes = append(result.Notes, a.Name+" has no tenant with this name; if it has another name there, the order does not count there")
		}
	}
	return result
}

// tell gives an order that is in effect here to all load balancers that answer. err is the result of Book.change.
func (d *Desk) tell(ctx context.Context, o *Order, err error) (Result, error) {
	if _, inEffect := errors.AsType[*store.NotSavedError](err); err != nil && !inEffect {
		return Result{}, err
	}
	r := d.ask(context.WithoutCancel(ctx), o, Question{}) // this load balancer also says if it cannot save
	return r.result(), nil
}

// SetState gives a tenant a state.
func (d *Desk) SetState(ctx context.Context, o Order, s State) (Result, error) {
	if o.Service == "" || s.State == tenant.Active {
		d.Book.table.CatchUp(ctx)
	} else {
		asking, cancel := context.WithTimeout(ctx, time.Second) // as CatchUp
		defer cancel()
		r := d.ask(asking, &o, Question{Service: o.Service})
		if err := r.checkService(o.Service); err != nil {
			return Result{}, err
		}
	}
	if err := o.checkStillMeant(ctx); err != nil {
		return Result{}, err
	}
	return d.tell(ctx, &o, d.Book.table.UpdateAnyway(d.Book.changeOf(&o, func(now *Record) (*Record, error) {
		if err := now.CheckState(o.Service, s.State); err != nil {
			return nil, err
		}
		s.Number, s.By = d.Book.nextNumber(now), o.By
		return &Record{States: map[string]State{o.Service: s}}, nil
	})))
}

// Refresh makes all load balancers look the tenant up again. It fails unless all have.
func (d *Desk) Refresh(ctx context.Context, o Order) (Result, error) {
	r := d.ask(ctx, &o, Question{Refresh: true})
	for _, a := range r.answers {
		if a.RefreshError != "" {
			r.Silent = append(r.Silent, store.Answer{Name: a.Name, Problem: a.RefreshError})
		}
	}
	if len(r.Silent) > 0 {
		return Result{}, fmt.Errorf("these load balancers keep the entry that they have: %s", r.Silence())
	}
	return r.result(), nil
}

// Pause holds the requests of a tenant, and returns when no load balancer has one in flight. With o.To it begins a
// cutover, which Finish or Abort must end. It can be called again with the same order.
func (d *Desk) Pause(ctx context.Context, o Order) (Result, error) {
	first, err := d.askEvery(ctx, &o, Question{To: o.To, Service: o.Service, Places: true})
	p := Pause{Routes: first.routes(), ID: cmp.Or(o.ID, rand.Text()), Phase: Sealed, Service: o.Service, To: o.To, By: o.By}
	var plan Plan
	if err == nil {
		err = first.checkService(o.Service)
	}
	if err == nil && o.To != "" {
		plan, err = commonPlan(&o, first.answers)
		p.Moves = strings.Join(slices.Sorted(maps.Keys(plan.From)), ",")
	}
	if o.HasSites {
		p.Phase = Holding
	}
	if err = cmp.Or(err, o.checkStillMeant(ctx)); err == nil {
		err = d.Book.change(&o, true, func(now *Record) (next *Record, err error) {
			if p, err = now.pauseFor(p, d.Book.nextNumber(now)); p == now.Pause && p.To == "" && len(first.Skipped) > 0 {
				p.Number = d.Book.nextNumber(now) // one that is not asked can have ended it
			}
			if err != nil || o.DryRun || p == now.Pause {
				return nil, err
			}
			return &Record{Pause: p, Witnesses: d.witnesses(p, first.Answers)}, nil
		})
	}
	if err != nil {
		return Result{}, fmt.Errorf("%w; nothing has changed", err)
	}
	last := first
	if !o.DryRun {
		last, err = d.awaitQuiet(ctx, &o, p)
	}
	if err == nil && o.To != "" && !o.DryRun { // another cutover can have ended since the first answers
		plan, err = commonPlan(&o, last.answers)
	}
	if err != nil {
		return Result{}, d.afterFailedPause(context.WithoutCancel(ctx), o, err)
	}
	if !o.DryRun && o.To != "" { // so that any other can finish it; one that misses this says so then
		d.Book.table.Confirm(ctx, "")
	}
	result := last.result()
	result.From, result.Notes = plan.From, append(result.Notes, plan.Notes...)
	return result, nil
}

// afterFailedPause ends a cutover that could not begin, and says what the tenant is now.
func (d *Desk) afterFailedPause(ctx context.Context, o Order, err error) error {
	if o.To != "" {
		d.Abort(ctx, o) // after an error, somebody else has ended or replaced it
	}
	if d.Book.Get(o.Tenant, o.TenantID).Pause.IsOn() {
		return fmt.Errorf("%w; the tenant stays paused, so try again or run \"jetway tenants resume %s\"", err, o.Tenant)
	}
	return fmt.Errorf("%w; the tenant is served where it was", err)
}

// pauseFor returns the pause that fulfils an order: the current one, or a new one.
func (r *Record) pauseFor(want Pause, number int64) (Pause, error) {
	switch p := r.Pause; {
	case p.ID == want.ID && p.Phase <= Quiet:
		return p, nil
	case p.ID == want.ID:
		return p, errors.New("this cutover has ended")
	case !p.IsOn():
		want.Since = time.Now().UnixMilli()
	case p.To != "":
		return p, fmt.Errorf("a cutover to %s has paused the tenant; wait for it, or if its command has ended, run \"jetway tenants resume %s\"", p.To, r.Tenant)
	case want.To == "" && p.Covers(want.Service):
		return p, nil
	case p.Service != "" && want.Service != "" && p.Service != want.Service:
		return p, fmt.Errorf("the tenant is paused in service %s, and can have one pause; resume it, or pause it in all services", p.Service)
	default:
		if want.Since, want.Routes, want.WasPaused = p.Since, p.Routes, want.To != ""; p.Covers(want.Service) {
			want.Service, want.Phase = p.Service, min(p.Phase, Sealed)
		} else if want.WasPaused {
			want.WasIn = p.Service
		}
	}
	want.Number = number
	return want, nil
}

// commonPlan returns what a cutover does, if all load balancers can do it.
func commonPlan(o *Order, answers []Answer) (plan Plan, err error) {
	moves := false
	for i, a := range answers {
		services := slices.Sorted(maps.Keys(a.Plan.From))
		if i == 0 {
			plan = a.Plan
		}
		switch {
		case a.Plan.Error != "" && i == 0:
			return plan, errors.New(a.Plan.Error)
		case a.Plan.Error != "":
			return plan, fmt.Errorf("at %s: %s", a.Name, a.Plan.Error)
		case a.Plan.Opens != "" && !o.Force:
			return plan, fmt.Errorf("%s; give the new domain the same, or add --force", a.Plan.Opens)
		case a.Plan.Several != "" && !o.Force:
			return plan, fmt.Errorf("%s; add --force if the other one has no data of the tenant", a.Plan.Several)
		case a.Plan.Behind != "" && !o.Force:
			return plan, fmt.Errorf("%s; list it, or add --force if it does not use the data of the tenant", a.Plan.Behind)
		case !slices.Equal(services, slices.Sorted(maps.Keys(plan.From))):
			return plan, fmt.Errorf("%s and %s have domain %s in different services; give them the same configuration", answers[0].Name, a.Name, o.To)
		case !maps.Equal(a.Plan.From, plan.From) && !o.Force:
			s := services[slices.IndexFunc(services, func(s string) bool { return a.Plan.From[s] != plan.From[s] })]
			return plan, fmt.Errorf("in service %s, %s sends the tenant to %s, and %s to %s, so it is not certain where its data is; "+
				"give them the same configuration and run \"jetway tenants refresh %s\", or add --force to move it from %[3]s",
				s, answers[0].Name, plan.From[s], a.Name, a.Plan.From[s], o.Tenant)
		}
		plan.HasMembers = plan.HasMembers || a.Plan.HasMembers
		moves = moves || slices.ContainsFunc(services, func(s string) bool { return a.Plan.From[s] != o.To })
	}
	switch {
	case !moves:
		return plan, fmt.Errorf("tenant %q is already in domain %s", o.Tenant, o.To)
	case !plan.HasMembers:
		return plan, fmt.Errorf("no member of %s is up", plan.Lacking)
	}
	return plan, nil
}

// awaitQuiet takes a pause to the phase Quiet.
func (d *Desk) awaitQuiet(ctx context.Context, o *Order, p Pause) (r round, err error) {
	for began, busy := time.Now(), error(nil); ; {
		phase := d.Book.Get(o.Tenant, o.TenantID).Pause.Phase
		q := Question{Await: true, Cut: time.Since(began) >= o.Drain, To: o.To, Service: o.Service}
		if r, err = d.askEvery(ctx, o, q); err != nil && ctx.Err() != nil {
			err = cmp.Or(busy, err)
		}
		if err != nil {
			return r, err
		}
		if !r.load().IsQuiet() && d.Book.Get(o.Tenant, o.TenantID).Pause.is(p) {
			if busy = r.busy(); ctx.Err() != nil { // without peers, no question fails
				return r, busy
			}
			continue
		}
		next := Quiet
		if phase == Holding {
			next = Sealed
		}
		if err := d.advance(o, p, next); err != nil || next == Quiet {
			return r, err
		}
	}
}

// is reports whether p is the same pause as other, and nobody has begun to end it. A repeat can have given it a new number.
func (p Pause) is(other Pause) bool {
	return (p.Number == other.Number || p.To+other.To == "") && p.ID == other.ID && p.Phase <= Quiet
}

func (d *Desk) advance(o *Order, p Pause, to Phase) error {
	return d.Book.change(o, true, func(now *Record) (*Record, error) {
		if !now.Pause.is(p) {
			return nil, errors.New("another order has ended or replaced this pause")
		}
		if p.Number, p.Phase = now.Pause.Number, to; now.Pause.Phase >= to {
			return nil, nil
		}
		return &Record{Pause: p}, nil
	})
}

// busy says who has requests in flight.
func (r *round) busy() error {
	var parts []string
	for _, a := range r.answers {
		if !a.IsQuiet() {
			parts = append(parts, fmt.Sprintf("%d at %s", a.InFlight+a.Abandoned, a.Name))
		}
	}
	return fmt.Errorf("requests have not ended in time: %s", strings.Join(parts, ", "))
}

// Finish moves the tenant of a cutover, and resumes it. It can be called again. After an error that is a
// *store.NotSavedError, or if the result gets lost, the owner must not call Abort.
func (d *Desk) Finish(ctx context.Context, o Order) (Result, error) {
	err := d.Book.change(&o, true, func(now *Record) (*Record, error) {
		switch p := now.Pause; {
		case p.ID == o.ID && p.Phase == Moved, now.hasCutover(o.ID):
			return nil, nil
		case p.ID != o.ID || p.Phase > Quiet || p.To == "":
			return nil, errors.New("no cutover with this id runs; another order may have ended it")
		case p.Phase < Quiet:
			return nil, errors.New("requests of the tenant may still be in flight; begin the cutover again")
		}
		next := &Record{Pause: now.Pause, Places: map[string]Place{}}
		next.Pause.Phase = Moved
		for _, service := range now.Pause.services() {
			next.Places[service] = Place{Number: now.Pause.Number + numberMoved, Domain: now.Pause.To, Cutover: now.Pause.Number, ID: o.ID, By: now.Pause.By}
		}
		return next, nil
	})
	if err != nil {
		return Result{}, err
	}
	return d.tell(ctx, &o, nil)
}

// hasCutover reports whether a place is from this cutover.
func (r *Record) hasCutover(id string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.Places)), func(p Place) bool { return p.ID == id && id != "" })
}

// abortWait is how long Abort waits for the places of the tenant, for which each load balancer reads its directory.
const abortWait = 4 * time.Second

// Abort ends a cutover without moving the tenant. Only its owner may call it, and never after Finish. The tenant stays paused if it was
// placed in the new domain meanwhile, because its data is incomplete there.
func (d *Desk) Abort(ctx context.Context, o Order) (Result, error) {
	now := d.Book.Get(o.Tenant, o.TenantID)
	p := now.Pause
	if p.ID != o.ID || p.Phase != Quiet || p.To == "" {
		return d.abort(ctx, o, false)
	}
	asking, cancel := context.WithTimeout(ctx, abortWait)
	defer cancel()
	q, cannotTell := Question{To: p.To, Service: p.Service, Refresh: true, Reload: true, Places: true}, func(a Answer) bool { return a.RefreshError != "" }
	r := d.ask(asking, &o, q)
	if slices.ContainsFunc(r.answers, cannotTell) { // it can be loading large files
		if again := d.ask(asking, &o, q); len(again.answers) >= len(r.answers) {
			r = again
		}
	}
	isPlaced := false
	for _, a := range r.answers {
		isPlaced = isPlaced || a.routes() != p.Routes && slices.ContainsFunc(p.services(), func(s string) bool {
			return a.Plan.From[s] == p.To && now.Places[s].Domain != p.To // another cutover has made a whole copy
		})
	}
	result, err := d.abort(ctx, o, isPlaced)
	if isPlaced {
		result.Notes = append(result.Notes, fmt.Sprintf("the tenant was placed in %s meanwhile; undo that or complete the copy, then run \"jetway tenants resume %s\"", p.To, o.Tenant))
	} else if i := slices.IndexFunc(r.answers, cannotTell); i >= 0 {
		result.Notes = append(result.Notes, fmt.Sprintf("if you have placed the tenant in %s, undo that now, because %s cannot tell: %s", p.To, r.answers[i].Name, r.answers[i].RefreshError))
	} else if len(r.answers) > 0 && r.routes() != p.Routes {
		result.Notes = append(result.Notes, "but its place or its hosts have changed meanwhile, and that counts")
	}
	return result, err
}

func (d *Desk) abort(ctx context.Context, o Order, staysPaused bool) (Result, error) {
	return d.tell(ctx, &o, d.Book.change(&o, false, func(now *Record) (*Record, error) {
		switch p := now.Pause; {
		case p.ID == o.ID && p.Phase == Moved, now.hasCutover(o.ID):
			return nil, errors.New("this cutover has moved the tenant")
		case p.ID != o.ID || !p.IsOn() || p.To == "":
			return nil, nil
		case (p.WasPaused || staysPaused) && p.Phase < Cancelled:
			if staysPaused {
				p.WasIn = ""
			}
			return &Record{Pause: Pause{Number: d.Book.nextNumber(now), ID: rand.Text(), Phase: min(p.Phase, Sealed), Since: p.Since, Routes: p.Routes,
				Service: cmp.Or(p.WasIn, p.Service), By: p.By}}, nil
		}
		return now.resumed(), nil
	}))
}

// resumed returns the end of the pause. The tenant stays where it is, even if a load balancer that the operator has
// declared to be down has finished the cutover.
func (r *Record) resumed() *Record {
	next := &Record{Pause: r.Pause, Places: map[string]Place{}}
	next.Pause.Phase = Resumed
	for _, service := range r.Pause.services() {
		stays := r.Places[service]
		stays.Number = r.Pause.Number + numberCancelled
		next.Places[service] = stays
	}
	return next
}

// Resume ends a pause. Unless o.Force is set, all load balancers that answer must have the same place for the tenant,
// and all must answer if it has changed.
func (d *Desk) Resume(ctx context.Context, o Order) (Result, error) {
	q := Question{Refresh: true, Reload: true, Places: true}
	r := d.ask(ctx, &o, q)
	p := d.Book.Get(o.Tenant, o.TenantID).Pause
	if !p.IsOn() {
		result, err := d.tell(ctx, &o, nil)
		result.Notes = append(result.Notes, "the tenant was not paused")
		return result, err
	}
	check := func(r *round) error {
		switch err := r.err(); {
		case p.To != "" && p.Phase == Quiet && err != nil: // before it is cancelled, so that the operator can still finish it
			return fmt.Errorf("the tenant stays paused, because its cutover to %s may have finished somewhere; %s. Otherwise: %w", p.To, finishHint(&o, p), err)
		case o.Force:
		case err != nil && p.To == "" && r.routes() != p.Routes:
			return fmt.Errorf("the tenant stays paused, because its place has changed, and %w", err)
		case p.To != "" && p.Phase == Quiet && len(o.Without) > 0 && d.Book.startedAt > p.Since:
			return fmt.Errorf("the tenant stays paused, because its cutover to %s may have finished while this load balancer was away; %s, and otherwise add --force", p.To, finishHint(&o, p))
		}
		return samePlaces(r.answers, o.Force)
	}
	for began := time.Now(); check(&r) != nil; r = d.ask(ctx, &o, q) { // a change can be on its way
		if time.Since(began) >= patience || !loop.Pause(ctx, 10*retryPause) {
			return Result{}, check(&r)
		}
	}
	if err := loop.CheckAbandoned(ctx); err != nil {
		return Result{}, err
	}
	if p.To != "" {
		if err := d.cancel(ctx, &o, p); err != nil {
			return Result{}, fmt.Errorf("the tenant stays paused, because its cutover to %s may have finished somewhere: %w", p.To, err)
		}
	}
	result, err := d.tell(ctx, &o, d.Book.change(&o, false, func(now *Record) (*Record, error) {
		switch {
		case !now.Pause.IsOn():
			return nil, nil
		case now.Pause.ID != p.ID:
			return nil, errors.New("another order has paused the tenant meanwhile")
		}
		return now.resumed(), nil
	}))
	if now := d.Book.Get(o.Tenant, o.TenantID); p.To != "" && now.hasCutover(p.ID) {
		result.Notes = append(result.Notes, "the cutover to "+p.To+" had finished")
	} else if p.To != "" {
		result.Notes = append(result.Notes, "the cutover to "+p.To+" is cancelled")
	}
	return result, err
}

// cancel returns when all load balancers either have ended a cutover, or will not finish it.
func (d *Desk) cancel(ctx context.Context, o *Order, p Pause) error {
	if err := d.checkWitnesses(o); err != nil {
		return err
	}
	err := d.Book.change(o, true, func(*Record) (*Record, error) {
		p.Phase = Cancelled
		return &Record{Pause: p}, nil
	})
	if err == nil {
		_, err = d.askEvery(ctx, o, Question{})
	}
	return cmp.Or(err, d.checkWitnesses(o))
}

// witnesses returns those of a pause that these load balancers were asked for.
func (d *Desk) witnesses(p Pause, asked []store.Answer) (w Witnesses) {
	if p.To == "" {
		return w
	}
	for _, a := range asked {
		b, _ := d.Book.store.Balancer(a.Node)
		w = Witnesses{p.Number, strings.TrimSpace(w.Folders + " " + a.Node + "=" + folderOf(b))}
	}
	return w
}

// folderOf returns a word that changes whenever a load balancer may have lost records. It needs no right clock.
func folderOf(b store.Balancer) string {
	if b.RestoredAt == 0 {
		return b.Folder
	}
	return fmt.Sprint(b.Folder, "/", b.RestoredAt)
}

// checkWitnesses returns an error if a load balancer that could have finished the cutover may have lost its records, unless
// the operator has named it.
func (d *Desk) checkWitnesses(o *Order) error {
	r := d.Book.Get(o.Tenant, o.TenantID)
	if o.Force || !r.Pause.IsOn() || r.Witnesses.Pause != r.Pause.Number {
		return nil
	}
	for _, b := range d.Book.store.Balancers() {
		_, folder, wasAsked := strings.Cut(" "+r.Witnesses.Folders, " "+b.Node+"=")
		folder, _, _ = strings.Cut(folder, " ")
		isGone := b.End == store.Lost || b.End == store.Forgotten
		isLost := wasAsked && (isGone || folder != "" && folder != folderOf(b)) || isGone && b.Since > r.Pause.Since || !wasAsked && b.RestoredAt > r.Pause.Since
		if isLost && !slices.ContainsFunc(o.Without, func(name string) bool { return name == b.Name || name == b.Node || name == b.Address }) {
			return fmt.Errorf("what %s knew of it may be lost; %s, and otherwise add --force", b.Name, finishHint(o, r.Pause))
		}
	}
	return nil
}

func finishHint(o *Order, p Pause) string {
	return fmt.Sprintf("if the data is in %s, run \"jetway move %s --finish %s\"", p.To, o.Tenant, p.ID)
}

func samePlaces(answers []Answer, force bool) error {
	for _, a := range answers {
		if a.RefreshError != "" && !force {
			return fmt.Errorf("the tenant stays paused, because %s may not know its place: %s; fix this, or add --force", a.Name, a.RefreshError)
		}
		for _, host := range slices.Sorted(maps.Keys(a.Places)) {
			i := slices.IndexFunc(answers, func(b Answer) bool { _, has := b.Places[host]; return has })
			if first := answers[i]; first.Places[host] != a.Places[host] && !force {
				return fmt.Errorf("the tenant stays paused, because for %s %s would send it to %s, and %s to %s; give them the same configuration, releases and moves, or add --force",
					host, first.Name, first.Places[host], a.Name, a.Places[host])
			}
		}
	}
	return nil
}

// Settle removes the places of a cutover that no load balancer needs any more, and returns their services. The error
// says who has not answered.
func (d *Desk) Settle(ctx context.Context, o Order) (services []string, err error) {
	defer d.Book.store.BeginSettling()()
	before, files := d.Book.Get(o.Tenant, o.TenantID), d.Book.filesHash()
	r := d.ask(ctx, &o, Question{Places: true, Refresh: true}) // a cached entry can be from before the cutover
	if files != d.Book.filesHash() {
		files = ""
	}
	if len(r.Silent) > 0 || slices.ContainsFunc(r.answers, func(a Answer) bool { return a.RefreshError != "" }) {
		return nil, r.Err()
	}
	filesAt := d.Book.FilesAt.Load()
	for _, a := range r.answers {
		filesAt = min(filesAt, cmp.Or(a.FilesAt, filesAt))
	}
	d.Book.change(&o, false, func(now *Record) (*Record, error) { // the store tries again after an error
		next := &Record{Places: map[string]Place{}}
		for service, p := range before.Places {
			if now.sameOrders(before) && !now.Pause.IsOn() && p.Domain != "" && !slices.ContainsFunc(r.answers, func(a Answer) bool { return !slices.Contains(a.Settled, service) }) {
				next.Places[service], services = Place{Number: p.Number + numberEnded - numberMoved, Cutover: p.Cutover, ID: p.ID, Was: p.Domain, FilesAt: min(filesAt, p.Number), Files: files}, append(services, service)
			}
		}
		if len(services) == 0 {
			return nil, nil
		}
		return next, nil
	})
	return services, nil
}
