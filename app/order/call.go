package order

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/internal/value"
	"jetway/tenant"
)

// Call is one use of an Op.
type Call struct {
	context.Context
	*Env
	// Request is for the Ops of package admin, which also look at cookies and at who calls.
	Request *http.Request
	// Param returns a parameter of the path, the query or the header; empty: it is missing, unless Has says otherwise.
	Param func(Param) string
	Has   func(Param) bool
	// Body has the fields that are only in the body.
	Body map[string]jsontext.Value
	// Shown is not nil if the body is a response that the caller writes back. It has the fields that cannot be written.
	Shown map[string]jsontext.Value
	// IsBodyIgnored: there is one, but it is not JSON.
	IsBodyIgnored bool
	// Status is that of the result; 0: 200. Headers are those of any response.
	Status  int
	Headers http.Header
	// Respond writes a response that is no JSON, or is encoded already. An Op that sets it returns no result.
	Respond func(http.ResponseWriter)
	// Operator and From say who calls, as in the audit log. By is the same for records.
	Operator, From, By string

	// WarnOfTenant returns the warning for a name that nobody knows, and its end that suggests the nearest one. It can
	// be nil.
	WarnOfTenant func(name string) (warnings []string, hint string)

	dryRun  bool
	attempt *attempt // nil: it has no Idempotency-Key
	round   store.Round
	notes   []string
}

// hasParam reports whether the call has a query parameter, even an empty one.
func (c *Call) hasParam(name string) bool { return c.Has != nil && c.Has(Param{Name: name}) }

// startPatience is how long an order waits for the start of its process.
const startPatience = 10 * time.Second

// Run reads the parameters, and does what the Op does. For an order, the response says who lacks it.
func (op *Op) Run(c *Call) (Response, error) {
	run := op.run
	if op.Work == StoredOrder {
		run = op.runOrder
	}
	r, err := run(c)
	if err != nil || c.Respond != nil {
		return nil, err
	}
	if v := reflect.ValueOf(r).Elem(); v.Kind() == reflect.Struct {
		v.FieldByName("SchemaVersion").SetInt(SchemaVersion)
	}
	if h := HeadOf(r); h != nil {
		notes := &h.Notes
		if k, is := r.(noteKeeper); is {
			notes = k.notes()
		}
		h.Lacking, h.NotInDatabase = c.round.Lacking(), c.round.NotInDatabase != ""
		*notes = slices.Concat(*notes, c.notes, c.round.Notes())
	}
	return r, nil
}

// awaitRunning refuses an order that this process could lose.
func (c *Call) awaitRunning() error {
	for began := time.Now(); c.State() == Starting; {
		if time.Since(began) >= startPatience || !loop.Pause(c, 10*time.Millisecond) {
			if v, _ := c.Store.DatabaseState(); v.Problem != "" {
				return Busy(`Jetway is starting, and cannot use the database of the store; see "jetway status", and`)
			}
			return Busy("Jetway is starting;")
		}
	}
	if c.State() == Stopping {
		return Busy("Jetway is stopping; use another load balancer, or")
	}
	return nil
}

func (op *Op) runOrder(c *Call) (Response, error) {
	if err := c.awaitRunning(); err != nil {
		return nil, err
	}
	if err := op.catchUpOnNames(c); err != nil {
		return nil, err
	}
	targets := op.targets(c)
	if len(targets) > 0 && c.mayGetOtherNames() && !op.isDryRun(c) {
		return nil, Busy("Jetway is being upgraded;")
	}
	r, err := op.run(c)
	switch refusal := NotBegun(err); {
	case errors.Is(err, store.ErrHeld):
		return nil, Busy(store.ErrHeld.Error())
	case errors.Is(err, store.ErrBehind):
		return nil, Busy(store.ErrBehind.Error())
	case refusal != nil:
		return nil, refusal
	case err != nil && !c.dryRun && StatusOf(err) == http.StatusConflict && c.Store.HasHandedOver():
		// The obstacle can be this process, and what it has taken back can be lost with it.
		return nil, upgradeBetweenError()
	case err != nil:
		return nil, err
	}
	return r, op.checkNotOvertaken(c, targets)
}

