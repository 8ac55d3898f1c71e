package cli

import (
	"fmt"
	"io"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"jetway/app/admin"
	"jetway/app/order"
	"jetway/internal/value"
)

// This file makes commands of the Ops of the admin API. An Op gives its command the flags, the request and the JSON
// output. The command adds its help text, and prints the response for people.

// api has all Ops by their method and path, such as "GET /cache".
type api map[string]*order.Op

func newAPI(kinds []order.Kind) api {
	a, ops := api{}, admin.Ops()
	for _, k := range kinds {
		ops = append(ops, k.Ops...)
	}
	for _, op := range ops {
		a[routeOf(op)] = op
	}
	return a
}

func routeOf(op *order.Op) string {
	return op.Method + " " + strings.TrimPrefix(op.Path, order.APIPath)
}

func (a api) op(route string) *order.Op {
	if a[route] == nil {
		panic("BUG: a command calls the unknown route " + route)
	}
	return a[route]
}

// call describes a command that calls one route, whose response is a T. Only Route and Print are required.
type call[T any] struct {
	Route string
	// Args are the parameters that its arguments give. Each other one of the query is a flag.
	Args []string
	// Omits are parameters that get no flag, because Print has no use for them. The command checks its arguments
	// itself.
	Omits []string
	// Values returns the values of Args, if these are not just the arguments.
	Values func(args []string) ([]string, error)
	// Body returns the body of the request, for a command that makes it of files or of flags of its own.
	Body func(args []string) (any, error)
	// List is the route that it calls without arguments, if that is another one.
	List  string
	Print func(w io.Writer, v *T) error
	// Then follows the output, in any format.
	Then func(cl *client, v *T) error
}

// generate completes a command. Unless that has its own check, it needs each argument.
func (a api) generate[T any](c *cobra.Command, spec call[T]) *cobra.Command {
	caller := newCaller(c, a.op(spec.Route), slices.Concat(spec.Args, spec.Omits)...)
	c.RunE = func(_ *cobra.Command, args []string) (err error) {
		route, values := spec.Route, args
		if spec.List != "" && len(args) == 0 {
			route = spec.List
		} else if spec.Values != nil {
			values, err = spec.Values(args)
		}
		if err == nil && spec.Body != nil {
			caller.body, err = spec.Body(args)
		}
		if err != nil {
			return err
		}
		v := new(T)
		err = caller.send(a.op(route), values, v, func(w io.Writer) error { return spec.Print(w, v) })
		if err == nil && spec.Then != nil {
			return spec.Then(caller.client, v)
		}
		return err
	}
	return c
}

// addOrderCommands adds the commands of package order. Those that are below no other one go into a group of root.
func addOrderCommands(root *cobra.Command, group string, kinds []order.Kind) {
	for _, k := range kinds {
		for _, spec := range k.Commands {
			c := orderCommand(spec)
			parent, _, _ := root.Find(strings.Fields(spec.Below)) // a test finds each command at its place
			if parent == root {
				c.GroupID = group
			}
			parent.AddCommand(c)
		}
	}
}

func orderCommand(spec order.Command) *cobra.Command {
	c := &cobra.Command{Use: spec.Use, Short: spec.Short, Long: spec.Long, Example: spec.Example}
	if spec.Check != nil {
		c.Args = func(_ *cobra.Command, args []string) error { return spec.Check(args) }
	}
	caller := newCaller(c, spec.Op, spec.Args...)
	c.RunE = func(c *cobra.Command, args []string) error {
		v := spec.Op.NewResponse()
		return caller.send(spec.Op, args, v, func(w io.Writer) error {
			for _, line := range spec.Print(v) {
				if _, err := fmt.Fprintln(w, printable(line)); err != nil && spec.PrintsValue {
					return notShownError(err)
				}
			}
			if h := order.HeadOf(v); spec.PrintsValue {
				printNotes(c.ErrOrStderr(), h.Notes)
				h.Notes = nil
			}
			return nil
		})
	}
	return c
}

// caller is the part of a command that calls an Op. Commands that do more than one call use it directly.
type caller struct {
	*client
	c      *cobra.Command
	args   []string // see call.Args
	body   any      // see call.Body; nil: it has the arguments that are fields
	output outputFormat
}

