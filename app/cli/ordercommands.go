package cli

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/order"
)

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

func flagName(p order.Param) string { return strings.ReplaceAll(p.Name, "_", "-") }

// orderCommand returns a command that calls an Op.
func orderCommand(spec order.Command) *cobra.Command {
	c := &cobra.Command{Use: spec.Use, Short: spec.Short, Long: spec.Long, Example: spec.Example}
	var flags []string
	for _, p := range spec.Op.Params {
		if slices.Contains(spec.Args, p.Name) || p.InBody || p.InHeader {
			continue
		}
		switch flags = append(flags, flagName(p)); p.Type {
		case reflect.TypeFor[bool]():
			c.Flags().Bool(flagName(p), false, p.Usage())
		case reflect.TypeFor[int]():
			c.Flags().Int(flagName(p), 0, p.Usage())
		case reflect.TypeFor[time.Duration]():
			c.Flags().Duration(flagName(p), 0, p.Usage())
		case reflect.TypeFor[[]string]():
			c.Flags().StringSlice(flagName(p), nil, p.Usage())
		case reflect.TypeFor[order.Scope]():
			c.Flags().String(flagName(p), "", p.Usage())
			completeWith(c, flagName(p), string(order.ScopeAll), string(order.ScopeRead), string(order.ScopeTenants), string(order.ScopeOneTenant))
		default:
			c.Flags().String(flagName(p), "", p.Usage())
		}
	}
	var output outputFormat
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case spec.Check != nil:
			return spec.Check(args)
		case len(spec.Args) == 0:
			return noArguments(c, args)
		case len(args) != len(spec.Args) || slices.Contains(args, ""):
			return fmt.Errorf("expected %s", spec.Use)
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		path, q := spec.Op.Path, queryOf(c, flags...)
		for i, name := range spec.Args {
			if strings.Contains(path, "{"+name+"}") {
				path = strings.Replace(path, "{"+name+"}", escapePathSegment(args[i]), 1)
			} else {
				q.Set(name, args[i])
			}
		}
		cl.http.Timeout = admin.LongRequestTimeout + time.Minute // Jetway has its own
		cl.progress = startProgress(c.ErrOrStderr(), "waiting for all load balancers")
		defer cl.progress.end()
		v := spec.Op.NewResponse()
		return cl.callAndPrint(c, output, spec.Op.Method, withQuery(path, q), v, func() error {
			for _, line := range spec.Print(v) {
				if _, err := fmt.Fprintln(c.OutOrStdout(), printable(line)); err != nil && spec.PrintsValue {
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
