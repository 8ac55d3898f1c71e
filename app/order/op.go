package order

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/loop"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/internal/value"
	"jetway/tenant"
)

// SchemaVersion is in every JSON response of the admin API.
const SchemaVersion = 1

// Op is a route of the admin API.
type Op struct {
	Method  string
	Path    string // pattern for http.ServeMux
	Summary string
	Params  []Param
	// NewResponse returns an empty response.
	NewResponse func() Response

	IsForTenants, CanCreate bool
	BodyMax                 int64 // 0: the usual limit

	run               func(*Call) (Response, error)
	keepsCachedTenant bool // it ends what an earlier order has begun, so it is not for the next tenant with the name
	keepsLoadedTenant bool // the same, if the directory is a file
}

// Response is the result of an Op. It embeds a Head.
type Response interface{ Header() *Head }

// Head is the beginning of each response.
type Head struct {
	SchemaVersion int      `json:"schema_version"`
	Notes         []string `json:"notes,omitempty"`           // what an operator should know, also what has failed
	Lacking       []string `json:"lacking,omitempty"`         // load balancers that lack the order, or could not save it
	NotInDatabase bool     `json:"not_in_database,omitempty"` // the database of the store gets it when it works again
}

// Header implements Response.
func (h *Head) Header() *Head { return h }

// noteKeeper is a Response that has its notes at another place.
type noteKeeper interface{ notes() *[]string }

// Call is one use of an Op.
type Call struct {
	context.Context
	*Env
	// Param returns a parameter of the path, the query or the header; empty: it is missing, unless Has says otherwise.
	Param func(Param) string
	Has   func(Param) bool
	// Body has the fields that are only in the body.
	Body map[string]json.RawMessage
	// IsBodyIgnored: there is one, but it is not JSON.
	IsBodyIgnored bool
	// Status is that of a successful response; 0: 200. Headers are those of any response.
	Status  int
	Headers http.Header
	// Operator and From say who calls, as in the audit log. By is the same for records.
	Operator, From, By string

	// WarnOfTenant returns the warning for a name that nobody knows, and its end that suggests the nearest one. It can be nil.
	WarnOfTenant func(name string) (warnings []string, hint string)
	// Troubles returns the tenants that suffer, by name. It can be nil.
	Troubles func() map[string]*Trouble

	dryRun bool
	round  store.Round
	notes  []string
}

// DryRun gives an Op the parameter dry_run, if its input embeds it.
type DryRun struct {
	Dry bool `query:"dry_run" doc:"show what would happen, and change nothing"`
}

func (d *DryRun) isDryRun() bool { return d.Dry }

// response is a pointer to an Out that is a Response.
type response[Out any] interface {
	*Out
	Response
}

// hasParam reports whether the call has a query parameter, even an empty one.
func (c *Call) hasParam(name string) bool { return c.Has != nil && c.Has(Param{Name: name}) }

// Get returns an Op that changes nothing. The tagged fields of In are its parameters, see Param.
func Get[In, Out any, R response[Out]](path, summary string, do func(*Call, *In) (R, error)) *Op {
	return newOp(http.MethodGet, path, summary, do)
}

// Post returns an Op that gives an order.
func Post[In, Out any, R response[Out]](path, summary string, do func(*Call, *In) (R, error)) *Op {
	return newOp(http.MethodPost, path, summary, do)
}

// Put returns an Op that creates or replaces what its path names.
func Put[In, Out any, R response[Out]](path, summary string, do func(*Call, *In) (R, error)) *Op {
	return newOp(http.MethodPut, path, summary, do)
}

// Patch returns an Op that changes the given fields of what its path names.
func Patch[In, Out any, R response[Out]](path, summary string, do func(*Call, *In) (R, error)) *Op {
	return newOp(http.MethodPatch, path, summary, do)
}

// Delete returns an Op that deletes what its path names.
func Delete[In, Out any, R response[Out]](path, summary string, do func(*Call, *In) (R, error)) *Op {
	return newOp(http.MethodDelete, path, summary, do)
}

// ForTenants makes it a route for sign-up code: tokens with the scope "tenants" can use it, and it has their higher rate.
func (op *Op) ForTenants() *Op {
	op.IsForTenants = true
	return op
}

// Creates says in OpenAPI that it can respond with 201, see Call.Status.
func (op *Op) Creates() *Op {
	op.CanCreate = true
	return op
}

// WithBodyMax lets its body have more bytes than usual.
func (op *Op) WithBodyMax(size int64) *Op {
	op.BodyMax = size
	return op
}

func newOp[In, Out any, R response[Out]](method, path, summary string, do func(*Call, *In) (R, error)) *Op {
	op := &Op{Method: method, Path: "/api/v1" + path, Summary: summary, Params: paramsOf(reflect.TypeFor[In](), method), NewResponse: func() Response { return R(new(Out)) }}
	op.run = func(c *Call) (Response, error) {
		in := new(In)
		for _, p := range op.Params {
			if err := p.read(c, reflect.ValueOf(in).Elem().FieldByIndex(p.field)); err != nil && op.Method == http.MethodGet {
				return nil, &Refusal{http.StatusBadRequest, err}
			} else if err != nil {
				return nil, err
			}
		}
		if dry, can := any(in).(interface{ isDryRun() bool }); can {
			c.dryRun = dry.isDryRun()
		}
		return do(c, in)
	}
	return op
}

