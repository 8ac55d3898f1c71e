package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/cli/show"
	"jetway/app/order"
	"jetway/balancer"
)

func (a api) servicesCommand() *cobra.Command {
	return a.generate(&cobra.Command{
		Use:   "services",
		Short: "Show services and their domains",
		Long: `Shows all domains of all services: hosts, tenants, members, load, and response
times.`,
		Example: "  jetway services\n  jetway services -o json | jq -r '.domains[] | select(.up == 0) | .domain'",
	}, call[admin.ClusterList]{Route: "GET /domains", Print: func(w io.Writer, v *admin.ClusterList) error {
		t := newTable(w, "SERVICE", "DOMAIN", "SUB-DOMAIN", "TENANTS", "HOSTS", "UP", "IN FLIGHT", "P50", "P99", "5XX")
		for _, d := range v.Domains {
			t.row(d.Service, d.Domain, d.SubDomain, d.Tenants(), strings.Join(d.Hosts, " "), fmt.Sprintf("%d/%d", d.MembersUp, d.Members), d.InFlight,
				show.BucketLimit(d.P50), show.BucketLimit(d.P99), d.Responses["5xx"])
		}
		return t.flush()
	}})
}

func (a api) sessionsCommand() *cobra.Command {
	c := a.generate(&cobra.Command{
		Use:   "sessions",
		Short: "Count learned sessions",
		Long: `Shows how many sessions a running Jetway has learned, in total and by member.
Jetway does not store sessions of affinity mode cookie, so they are not counted.
A deleted session keeps its place in the total until it would have expired.
To find a single session of any mode, use "jetway sessions find".`,
		Example: "  jetway sessions\n  jetway sessions find http://as.example.com/ --cookie -",
	}, call[admin.SessionStats]{Route: "GET /sessions", Print: func(w io.Writer, v *admin.SessionStats) error {
		fmt.Fprintf(w, "sessions   %d of at most %d, of %d tenants\n", v.Sessions, v.Max, v.Tenants)
		fmt.Fprintf(w, "so far     learned %d, expired %d, deleted %d, evicted %d, refused %d, from peers %d\n",
			v.Learned, v.Expired, v.Deleted, v.Evicted, v.Refused, v.FromPeers)
		if v.InBrowsers {
			fmt.Fprintln(w, "cookies    browsers keep the sessions of affinity mode cookie; they are not counted here")
		}
		fmt.Fprintln(w)
		t := newTable(w, "DOMAIN", "MEMBER", "SESSIONS")
		for _, m := range v.Members {
			t.row(m.Domain, m.Member, m.Sessions)
		}
		return t.flush()
	}})
	c.AddCommand(a.sessionsFind())
	return c
}

func (a api) tenantsTop() *cobra.Command {
	var n int
	c := &cobra.Command{
		Use:   "top",
		Short: "Show the busiest tenants of a running Jetway",
		Long: `Shows the tenants with the most requests since the start, and the state of the
tenant directory. With peers, INSTALLATION is the total of all load balancers.
Each of them reports only its 100 busiest tenants. WAIT has the requests that wait
because the members are busy. OVER LIMIT lacks the refusals of fair sharing, and
both counts lack those of quotas.

With --by, it shows the figures of the last hour on all load balancers, of any
tenant: errors are responses with 5xx, latency is the 99th percentile, and time
is the time at members. An ID that is a text is shown as its derived number.

Outside the store, a renamed tenant keeps its former name here until its next
request, even while it has an open WebSocket.`,
		Example: "  jetway tenants top -n 50\n  jetway tenants top --by errors",
		Args:    noArguments,
	}
	c.Flags().IntVarP(&n, "number", "n", 20, "`number` of tenants, at most 1000")
	return a.withRanking(c, &n, func(w io.Writer, v *admin.TenantsOverview) error {
		state := "up"
		if !v.DirectoryUp {
			state = "DOWN: " + v.LastError
		}
		fmt.Fprintf(w, "directory  %s, %s; %d tenants known\n\n", v.DirectoryKind, printable(state), v.KnownTenants)
		for _, f := range v.Floods {
			fmt.Fprintf(w, "%s floods %s: %s\n\n", printable(f.Tenant), printable(f.Domain), f.Effect())
		}
		head := []any{"TENANT", "ID", "REQUESTS", "OVER LIMIT", "IN FLIGHT", "WAIT"}
		if v.IncludesPeers {
			head = append(head, "INSTALLATION", "OVER LIMIT", "IN FLIGHT")
		}
		t := newTable(w, head...)
		for _, u := range v.Top {
			row := []any{u.Name, tenantIDText(u.ID), u.Requests, u.OverLimit, u.InFlight, u.Waiting}
			if v.IncludesPeers && u.InstallationTotals != nil {
				row = append(row, u.InstallationTotals.Requests, u.InstallationTotals.OverLimit, u.InstallationTotals.InFlight)
			}
			t.row(row...)
		}
		t.row("all others", "", v.Others.Requests, v.Others.OverLimit)
		return t.flush()
	})
}

