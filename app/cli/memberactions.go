package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/balancer"
)

// memberActionCommand makes c call the route of verb for each member, and warn if that leaves a domain without one.
// members returns their IDs. more are the parameters that the arguments after the first one give.
func (a api) memberActionCommand(c *cobra.Command, verb string, members func(args []string) []string,
	more ...string) *cobra.Command {
	op := a.op("POST /members/{member}/" + verb)
	caller := newCaller(c, op, append([]string{"member"}, more...)...)
	c.RunE = func(c *cobra.Command, args []string) error {
		var domains []string
		var notPrinted error
		op, ids := op, members(args)
		if zone, _ := c.Flags().GetString("zone"); zone != "" {
			op, ids, caller.args = a.op("POST /zones/{zone}/"+verb), []string{zone}, []string{"zone"}
		}
		for _, id := range ids {
			if domain, path, isSocket := strings.Cut(id, balancer.SocketPrefix+"/"); isSocket { // as in the configuration
				id = domain + balancer.SocketHost(path)
			} else if _, address, hasScheme := strings.Cut(id, "://"); hasScheme {
				id = strings.TrimSuffix(address, "/")
			}
			var v order.MembersResponse
			err := caller.send(op, append([]string{id}, args[len(args)-len(more):]...), &v, func(w io.Writer) error {
				printChange(w, &v)
				return nil
			})
			if err != nil && v.Members == nil { // else only the output has failed
				return err
			}
			notPrinted = cmp.Or(notPrinted, err)
			for _, m := range v.Members {
				domains = append(domains, m.Domain)
			}
		}
		if dry, _ := c.Flags().GetBool("dry-run"); caller.output != outputJSON && !dry && len(domains) > 0 {
			caller.warnIfEmpty(c, domains)
		}
		return notPrinted
	}
	return c
}

// warnIfEmpty says which of these domains have no member any more that gets new requests.
func (cl *client) warnIfEmpty(c *cobra.Command, domains []string) {
	var v admin.Overview
	cl.callJSON(c.Context(), http.MethodGet, "/api/v1/overview", &v) // after an error, there is no warning; the command has worked
	for _, k := range v.Clusters {
		if k.MembersUp == 0 && !k.Elastic && slices.Contains(domains, k.Domain) {
			fmt.Fprintf(c.ErrOrStderr(), "warning: no member is up in %s now; see \"jetway members\"\n", printable(k.Domain+"/"+k.SubDomain))
		}
	}
}

func printChange(w io.Writer, v *order.MembersResponse) {
	for _, m := range v.Members {
		state := m.State
		if m.EjectedUntil != nil {
			state = "ejected until " + m.EjectedUntil.Local().Format(time.DateTime)
			if m.State != balancer.StateEjected {
				state += " and " + m.State // draining has no end
			}
		}
		would := ""
		if v.DryRun {
			would = "; nothing was changed"
		}
		if m.Domain == balancer.SiteDomain+m.ID { // it stands for the whole site
			fmt.Fprintf(w, "site %s is %s%s\n", printable(m.ID), state, would)
			continue
		}
		fmt.Fprintf(w, "%s is %s, weight %d, %d requests in flight%s\n", printable(m.Domain+"/"+m.ID), state, m.Weight, m.InFlight, would)
	}
}

func allArgs(args []string) []string { return args }

func (a api) weightCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "weight MEMBER WEIGHT",
		Short: "Change a member's share of the load",
		Long: `Sets the weight of a member, from 1 to 1000. With 0, the member gets its
announced weight again; "jetway drain" ends its traffic. Peers share this setting,
and it survives a restart.`,
		Example: "  jetway weight w1 10\n  jetway weight as.shared.domain/w1 0",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 || args[0] == "" {
				return errors.New("expected a member and a weight")
			}
			if n, err := strconv.Atoi(args[1]); err != nil || n < 0 || n > 1000 {
				return fmt.Errorf("invalid weight %q; expected 1 to 1000, or 0 for the announced weight", args[1])
			}
			return nil
		},
	}
	return a.memberActionCommand(c, "weight", func(args []string) []string { return args[:1] }, "weight")
}

func (a api) ejectCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "eject MEMBER...",
		Short: "Stop using members for a limited time",
		Long: `Stops using members for a limited time. They get no requests, and their sessions
move to other members. To keep the sessions, use "jetway drain" instead.

Peers follow only until their own check of it passes, and for at most 10
seconds. So run the command on each load balancer.
A restart ends it, and so can a change of the addresses of a host name.`,
		Example: "  jetway eject w1 --for 10m",
		Args:    requireMembers,
	}
	return a.memberActionCommand(c, "eject", allArgs)
}