// run reads the parameters and calls the function of the Op. It warns of names of tenants that nobody knows.
func (op *Op) run(c *Call) (Response, error) {
	mistyped, hint := op.mistypedNames(c) // first, because an order makes them known
	in, err := op.readInput(c)
	if err != nil {
		return nil, err
	}
	r, err := op.doOnce(c, in)
	if err != nil {
		return nil, fmt.Errorf("%w%s", err, hint)
	}
	for _, m := range mistyped {
		if !c.directoryHas(m.name) { // a refresh can have found it
			c.Note(m.warnings...)
		}
	}
	return r, nil
}

// readInput returns the struct that has the parameters of a call.
func (op *Op) readInput(c *Call) (reflect.Value, error) {
	in := reflect.New(op.input).Elem()
	for _, p := range op.Params {
		if p.field == nil {
			continue
		}
		if err := p.read(c, in.FieldByIndex(p.field)); err != nil && op.Method == http.MethodGet {
			return in, &Refusal{http.StatusBadRequest, err}
		} else if err != nil {
			return in, err
		}
	}
	if dry, can := reflect.TypeAssert[interface{ isDryRun() bool }](in.Addr()); can {
		c.dryRun = dry.isDryRun()
	}
	return in, nil
}

// catchUpOnNames comes before an order for tenants. A name can have another tenant by now, and an order finds it
// before it asks the others.
func (op *Op) catchUpOnNames(c *Call) error {
	var names []string
	for _, p := range op.Params {
		if p.namesTenants {
			names = append(names, value.List(c.Param(p))...)
		}
	}
	switch {
	case len(names) == 0:
	case c.usesFile() && !op.keepsCachedTenant && !op.keepsLoadedTenant:
		note, err := c.Directory.CatchUpOnFile(names)
		if note != "" {
			c.Note(note)
		}
		return err
	case c.usesFile():
	case c.usesStore() || !op.keepsCachedTenant:
		return c.CatchUpOnNames(c, names...)
	}
	return nil
}

// warningsMax limits the warnings of mistyped names, because each can ask peers.
const warningsMax = 5

// mistypedName is a name that nobody knows.
type mistypedName struct {
	name     string
	warnings []string
}

// mistypedNames returns those of a call, and the hint of the first one.
func (op *Op) mistypedNames(c *Call) (list []mistypedName, hint string) {
	for _, p := range op.Params {
		if !p.namesTenants || c.WarnOfTenant == nil {
			continue
		}
		for _, name := range value.List(c.Param(p)) {
			if c.directoryHas(name) || len(list) >= warningsMax || !c.Router.Table().Tenants().HasDirectory() {
				continue
			}
			if warnings, nearest := c.WarnOfTenant(name); len(warnings) > 0 {
				if len(list) == 0 {
					hint = nearest
				}
				list = append(list, mistypedName{name, warnings})
			}
		}
	}
	return list, hint
}

// directoryHas reports whether a tenant is known without a query.
func (c *Call) directoryHas(name string) bool {
	outcome := c.Router.Table().Tenants().Peek(strings.ToLower(name)).Outcome
	return outcome == tenant.Known || outcome == tenant.Inactive
}

// Order gives an order of a kind, unless this is a dry run. It returns when the order is saved and all others have it,
// as far as they can.
func (c *Call) Order(kind string, plan func() ([]store.Record, error)) error {
	return c.give(kind, store.Order{Plan: plan})
}

// give is Order for one that has more than a Plan.
func (c *Call) give(kind string, o store.Order) (err error) {
	o.By, o.DryRun = c.By, c.dryRun
	c.round, err = c.Table(kind).Order(c, o)
	return err
}

// NoteRound lets the response say who lacks a change that was not made through Order.
func (c *Call) NoteRound(r store.Round) { c.round = r }

// SetHeader sets a header of the response, also of a refusal.
func (c *Call) SetHeader(name, value string) {
	if c.Headers == nil {
		c.Headers = http.Header{}
	}
	c.Headers.Set(name, value)
}

// Note adds a note to the response.
func (c *Call) Note(notes ...string) { c.notes = append(c.notes, notes...) }

// Audit begins the line that says in the audit log what has changed. In a dry run it writes nothing.
func (c *Call) Audit() *zerolog.Event {
	if c.dryRun {
		return nil
	}
	return c.Log.Info().Str("operator", c.Operator).Str("from", c.From)
}