func (a api) tenantsShow() *cobra.Command {
	c := &cobra.Command{
		Use:   "show NAME",
		Short: "Show one tenant and where its requests go",
		Long: `Shows the ID and the plan of a tenant, its domain for each host, its quotas, and
its figures of the last hour on all load balancers. The running Jetway looks up
the tenant as it does for a request.

No note says that figures are missing if a peer has another ID for the name, or has
been away since the start. The amounts of a quota are all shown as the tenant's
own, even if some are those of its plan. The times of paths have only the
handshake of a WebSocket. An operator's state hides that of the directory, here
and in "jetway explain", although both count.`,
		Example: "  jetway tenants show acme.com",
		Args:    requireTenantName,
	}
	return a.generate(c, call[admin.TenantView]{Route: "GET /tenants/{tenant}", Args: []string{"tenant"},
		Omits:  []string{"day"},
		Values: func(args []string) ([]string, error) { return []string{nameInPath(args[0])}, nil },
		Print: func(w io.Writer, v *admin.TenantView) error {
			if v.State == "failed" {
				v.Warnings = append(v.Warnings, `the directory is unavailable for this name, so its state, plan and `+
					`domains can be others; see "jetway status"`)
			}
			printTenantWarnings(c.ErrOrStderr(), v.Warnings)
			return printTenant(w, v)
		}})
}

func printTenant(w io.Writer, v *admin.TenantView) error {
	fmt.Fprintf(w, "%s  %s", v.Name, v.State)
	if v.ID != 0 {
		fmt.Fprintf(w, ", id %s", cmp.Or(printable(v.TextID), tenantIDText(v.ID)))
	}
	if v.Plan != "" {
		fmt.Fprintf(w, ", plan %s", printable(v.Plan))
	}
	if v.Sites != nil {
		fmt.Fprintf(w, ", only at %s", printable(strings.Join(v.Sites, ", ")))
	}
	if v.From != "" {
		fmt.Fprintf(w, "\n%s, set by the %s", printable(v.Standing.Text()), printable(v.From))
	}
	if v.Pause != nil {
		fmt.Fprint(w, "\n"+printable(pauseText(v.Pause)))
	}
	if len(v.Hosts) > 0 {
		fmt.Fprint(w, "\nhosts: "+printable(cellOfHosts(v.Hosts)))
	}
	for i := range v.HostStates {
		for _, line := range order.HostLines(&v.HostStates[i]) {
			fmt.Fprint(w, "\n"+printable(line))
		}
	}
	for _, conflict := range v.Conflicts {
		fmt.Fprint(w, "\n"+printable(order.ConflictText(conflict)))
	}
	fmt.Fprintln(w)
	t := newTable(io.Discard) // a token for one tenant sees no routes
	if len(v.Routes) > 0 {
		fmt.Fprintln(w)
		t = newTable(w, "SERVICE", "HOST", "DOMAIN", "SUB-DOMAIN", "PLACED BY", "STATE")
	}
	for _, d := range v.Routes {
		domain := d.Domain
		if d.MissingDomain != "" {
			domain = d.MissingDomain + " does not exist: 503"
		} else if domain == "" && d.Host != "" { // a token for one tenant sees no places
			domain = "none: 404"
		}
		state := stateText(d.State)
		if d.State == nil && (v.State == "unknown" || v.State == "inactive" || v.State == "failed") {
			state = v.State
		}
		if d.ServiceClosed {
			state += "; the service is in maintenance"
		}
		for _, rule := range d.Rules {
			t.row(d.Service, d.Host, strings.Join(rule.Domains, " or "), "-", "rule for "+rule.Conditions, state)
		}
		if !slices.ContainsFunc(d.Rules, func(r balancer.Detour) bool { return r.MatchesAll }) {
			t.row(d.Service, d.Host, domain, d.SubDomain, string(d.PlacedBy), state)
		}
	}
	err := t.flush()
	if len(v.SettingsInEffect) > 0 || v.SettingsProblem != "" {
		fmt.Fprintln(w)
	}
	sayTenantSettings(func(what, format string, args ...any) {
		fmt.Fprintf(w, "%-10s %s\n", what, printable(fmt.Sprintf(format, args...)))
	}, v.SettingsInEffect, v.SettingsProblem)
	return errors.Join(err, printTenantFigures(w, v))
}
