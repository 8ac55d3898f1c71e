package order

import (
	"net/http"
	"reflect"
	"strings"
)

// SchemaVersion is in every JSON response of the admin API.
const SchemaVersion = 1

// APIPath begins the path of each Op, unless that is AtRoot.
const APIPath = "/api/v1"

// Op is a route of the admin API. Its scopes, its limits, its line in the audit log, its entry in OpenAPI and the flags
// of its command all follow from these fields.
type Op struct {
	Method  string // GET also serves HEAD
	Path    string // pattern for http.ServeMux
	Summary string
	Params  []Param
	// Body is the type of the input if that has json tags, and so describes a whole body; otherwise nil.
	Body reflect.Type
	// Result is the type of a successful response, unless ContentType says that this is no JSON.
	Result      reflect.Type
	ContentType string

	Audience  Audience
	Work      Work
	CanCreate bool  // it can respond with 201
	BodyMax   int64 // 0: the usual limit

	input             reflect.Type
	do                func(c *Call, in reflect.Value) (Response, error)
	keepsCachedTenant bool // it ends what an earlier order has begun, so it is not for the next tenant with the name
	keepsLoadedTenant bool // the same, if the directory is a file
}

// Audience is a set of those who may use an Op. The scope "all" may use each one, and "read" each that only reads.
type Audience uint8

const (
	// SignUpCode has a token with the scope "tenants". Its Ops have a higher rate.
	SignUpCode Audience = 1 << iota
	// OneTenant has a token for one tenant. The Op must show it nothing else.
	OneTenant
	// AnyToken is for Ops that say nothing about tenants, members or the configuration.
	AnyToken
	// ThisMachine is each of its users. The Op must hide from them what is secret.
	ThisMachine
	// Everybody can reach admin.address, as other load balancers and supervisors do.
	Everybody
)

// Work says what an Op does. Reads, slow reads and changes each have their own places, so none waits for another kind.
type Work uint8

const (
	// StoredOrder is a change for all load balancers. A process takes none while it starts or stops.
	StoredOrder Work = iota
	// LocalChange changes this process or its files.
	LocalChange
	// Read changes nothing. It can use POST because it needs a body, or because browsers may repeat a GET.
	Read
	// SlowRead is a Read whose work grows with the tenants, their usage or the configuration.
	SlowRead
)

// Response is the result of an Op: a pointer to a struct with the field SchemaVersion, which Op.Run sets.
type Response any

// Head is the beginning of the response to an order.
type Head struct {
	SchemaVersion int      `json:"schema_version"`
	Notes         []string `json:"notes,omitempty"`           // what an operator should know, also what has failed
	Lacking       []string `json:"lacking,omitempty"`         // load balancers that lack the order, or could not save it
	NotInDatabase bool     `json:"not_in_database,omitempty"` // the database of the store gets it when it works again
}

func (h *Head) head() *Head { return h }

// HeadOf returns the Head that a response embeds; nil: it has none.
func HeadOf(r Response) *Head {
	if v, has := r.(interface{ head() *Head }); has {
		return v.head()
	}
	return nil
}

// noteKeeper is a Response that has its notes at another place.
type noteKeeper interface{ notes() *[]string }

// DryRun gives an Op the parameter dry_run, if its input embeds it.
type DryRun struct {
	Dry bool `query:"dry_run" doc:"show what would happen, and change nothing"`
}

func (d *DryRun) isDryRun() bool { return d.Dry }

// Get returns an Op that changes nothing. The tagged fields of In are its parameters, see Param.
func Get[In, Out any](path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	return newOp(http.MethodGet, path, summary, do).Does(Read)
}

// Post returns an Op that gives an order.
func Post[In, Out any](path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	return newOp(http.MethodPost, path, summary, do)
}

// Put returns an Op that creates or replaces what its path names.
func Put[In, Out any](path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	return newOp(http.MethodPut, path, summary, do)
}

// Patch returns an Op that changes the given fields of what its path names.
func Patch[In, Out any](path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	return newOp(http.MethodPatch, path, summary, do)
}

// Delete returns an Op that deletes what its path names.
func Delete[In, Out any](path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	return newOp(http.MethodDelete, path, summary, do)
}

func newOp[In, Out any](method, path, summary string, do func(*Call, *In) (*Out, error)) *Op {
	op := &Op{Method: method, Path: APIPath + path, Summary: summary}
	op.input, op.Result = reflect.TypeFor[In](), reflect.TypeFor[Out]()
	op.Params, op.Body = paramsOf(op.input, method)
	op.do = func(c *Call, in reflect.Value) (Response, error) { return do(c, in.Addr().Interface().(*In)) }
	return op
}

// For lets more than operators use it.
func (op *Op) For(a Audience) *Op {
	op.Audience |= a
	return op
}

// ForTenants is For(SignUpCode).
func (op *Op) ForTenants() *Op { return op.For(SignUpCode) }

// Does says what it does, if its method does not.
func (op *Op) Does(w Work) *Op {
	op.Work = w
	return op
}

// Creates is OncePerKey for an Op that can respond with 201, see Call.Status.
func (op *Op) Creates() *Op {
	op.CanCreate = true
	return op.OncePerKey()
}

// WithBodyMax lets its body have more bytes than usual.
func (op *Op) WithBodyMax(size int64) *Op {
	op.BodyMax = size
	return op
}

// AtRoot takes APIPath off its path, for the places at which other programs look.
func (op *Op) AtRoot() *Op {
	op.Path = strings.TrimPrefix(op.Path, APIPath)
	return op
}

// As says that its response is no JSON, see Call.Respond.
func (op *Op) As(contentType string) *Op {
	op.ContentType = contentType
	return op
}

// IsFor reports whether one of these may use it.
func (op *Op) IsFor(a Audience) bool { return op.Audience&a != 0 }

// OnlyReads reports whether it changes nothing.
func (op *Op) OnlyReads() bool { return op.Work == Read || op.Work == SlowRead }

// NewResponse returns an empty response.
func (op *Op) NewResponse() Response { return reflect.New(op.Result).Interface() }