// Refusal is an error with another status than 422.
type Refusal struct {
	Status int
	Err    error
}

// Error implements error.
func (r *Refusal) Error() string { return r.Err.Error() }

// StatusOf returns the status for an error of Run.
func StatusOf(err error) int {
	if _, is := errors.AsType[*store.NotSavedError](err); is {
		return http.StatusServiceUnavailable
	}
	if r, is := errors.AsType[*Refusal](err); is {
		return r.Status
	}
	return http.StatusUnprocessableEntity
}

// Unwrap returns the cause.
func (r *Refusal) Unwrap() error { return r.Err }

// conflict marks an obstacle, as opposed to a mistake in the order.
func conflict(err error) error {
	if err == nil {
		return nil
	}
	return &Refusal{http.StatusConflict, err}
}

// Busy is a refusal after which commands repeat their request. Those of earlier releases know it by its last words.
func Busy(why string) error {
	return &Refusal{http.StatusServiceUnavailable, problem.Busy.Mark(errors.New(why + " try again in a moment"))}
}

// NotBegun returns the refusal for an error of loop.CheckAbandoned; nil: it is another error.
func NotBegun(err error) error {
	switch {
	case errors.Is(err, loop.ErrAbandoned):
		return Busy(loop.ErrAbandoned.Error() + ";")
	case errors.Is(err, loop.ErrReplaced):
		return Busy("Jetway is being upgraded;")
	}
	return nil
}

// startPatience is how long an order waits for the start of its process.
const startPatience = 10 * time.Second

// Run reads the parameters, and does what the Op does. For an order, the response says who lacks it.
func (op *Op) Run(c *Call) (Response, error) {
	for began := time.Now(); op.Method != http.MethodGet && c.State() == Starting; {
		if time.Since(began) >= startPatience || !loop.Pause(c, 10*time.Millisecond) {
			if v, _ := c.Store.DatabaseState(); v.Problem != "" {
				return nil, Busy(`Jetway is starting, and cannot use the database of the store; see "jetway status", and`)
			}
			return nil, Busy("Jetway is starting;")
		}
	}
	if op.Method != http.MethodGet && c.State() == Stopping {
		return nil, Busy("Jetway is stopping; use another load balancer, or")
	}
	if err := op.catchUpOnNames(c); err != nil {
		return nil, err
	}
	mistyped, hint := op.mistypedNames(c) // first, because the order makes them known
	targets := op.targets(c)
	if len(targets) > 0 && c.mayGetOtherNames() && !op.isDryRun(c) {
		return nil, Busy("Jetway is being upgraded;")
	}
	r, err := op.run(c)
	if errors.Is(err, store.ErrHeld) {
		return nil, Busy(store.ErrHeld.Error())
	} else if errors.Is(err, store.ErrBehind) {
		return nil, Busy(store.ErrBehind.Error())
	} else if refusal := NotBegun(err); refusal != nil {
		return nil, refusal
	} else if err != nil && op.Method != http.MethodGet && !c.dryRun && StatusOf(err) == http.StatusConflict && c.Store.HasHandedOver() {
		return nil, upgradeBetweenError() // the obstacle can be this process, and what it has taken back can be lost with it
	} else if err != nil {
		if hint != "" {
			err = fmt.Errorf("%w%s", err, hint)
		}
		return nil, err
	}
	if err := op.checkNotOvertaken(c, targets); err != nil {
		return nil, err
	}
	for _, m := range mistyped {
		if !c.directoryHas(m.name) { // a refresh can have found it
			c.Note(m.warnings...)
		}
	}
	h := r.Header()
	notes := &h.Notes
	if k, is := r.(noteKeeper); is {
		notes = k.notes()
	}
	h.NotInDatabase = c.round.NotInDatabase != ""
	h.SchemaVersion, h.Lacking, *notes = SchemaVersion, c.round.Lacking(), append(append(*notes, c.notes...), c.round.Notes()...)
	return r, nil
}

// catchUpOnNames comes before an order for tenants. A name can have another tenant by now, and an order finds it before it asks
// the others.
func (op *Op) catchUpOnNames(c *Call) error {
	var names []string
	for _, p := range op.Params {
		if p.namesTenants {
			names = append(names, value.List(c.Param(p))...)
		}
	}
	switch {
	case op.Method == http.MethodGet || len(names) == 0:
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

// Order gives an order of a kind, unless this is a dry run. It returns when the order is saved and all others have it, as
// far as they can.
func (c *Call) Order(kind string, plan func() ([]store.Record, error)) error {
	return c.give(kind, store.Order{Plan: plan})
}

// give is Order for one that has more than a Plan.
func (c *Call) give(kind string, o store.Order) (err error) {
	o.By, o.DryRun = c.By, c.dryRun
	c.round, err = c.Table(kind).Order(c, o)
	return err
}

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

// Command is a command that calls an Op. It has a flag for each parameter that is not one of its arguments.
type Command struct {
	Below                     string // the command that it belongs to, such as "tenants"; empty: none
	Use, Short, Long, Example string
	Op                        *Op
	Args                      []string                  // names of parameters
	Check                     func(args []string) error // nil: they must not be empty
	Print                     func(Response) []string   // lines; the notes follow them
	PrintsValue               bool                      // scripts take its output as a value, so the notes go to standard error
}
