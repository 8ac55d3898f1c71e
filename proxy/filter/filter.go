// Package filter has what is done to requests and responses on their way, such as
// setting headers.
//
// A filter is one file here and one field in Config. The field makes it a key on every level of
// services, so check, --print, the schema and the reference know it. Its settings create a
// Filter, whose functions get an Exchange.
//
// Package proxy calls the filters through a Runner, and the daemon keeps them in a Set.
package filter

import (
	"context"
	"io"

	"jetway/proxy/accesslog"
	"jetway/proxy/http1"
)

// Settings is what each field of Config implements.
type Settings interface {
	// New creates the filter. It opens and starts nothing, because check calls it too, and a
	// reload may fail later. Its error is reported at the key.
	//
	// All domains with equal settings share one filter, and a reload keeps it while the
	// settings and the files that it has read are the same.
	New(env *Env) (Filter, error)
}

// Filter has a function for each step that it needs; the others are nil. Many requests call
// them at the same time.
type Filter struct {
	About string // one line for explain, without secrets

	// Early runs when the host is known, before tenant, domain and limits are decided. Its field in
	// Config needs the tag per:"host". A Reply ends the request.
	Early func(x *Exchange) *Reply
	// Routed runs when tenant and domain are known, or known to be missing, before maintenance and limits. A
	// Reply ends the request. Response does not depend on it.
	Routed func(x *Exchange) *Reply
	// Request runs when the limits have admitted the request, before a member is chosen, and
	// also if there is none. A Reply ends the request.
	Request func(x *Exchange) *Reply
	// Serve runs when all filters have let the request pass, and its new path is checked. A Reply stands for the
	// response of a member.
	Serve func(x *Exchange) *Reply
	// Replace gets the headers of a member before all other filters; nil if no member has responded. A Reply
	// stands for that response, or for Jetway's error. It needs Serve.
	Replace func(x *Exchange, h *http1.Response) *Reply
	// Response gets the final headers, of a member or of Jetway. A filter sees them only if its
	// Early and Request have let the request pass. If the body of a member is invalid from the
	// start, Response runs again for the error.
	Response func(x *Exchange)
	// Done runs after the last byte, also after a failure or a panic, and also if no other
	// step has run. Explain does not call it.
	Done func(x *Exchange, o *accesslog.Outcome)

	// Run is for work in the background. ctx ends when the filter is no longer in use.
	Run func(ctx context.Context)

	followUsers func(readFile func(path string) ([]byte, error)) // see Set.FollowUsers; nil: it has no file of users or keys

	rules *ruleIndex // of the filter Rules
	adds  bool       // in a rule, it runs after the filter of the service, and not in place of it

	changesAltSvc bool // see Runner.ChangesAltSvc

	isLogin  bool     // it keeps out clients that it does not know
	proves   bool     // it names tenants by their credentials
	identity []string // headers that tell members who the client is, and that no client may send
	replaced []string // other headers that members do not get from the client

	caches, sharesPaths bool // see balancer.ServiceFilters
}

// Reply is a response without a member. Jetway only reads it, so many requests can share one. A gRPC
// client gets the gRPC status for Status, with Text.
type Reply struct {
	Status int
	// Reason is the code of a refusal, for logs and metrics; empty: it is no refusal. Without a Body, a
	// refusal looks like those of Jetway, with Text as the message.
	Reason, Text string
	Header       [][2]string // names and values; Jetway adds the date and the length
	Head         []byte      // in place of Header: the status line and all headers, without the empty line
	Body         []byte
}

// Body changes the body of a response, see Exchange.ChangeBody. It writes the result to the
// writer that it gets by Reset. The writers of compress/gzip are Bodies.
type Body interface {
	Reset(to io.Writer)
	io.WriteCloser // Close is called only after a complete body
	Flush() error  // Jetway is about to wait for the member: keep nothing back
}