func (a api) restoreCommand() *cobra.Command {
	return a.memberActionCommand(&cobra.Command{
		Use:   "restore MEMBER...",
		Short: "End the ejection of members",
		Long: `Ends the ejection of members, whether Jetway or an operator has ejected them.
Drained members stay drained.`,
		Example: "  jetway restore w1",
		Args:    requireMembers,
	}, "restore", allArgs)
}

func (a api) scaleCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "scale DOMAIN[/SUB-DOMAIN] [SIZE]",
		Short: "Show or set the size of a domain",
		Long: `Sets the number of members of an elastic domain. Autoscaling is off for this
domain until you use --release. Without SIZE, the command shows all elastic
domains and the last decisions.

A peer that starts alone with a new folder lacks this size, and can stop members.`,
		Example: "  jetway scale\n  jetway scale as.shared.domain 4\n  jetway scale as.shared.domain/mgt --release",
		Args: func(c *cobra.Command, args []string) error {
			release, _ := c.Flags().GetBool("release")
			if len(args) > 2 || release && len(args) != 1 {
				return errors.New("expected a domain and a size, or a domain and --release")
			}
			if len(args) == 1 && !release {
				return errors.New("the size is missing; expected a number, or --release")
			}
			if len(args) > 0 && (args[0] == "" || strings.HasPrefix(args[0], "/") || strings.HasSuffix(args[0], "/")) {
				return fmt.Errorf("invalid domain %q; expected DOMAIN or DOMAIN/SUB-DOMAIN", args[0])
			}
			if len(args) == 2 {
				if n, err := strconv.Atoi(args[1]); err != nil || n < 0 {
					return fmt.Errorf("invalid size %q; expected a number of members", args[1])
				}
			}
			return nil
		},
	}
	list, scale := a.op("GET /autoscale"), a.op("POST /domains/{domain}/{sub_domain}/scale")
	caller := newCaller(c, scale, "domain", "sub_domain", "size")
	c.RunE = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			var v admin.AutoscaleList
			return caller.send(list, nil, &v, func(w io.Writer) error { return printScaling(w, &v) })
		}
		domain, sub, _ := strings.Cut(args[0], "/")
		sub, done := cmp.Or(sub, "worker"), "autoscaling is on again"
		if len(args) == 2 {
			done = "size set to " + args[1] + "; autoscaling is off until --release"
		}
		return caller.send(scale, append([]string{domain, sub}, args[1:]...), &order.ScaleResponse{},
			func(w io.Writer) error {
				fmt.Fprintf(w, "%s/%s: %s\n", domain, sub, done)
				return nil
			})
	}
	return c
}

func printScaling(w io.Writer, v *admin.AutoscaleList) error {
	t := newTable(w, "DOMAIN", "SUB-DOMAIN", "POLICY", "MIN", "MAX", "READY", "BOOTING", "STOPPING", "DESIRED", "DEMAND", "REMARK")
	for _, d := range v.Domains {
		remark := strings.TrimSpace(d.Paused + " " + d.Reason)
		if d.ScaleDownBlocked != "" && d.ManualSize == nil {
			remark = strings.TrimSpace(remark + " (no member is stopped: " + d.ScaleDownBlocked + ")")
		}
		if len(d.Lost) > 0 {
			remark = "lost: " + strings.Join(d.Lost, ", ") + "; " + remark
		}
		t.row(d.Domain, d.SubDomain, d.Policy, d.Min, d.Max, d.Ready, d.Booting, d.Stopping, d.Desired, fmt.Sprintf("%.1f", d.Demand), remark)
	}
	if err := t.flush(); err != nil || len(v.Decisions) == 0 {
		return err
	}
	fmt.Fprintln(w)
	t = newTable(w, "TIME", "DOMAIN", "SUB-DOMAIN", "DESIRED", "RESULT", "FORMULA", "REASON")
	for _, d := range v.Decisions[:min(len(v.Decisions), 20)] {
		t.row(d.Time.Local().Format(time.TimeOnly), d.Domain, d.SubDomain, d.Desired, d.Result, d.Formula, d.Reason)
	}
	return t.flush()
}

func (a api) logLevelCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Show or change what a running Jetway logs",
		Long: `Shows the lowest level that a running Jetway logs, or changes it until Jetway
restarts: debug, info, warn or error.`,
		Example: "  jetway log-level\n  jetway log-level debug",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return errors.New("expected one level")
			}
			if len(args) == 1 {
				_, err := daemon.ParseLevel(args[0])
				return err
			}
			return nil
		},
	}
	return a.generate(c, call[admin.LogLevel]{Route: "POST /log-level", Args: []string{"level"}, List: "GET /log-level",
		Print: func(w io.Writer, v *admin.LogLevel) error {
			fmt.Fprintln(w, printable(v.Level))
			return nil
		}})
}
