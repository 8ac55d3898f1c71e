package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"jetway/app/order"

	"github.com/spf13/cobra"
)

// moveCommand returns the command "move".
func (a api) moveCommand() *cobra.Command {
	var finish string
	var undo, isCutover bool
	c := &cobra.Command{
		Use:   "move [TENANT] [-- COMMAND...]",
		Short: "Move a tenant to another domain without breaking its sessions",
		Long: `Moves a tenant to another domain. New sessions begin there. Existing ones stay in
the old domain until they end, at most for the time --stay. A tenant can have one
move in each service.

Afterwards, change the configuration or the directory, so that it says the same.
The move ends when both are done; until then, it outranks a later plan. It goes
to the domain that you name, even if a finished release has replaced that.
With peers, run the command on one of them, whose files decide the old domain,
but look at the list on each, because it counts only the requests there.
Those that an allow_from refuses can count for the wrong domain.
A move, cutover or release needs a member that is up, but does not check that it
has a port for each listener. An elastic domain can be empty, even by order.
A cutover outranks a move at a load balancer that has not heard of it yet.
Each site has its own moves. One that is away while the tenant gets its new place
and then another one keeps its move, so look at "jetway orders" there afterwards.

If each domain has its own data, use --cutover: then the two domains never serve
the tenant at once. It pauses the tenant on all load balancers, runs COMMAND here,
moves the tenant and resumes it. If COMMAND fails, the tenant resumes where it was.
COMMAND gets JETWAY_TENANT, JETWAY_FROM and JETWAY_TO. After a plain move to that
domain, the warning that it has served the tenant comes only after COMMAND, and
never for a move of another site. Once your file has ended a cutover, an older
copy of it sends the tenant back. A place that you set for only a moment may not
end it. An undone move is a move back, so it too outranks a later place.

Without a tenant, it shows the progress of all moves.`,
		Example: `  jetway move acme.com --to acme --dry-run
  jetway move acme.com --to acme
  jetway move
  jetway move acme.com --undo
  jetway move acme.com --to acme --cutover -- ./copy-data.sh`,
	}
	c.Args = func(c *cobra.Command, args []string) error {
		to, _ := c.Flags().GetString("to")
		given := func(names ...string) bool { return slices.ContainsFunc(names, c.Flags().Changed) }
		switch dash := c.ArgsLenAtDash(); {
		case finish != "" && (len(args) != 1 || isCutover || given("to", "undo", "dry-run", "stay", "service")):
			return errors.New("with --finish, expected only the tenant")
		case finish != "":
		case !isCutover && (given("drain", "timeout", "without") || dash > 0 && len(args) > 1):
			return errors.New("a command, --drain, --timeout and --without are only for --cutover")
		case !isCutover:
			return optionalName(c, args)
		case to == "" || given("undo", "stay") || dash != 1 && (dash >= 0 || len(args) != 1):
			return errors.New("expected TENANT --to DOMAIN --cutover -- COMMAND, without --undo and --stay")
		case dash == len(args):
			return errors.New("the command is missing after --")
		}
		return nil
	}
	list, move := a.op("GET /moves"), a.op("POST /tenants/{tenant}/move")
	caller := newCaller(c, move, "tenant")
	c.Flags().BoolVar(&undo, "undo", false, "reverse the last move, also one by --undo")
	c.Flags().BoolVar(&isCutover, "cutover", false, "pause the tenant, run the command, and move all its requests at once")
	c.Flags().StringVar(&finish, "finish", "", "finish the cutover with this `id`, whose command has succeeded")
	c.Flags().Lookup("to").Usage = "the new `domain`"
	c.Flags().Lookup("force").Usage += "; with --cutover also if it lacks hosts, or if a move or the load balancers " +
		"leave the old one in doubt"
	pauseFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		given, op := queryOf(c, "to", "service", "dry-run"), move
		o := &cutover{c: c, cl: caller.client, output: caller.output, tenant: c.Flags().Arg(0), to: given.Get("to"),
			id: finish}
		switch {
		case isCutover:
			return o.run(args[1:], given.Has("dry_run"))
		case finish != "":
			v, err := o.finish(func() {})
			if err != nil {
				return err
			}
			return o.print("has moved", &v)
		case len(args) == 0 && (given.Has("to") || given.Has("service") || undo):
			return errors.New("the tenant is missing; expected its name, such as acme.com")
		case len(args) == 0:
			op = list
		case given.Has("to") == undo:
			return errors.New("expected either --to DOMAIN or --undo")
		}
		var v order.MoveList
		return caller.send(op, args, &v, func(w io.Writer) error {
			printMoves(w, &v)
			return nil
		})
	}
	return c
}

func printMoves(w io.Writer, v *order.MoveList) {
	if len(v.Moves) == 0 {
		fmt.Fprintln(w, "no tenant is moving")
	}
	for _, m := range v.Moves {
		verb := "moves"
		if v.DryRun {
			verb = "would move"
		}
		fmt.Fprintf(w, "%s %s from %s to %s; sessions may stay in %s until %s\n", printable(m.Tenant), verb, printable(m.From), printable(m.To), printable(m.From), m.StayTill.Local().Format(time.DateTime))
		if len(m.Services) > 0 {
			fmt.Fprintln(w, "  service: "+printable(strings.Join(m.Services, ", ")))
		}
		if !m.Begun && !v.DryRun {
			fmt.Fprintln(w, "  not begun: it waits until all connected load balancers know it (see jetway peers)")
		}
		if m.OldRequests+m.NewRequests > 0 {
			fmt.Fprintf(w, "  %d requests to the new domain, %d to the old one", m.NewRequests, m.OldRequests)
			if m.LastOld != nil {
				fmt.Fprintf(w, ", the last one %s ago", time.Since(*m.LastOld).Round(time.Second))
			}
			fmt.Fprintln(w)
		}
		for _, note := range m.Notes {
			fmt.Fprintln(w, "  "+printable(note))
		}
	}
}
