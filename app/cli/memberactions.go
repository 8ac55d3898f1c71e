package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/command"
)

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

// memberActionCommand makes c send verb to the API for each member. members
// returns their IDs, query the parameters.
func memberActionCommand(c *cobra.Command, verb string, members func(args []string) []string, query func(args []string) url.Values) *cobra.Command {
	var output outputFormat
	var dry bool
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.Flags().BoolVar(&dry, "dry-run", false, "show the members that would change, and change nothing")
	c.RunE = func(c *cobra.Command, args []string) error {
		q := url.Values{}
		if query != nil {
			q = query(args)
		}
		if dry {
			q.Set("dry_run", "1")
		}
		var domains []string
		var notPrinted error
		kind, ids := "members", members(args)
		if zone, _ := c.Flags().GetString("zone"); zone != "" {
			kind, ids = "zones", []string{zone}
		}
		command.SurviveClosedPipes()
		for _, id := range ids {
			if domain, path, isSocket := strings.Cut(id, balancer.SocketPrefix+"/"); isSocket { // as in the configuration
				id = domain + balancer.SocketHost(path)
			} else if _, address, hasScheme := strings.Cut(id, "://"); hasScheme {
				id = strings.TrimSuffix(address, "/")
			}
			var v order.MembersResponse
			err := cl.callAndPrint(c, output, http.MethodPost, withQuery("/api/v1/"+kind+"/"+escapePathSegment(id)+"/"+verb, q), &v, func() error {
				printChange(c.OutOrStdout(), &v)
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
		if output != outputJSON && !dry && len(domains) > 0 {
			cl.warnIfEmpty(c, domains)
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

func weightCommand() *cobra.Command {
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
	return memberActionCommand(c, "weight", func(args []string) []string { return args[:1] },
		func(args []string) url.Values { return url.Values{"weight": {args[1]}} })
}

func ejectCommand() *cobra.Command {
	var span time.Duration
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
	c.Flags().DurationVar(&span, "for", 5*time.Minute, "`time` until Jetway uses them again, at most 24h")
	return memberActionCommand(c, "eject", allArgs, func([]string) url.Values { return url.Values{"for": {span.String()}} })
}

func restoreCommand() *cobra.Command {
	return memberActionCommand(&cobra.Command{
		Use:   "restore MEMBER...",
		Short: "End the ejection of members",
		Long: `Ends the ejection of members, whether Jetway or an operator has ejected them.
Drained members stay drained.`,
		Example: "  jetway restore w1",
		Args:    requireMembers,
	}, "restore", allArgs, nil)
}

func scaleCommand() *cobra.Command {
	var release bool
	c := &cobra.Command{
		Use:   "scale DOMAIN[/SUB-DOMAIN] [SIZE]",
		Short: "Show or set the size of a domain",
		Long: `Sets the number of members of an elastic domain. Autoscaling is off for this
domain until you use --release. Without SIZE, the command shows all elastic
domains and the last decisions.

A peer that starts alone with a new folder lacks this size, and can stop members.`,
		Example: "  jetway scale\n  jetway scale as.shared.domain 4\n  jetway scale as.shared.domain/mgt --release",
		Args: func(_ *cobra.Command, args []string) error {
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
	var output outputFormat
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.Flags().BoolVar(&release, "release", false, "switch autoscaling on again")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			var v admin.AutoscaleList
			return cl.callAndPrint(c, output, http.MethodGet, "/api/v1/autoscale", &v, func() error { return printScaling(c.OutOrStdout(), &v) })
		}
		domain, sub, both := strings.Cut(args[0], "/")
		if !both {
			sub = "worker"
		}
		q := url.Values{"release": {"1"}}
		if !release {
			q = url.Values{"size": {args[1]}}
		}
		path := "/api/v1/domains/" + escapePathSegment(domain) + "/" + escapePathSegment(sub) + "/scale?" + q.Encode()
		return cl.callAndPrint(c, output, http.MethodPost, path, &order.ScaleResponse{}, func() error {
			if release {
				fmt.Fprintf(c.OutOrStdout(), "%s/%s: autoscaling is on again\n", domain, sub)
			} else {
				fmt.Fprintf(c.OutOrStdout(), "%s/%s: size set to %s; autoscaling is off until --release\n", domain, sub, args[1])
			}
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

func logLevelCommand() *cobra.Command {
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
	var output outputFormat
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, args []string) error {
		var v admin.LogLevel
		method, body := http.MethodGet, any(nil)
		if len(args) == 1 {
			method, body = http.MethodPost, admin.LogLevel{Level: args[0]}
		}
		text, err := cl.callWithBody(c.Context(), method, "/api/v1/log-level", body)
		if err != nil {
			return err
		}
		if output == outputJSON {
			_, err := c.OutOrStdout().Write(text)
			return err
		}
		if err := json.Unmarshal(text, &v); err != nil {
			return fmt.Errorf("invalid response from %s: %w", cl.baseURL, err)
		}
		fmt.Fprintln(c.OutOrStdout(), printable(v.Level))
		return nil
	}
	return c
}