// newCaller gives a command the flags of an Op and of a client, and a check of its arguments unless it has one.
func newCaller(c *cobra.Command, op *order.Op, args ...string) *caller {
	for _, p := range op.Params {
		if p.InQuery() && !slices.Contains(args, p.Name) {
			addFlag(c, p)
		}
	}
	o := &caller{client: clientFlags(c), c: c, args: args}
	outputFlag(c, &o.output)
	if c.Args == nil && len(args) == 0 {
		c.Args = noArguments
	} else if c.Args == nil {
		c.Args = func(c *cobra.Command, given []string) error {
			if len(given) != len(args) || slices.Contains(given, "") {
				return fmt.Errorf("expected %s", c.Use)
			}
			return nil
		}
	}
	return o
}

func flagName(p order.Param) string { return strings.ReplaceAll(p.Name, "_", "-") }

func addFlag(c *cobra.Command, p order.Param) {
	switch name, f := flagName(p), c.Flags(); {
	case p.Type == reflect.TypeFor[time.Duration]():
		usual, _ := value.Duration(p.Default()) // 0: it has none
		f.Duration(name, usual, p.Usage())
	case p.JSONType() == "boolean":
		f.Bool(name, false, p.Usage())
	case p.JSONType() == "integer":
		usual, _ := strconv.Atoi(p.Default())
		f.Int(name, usual, p.Usage())
	case p.JSONType() == "array" && !p.HasNumbers():
		f.StringSlice(name, nil, p.Usage())
	default:
		f.String(name, p.Default(), p.Usage())
	}
	if p.Type == reflect.TypeFor[order.Scope]() {
		completeWith(c, flagName(p), string(order.ScopeAll), string(order.ScopeRead), string(order.ScopeTenants),
			string(order.ScopeOneTenant))
	}
}

// send calls an Op with the values of the arguments and with the flags, and decodes the response. It prints that as
// it is, or with print and the notes. An order waits for a Jetway that is busy.
func (o *caller) send(op *order.Op, values []string, into order.Response, print func(io.Writer) error) error {
	if op.Work == order.StoredOrder || op.Work == order.SlowRead {
		o.http.Timeout = admin.LongRequestTimeout + time.Minute // Jetway has its own
	}
	if op.Work == order.StoredOrder {
		o.progress = startProgress(o.c.ErrOrStderr(), "waiting for all load balancers")
		defer func() { o.progress.end(); o.progress = nil }()
	}
	path, fields := o.requestOf(op, values)
	body := o.body
	if len(fields) > 0 {
		body = fields
	}
	text, err := o.callWithBody(o.c.Context(), op.Method, path, body)
	if err == nil {
		err = o.decode(text, into)
	}
	switch {
	case err != nil:
		return err
	case o.output == outputJSON:
		_, err := o.c.OutOrStdout().Write(text)
		return err
	}
	withNotes := func() error {
		err := print(o.c.OutOrStdout())
		if h := order.HeadOf(into); h != nil && err == nil {
			printNotes(o.c.OutOrStdout(), h.Notes)
		}
		return err
	}
	if op.OnlyReads() {
		return printChecked(o.c, withNotes)
	}
	return withNotes()
}

// requestOf returns the path with its query, and the fields of the body. values can lack the last ones.
func (o *caller) requestOf(op *order.Op, values []string) (string, map[string]string) {
	path, fields, query := op.Path, map[string]string{}, url.Values{}
	for _, p := range op.Params {
		switch i := slices.Index(o.args, p.Name); {
		case i < 0 && p.InQuery():
			maps.Copy(query, queryOf(o.c, flagName(p)))
		case i < 0 || i >= len(values):
		case p.InPath:
			path = strings.Replace(path, "{"+p.Name+"}", escapePathSegment(values[i]), 1)
		case p.InBody:
			fields[p.Name] = values[i]
		default:
			query.Set(p.Name, values[i])
		}
	}
	return withQuery(path, query), fields
}

// escapePathSegment converts a name into one segment of a URL path.
func escapePathSegment(name string) string {
	if strings.Trim(name, ".") == "" { // . and .. have a special meaning in a path
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return url.PathEscape(name)
}

// withQuery appends a query to a path; q can be empty.
func withQuery(path string, q url.Values) string {
	if len(q) == 0 {
		return path
	}
	return path + "?" + q.Encode()
}

// queryOf returns those of the flags that are given, as parameters of the API.
func queryOf(c *cobra.Command, names ...string) url.Values {
	q := url.Values{}
	c.Flags().Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}
		if f.Value.Type() == "bool" {
			value = map[string]string{"true": "1"}[value]
		}
		if slices.Contains(names, f.Name) && value != "" {
			q.Set(strings.ReplaceAll(f.Name, "-", "_"), value)
		}
	})
	return q
}
