package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"jetway/app/order"
	"jetway/app/release"
	"jetway/balancer"
	"jetway/internal/value"
)

// releaseCommand returns the command "release".
func (a api) releaseCommand() *cobra.Command {
	start := a.releaseOrder("start", "Begin to take the tenants of a service to another domain",
		`Takes some tenants of a service to the domain with its new version. Their new
sessions begin there, and existing ones stay in the old domain until they end.

With --steps, Jetway compares the errors and times of each tenant with its own
before. It advances by itself, and goes back by itself if they get worse or the
new domain has no member. Without, you advance, finish or abort the release.

Scripts and styles without a tenant follow the last page that a browser has
loaded from the host, also in another tab or by a prefetch.

It goes back to an empty elastic domain without testing whether its members can
start.`,
		`  jetway release start shop --to shop-v2 --steps 1,10,50,100 --every 10m --wait
  jetway release start shop --to shop-v2 --tenants acme.com --plans free --percent 5 --dry-run`)
	c := commandGroup("release", "Take the tenants of a service to a new version, step by step", start,
		a.releaseOrder("advance", "Add tenants to a release",
			`Adds tenants to a release: those that you name, or else those of its next step.
No tenant goes back.`, "  jetway release advance shop\n  jetway release advance shop --percent 25"),
		a.releaseOrder("abort", "Take a release back",
			"Takes all tenants back to the old domain at once, also their sessions.\n"+
				"WebSockets and streams at the new version are closed.",
			"  jetway release abort shop"),
		a.releaseOrder("finish", "Give the new domain all tenants of the old one",
			`Gives the new domain all tenants of the old one. Afterwards, move its members
to the old domain in the configuration, and remove the new domain. With gossip,
first run new members in both domains and stop the old version: the new domain
gets the requests until a reload removes it. If you only remove it, its tenants
return to the old version without a warning.`, "  jetway release finish shop"),
		a.releaseStatus())
	c.Long = `Takes the tenants of a service from one domain to another one, which has a new
version. A tenant never sees both versions in turn, unless it has a session at
only one of two sub-domains. With peers, run the commands on one of them.`
	c.Example = "  jetway release start shop --to shop-v2 --steps 1,10,50,100\n  jetway release status"
	return c
}

// refuseEmptyChoice returns an error if all flags that are given are empty or 0. The release would take its next step.
func refuseEmptyChoice(flags *pflag.FlagSet) (err error) {
	hasValue := false
	for _, name := range []string{"percent", "plans", "tenants"} {
		f := flags.Lookup(name)
		switch words := value.List(strings.Trim(f.Value.String(), `[]"`)); {
		case name == "percent" && len(words) == 1 && isZeroPercent(words[0]):
			err = errors.New("--percent 0 adds no tenant; for the next step, leave it out")
		case len(words) > 0:
			hasValue = true
		case f.Changed && err == nil:
			err = fmt.Errorf("--%s is empty; for the next step, leave it out", f.Name)
		}
	}
	if hasValue {
		return nil
	}
	return err
}

func isZeroPercent(word string) bool {
	n, err := strconv.ParseFloat(strings.TrimSuffix(word, "%"), 64)
	return err == nil && n == 0
}

const waitUsage = "wait until the release ends, and exit with 1 if it is taken back"

func (a api) releaseOrder(verb, short, long, example string) *cobra.Command {
	c := &cobra.Command{Use: verb + " SERVICE", Short: short, Long: long, Example: example}
	if verb == "start" {
		c.Flags().Bool("wait", false, waitUsage)
	}
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case len(args) != 1 || args[0] == "":
			return errors.New(`expected the name of one service, see "jetway services"`)
		case verb == "start" && !c.Flags().Changed("to"):
			return errors.New("--to is missing; expected the domain with the new version")
		case verb == "advance":
			return refuseEmptyChoice(c.Flags())
		}
		return nil
	}
	return a.releaseCall(c, "POST /services/{service}/release/"+verb)
}

// releaseCall completes a command that prints releases. With the flag --wait, it then follows that of its service.
func (a api) releaseCall(c *cobra.Command, route string) *cobra.Command {
	return a.generate(c, call[order.ReleaseList]{Route: route, Args: []string{"service"}, Print: printReleases,
		Then: func(cl *client, v *order.ReleaseList) error {
			if wait, _ := c.Flags().GetBool("wait"); wait && !v.DryRun {
				return awaitRelease(c, cl, c.Flags().Arg(0), v)
			}
			return nil
		}})
}

func (a api) releaseStatus() *cobra.Command {
	c := &cobra.Command{Use: "status [SERVICE]", Short: "Show releases, with old beside new", Long: "Shows the last release of each service, with the figures of its current step.\n\nThe time of its reason is that of the last change, which can be later.",
		Example: "  jetway release status\n  jetway release status shop --wait"}
	wait := c.Flags().Bool("wait", false, waitUsage)
	c.Args = func(_ *cobra.Command, args []string) error {
		if len(args) > 1 || *wait && len(args) == 0 {
			return errors.New("expected the name of one service")
		}
		return nil
	}
	return a.releaseCall(c, "GET /releases")
}

// awaitRelease reports each step until the release that a command has shown ends. The load balancer may restart meanwhile.
func awaitRelease(c *cobra.Command, cl *client, service string, first *order.ReleaseList) error {
	const patience = time.Minute
	shown, path := "", withQuery("/api/v1/releases", url.Values{"service": {service}})
	isSame := func(a, b release.Status) bool { // both sides of a partition can give a number
		return a.Number == b.Number && a.Name == b.Name && a.To == b.To
	}
	for answered := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		var v order.ReleaseList
		if _, err := cl.callJSON(c.Context(), http.MethodGet, path, &v); err != nil {
			if time.Since(answered) > patience {
				return err
			}
			continue
		}
		answered = time.Now()
		if len(v.Releases) == 0 || len(first.Releases) == 0 || !isSame(v.Releases[0], first.Releases[0]) {
			return fmt.Errorf("service %s does not have this release", service)
		}
		s := &v.Releases[0]
		line := fmt.Sprintf("%g%%", s.Percent)
		switch {
		case s.State == balancer.Aborted:
			return errors.New("the release was taken back at " + line + ": " + printable(s.Reason))
		case s.State == balancer.Finished:
			fmt.Fprintln(c.ErrOrStderr(), strings.Join(append([]string{"finished"}, s.Notes...), "; "))
			return nil
		case s.Progress == nil:
		case line+string(s.Progress.Verdict) != shown:
			shown = line + string(s.Progress.Verdict)
			fmt.Fprintf(c.ErrOrStderr(), "%s  %s: %s\n", time.Now().Format(time.TimeOnly), line, printable(s.Progress.Detail+emptyStepNote(s)))
		}
	}
}

// emptyStepNote says what to do if a release can wait forever, because it has taken no tenant.
func emptyStepNote(s *release.Status) string {
	namesSome := slices.ContainsFunc(s.Stages, func(s balancer.Stage) bool { return len(s.Tenants) > 0 }) // the figures can be from before that
	if p := s.Progress; namesSome || p.Verdict != release.Unknown || p.Shares.Tenants == 0 || p.Shares.TenantsTaken > 0 {
		return ""
	}
	return fmt.Sprintf(`; this step has no tenant, so go on with "jetway release advance %s", or add one with --tenants`, s.Service)
}

func printReleases(w io.Writer, v *order.ReleaseList) error {
	if len(v.Releases) == 0 {
		fmt.Fprintln(w, "there is no release")
	}
	for i := range v.Releases {
		s := &v.Releases[i]
		state := map[balancer.ReleaseState]string{balancer.Running: "at %g%%", balancer.Finished: "finished at %g%%", balancer.Aborted: "taken back at %g%%"}[s.State]
		if v.DryRun {
			state = "would be " + state
		}
		fmt.Fprintf(w, "%s: release %s from %s to %s, %s\n", printable(cmp.Or(strings.Join(s.Services, " and "), s.Service)), printable(s.Name), printable(s.From), printable(s.To), fmt.Sprintf(state, s.Percent))
		if err := printRelease(w, s); err != nil {
			return err
		}
	}
	return nil
}

func printRelease(w io.Writer, s *release.Status) error {
	say := func(format string, args ...any) { fmt.Fprintln(w, "  "+printable(fmt.Sprintf(format, args...))) }
	var tenants, plans []string
	for _, stage := range s.Stages {
		tenants, plans = append(tenants, stage.Tenants...), append(plans, stage.Plans...)
	}
	for _, l := range []struct {
		kind  string
		names []string
	}{{"tenants", tenants}, {"plans", plans}} {
		if names := slices.Compact(slices.Sorted(slices.Values(l.names))); len(names) > 10 {
			say("with the %s %s and %d more", l.kind, strings.Join(names[:10], ", "), len(names)-10)
		} else if len(names) > 0 {
			say("with the %s %s", l.kind, strings.Join(names, ", "))
		}
	}
	if s.Reason != "" {
		say("%s: %s", s.Changed.Local().Format(time.DateTime), s.Reason)
	} else if s.NextAt != nil {
		next := "the next one"
		if s.Percent == 100 {
			next = "it finishes"
		}
		say("steps %s; %s not before %s", strings.ReplaceAll(strings.Trim(fmt.Sprint(s.Steps), "[]"), " ", ", "), next, s.NextAt.Local().Format(time.DateTime))
	}
	if p := s.Progress; p != nil {
		if shares := p.Shares; s.State == balancer.Running {
			say("takes %d of %d tenants (%.1f%%) and %.1f%% of the traffic (%d requests in the last 30 minutes), as of the start of this step", shares.TenantsTaken, shares.Tenants,
				100*float64(shares.TenantsTaken)/float64(max(shares.Tenants, 1)), 100*shares.RequestsTaken/float64(max(shares.Requests, 1)), shares.Requests)
		}
		if p.Verdict != "" && s.State == balancer.Running {
			say("%s: %s", p.Verdict, p.Detail+emptyStepNote(s))
		}
		if len(p.WorseTenants) > 0 {
			say("much worse than before: %s", strings.Join(p.WorseTenants, ", "))
		}
		if p.Verdict != "" {
			table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
			fmt.Fprintln(table, "  IN THIS STEP\tREQUESTS\tFAILED\tMEDIAN\tP99")
			for i, side := range []release.Side{p.Old, p.New} {
				fmt.Fprintf(table, "  %s\t%d\t%.1f%%\t%.1f ms\t%.1f ms\n", printable([]string{s.From, s.To}[i]), side.Requests, 100*float64(side.Failed)/float64(max(side.Requests, 1)), 1000*side.Median, 1000*side.P99)
			}
			if err := table.Flush(); err != nil {
				return err
			}
		}
	}
	for _, note := range s.Notes {
		say("%s", note)
	}
	return nil
}
