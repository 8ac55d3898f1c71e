package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/cli/show"
	"jetway/balancer"
	"jetway/discovery/gossip"
)

func (a api) statusCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the state of a running Jetway",
		Long: `Shows the state, listeners, configuration and domains of a running Jetway.

If something is wrong, the first lines say what, the worst problem first. Each
names the command that shows more. Warnings follow below the state. Without the
section standby, it does not name a former peer that has stopped before it could
hand over its usage, tenants and orders; only "jetway usage" does.

A domain can count as failing for ten more seconds after it has a member again.
Times without a zone are local. An expired certificate can be named twice.
So can a peer that has been away since the start: by its address and by its name.`,
		Example: `  jetway status
  jetway status --admin 127.0.0.1:9281 -o json`,
		Args: noArguments,
	}
	op := a.op("GET /overview")
	caller := newCaller(c, op)
	c.RunE = func(*cobra.Command, []string) error {
		var v admin.Overview
		return caller.send(op, nil, &v, func(w io.Writer) error {
			if err := printOverview(w, &v, time.Now()); err != nil {
				return err
			}
			login := `run "jetway dashboard"`
			if caller.ownCredentials {
				login = "enter your token"
			}
			_, err := fmt.Fprintf(w, "\nThe dashboard shows more: %s/\nTo log in to it, %s.\n", caller.baseURL, login)
			return err
		})
	}
	return c
}

func printOverview(w io.Writer, v *admin.Overview, now time.Time) error {
	state := string(v.State)
	if v.Reason != "" {
		state += ": " + v.Reason
	}
	loaded := "loaded"
	if !v.LastReload.OK {
		loaded = "NOT reloaded, still using the previous one:"
	}
	fmt.Fprintf(w, "%s  jetway %s, pid %d, up %s\n", printable(v.Name), v.Build.Version, v.PID, now.Sub(v.Started).Round(time.Second))
	for _, p := range v.Problems {
		fmt.Fprintf(w, "PROBLEM    %s; see \"%s\"\n", printable(firstLine(errors.New(p.Text))), p.Command)
	}
	fmt.Fprintf(w, "state      %s; %d requests in flight\n", printable(state), v.InFlight)
	if h := v.Standby; h != nil {
		if h.ActiveKnown {
			fmt.Fprintf(w, "address    %s\n", printable(strings.TrimSpace(h.VirtualAddress+" held by "+cmp.Or(strings.Join(h.AddressHolders, ", "), "no connected load balancer"))))
		}
		fmt.Fprintf(w, "standby    %s\n", strings.TrimPrefix(describeHealth(h), "ready, "))
	}
	if z := v.Zone; z != nil {
		line := z.Name
		if z.SameZone != nil {
			line += fmt.Sprintf("; %.0f%% of the requests stay in it", 100**z.SameZone)
		}
		fmt.Fprintf(w, "zone       %s\n", printable(line))
	}
	if len(v.Sites) > 0 {
		var sites []string
		for _, s := range v.Sites {
			here := ""
			if s.Own {
				here = " (this one)"
			}
			sites = append(sites, s.Name+here+" "+s.State)
		}
		fmt.Fprintf(w, "sites      %s\n", printable(strings.Join(sites, ", ")))
	}
	fmt.Fprintf(w, "listeners  %s\n", strings.Join(v.Listeners, "  "))
	if len(v.HTTP3Listeners) > 0 {
		fmt.Fprintf(w, "http3      %s\n", strings.Join(v.HTTP3Listeners, "  "))
	}
	fmt.Fprintf(w, "sockets    %s\n", printable(v.EventLoops))
	fmt.Fprintf(w, "config     %s, version %s, %s %s\n", printable(v.ConfigFile), v.ConfigVersion, loaded, v.LastReload.Time.Local().Format(time.DateTime))
	if v.LastReload.Error != "" {
		fmt.Fprintf(w, "           %s\n", strings.ReplaceAll(strings.TrimSpace(v.LastReload.Error), "\n", "\n           "))
	}
	for _, peer := range v.PeersWithOtherConfig {
		fmt.Fprintf(w, "           DIFFERS: %s\n", printable(peer))
	}
	for _, warning := range v.Warnings {
		fmt.Fprintf(w, "warning    %s\n", printable(warning))
	}
	if g := v.Gossip; g != nil {
		fmt.Fprintf(w, "gossip     %s\n", printable(gossipLine(g)))
	}
	fmt.Fprintln(w)
	t := newTable(w, "SERVICE", "DOMAIN", "SUB-DOMAIN", "TENANTS", "HOSTS", "UP", "IN FLIGHT", "2XX", "3XX", "4XX", "5XX", "RETRIES", "SHARING")
	for _, c := range v.Clusters {
		t.row(strings.Join(append([]string{c.Service}, c.OtherServices...), ","), c.Domain, c.SubDomain, c.Tenants(), strings.Join(c.Hosts, " "), fmt.Sprintf("%d/%d", c.MembersUp, c.Members),
			c.InFlight, c.Responses["2xx"], c.Responses["3xx"], c.Responses["4xx"], c.Responses["5xx"], c.Retries, describeSharing(&c))
	}
	if err := t.flush(); err != nil {
		return err
	}
	for _, c := range v.Clusters {
		if c.Sharing != balancer.SharingGiven && c.MemberCapacity > 0 {
			fmt.Fprintf(w, "\nMembers of %s were full at about %d requests. With \"member_capacity: %[2]d\", tenants are protected from the first request of a flood.\n",
				printable(c.Domain+"/"+c.SubDomain), c.MemberCapacity)
		}
	}
	return nil
}

// describeSharing says how a cluster is protected from a flood.
func describeSharing(c *admin.ClusterView) string {
	if c.Sharing == balancer.SharingGiven || c.Sharing == balancer.SharingMeasured {
		return fmt.Sprintf("%s size %d", c.Sharing, c.MemberCapacity)
	}
	return cmp.Or(c.Sharing, "-")
}

func gossipLine(g *gossip.GossipStatus) string {
	if g.Address == "" {
		return "down; " + g.LastError
	}
	line := fmt.Sprintf("%s at %s, alive %d, failed %d, left %d", g.Node, g.Address, g.Nodes.Alive, g.Nodes.Failed, g.Nodes.Left)
	if !g.Encrypted {
		line += ", not encrypted"
	}
	if g.LastError != "" {
		line += "; " + g.LastError
	}
	return line
}

func (a api) membersCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "members",
		Short: "Show the members that a running Jetway knows",
		Long: `Shows all members and their state, and the nodes that Jetway has rejected.

  up        gets requests
  checking  new; its first health check is in progress
  suspect   gossip lost it; used only if no better member is available
  ejected   failed requests a moment ago; gets no requests for a while
  down      failed health checks; gets no requests until they succeed
  draining  gets no new sessions; serves its own unless it is also ejected
  lost      failed and did not come back; shown for an hour
  unused    no service uses its domain and sub-domain

A member with "(backup)" gets requests only if the others cannot carry the load.
SINCE is how long the member has been in this state, REASON is why. CHECKS shows
the health check of each sub-domain: its type, its result and for how long, and
the reason of a failure.`,
		Example: `  jetway members
  jetway members -o json | jq -r '.members[] | select(.state != "up") | .id'`,
	}
	return a.generate(c, call[admin.MemberList]{Route: "GET /members",
		Print: func(w io.Writer, v *admin.MemberList) error { return printMembers(w, v, time.Now()) }})
}

func printMembers(w io.Writer, v *admin.MemberList, now time.Time) error {
	zone := zoneHead(v.Members, func(m *admin.MemberView) string { return m.Zone })
	t := newTable(w, "DOMAIN", "SUB-DOMAIN", "MEMBER", "HOST", "HTTP", "HTTPS", zone, "WEIGHT", "SOURCE", "STATE", "SINCE", "IN FLIGHT", "REQUESTS", "FAILURES", "CHECKS", "REASON")
	for i := range v.Members {
		m := &v.Members[i]
		state := m.State
		if m.Backup {
			state += " (backup)"
		}
		t.row(m.Domain, strings.Join(m.SubDomains, ","), m.ID, m.Host, formatPort(m.HTTP), formatPort(m.HTTPS), cmp.Or(m.Zone, "-"), m.Weight, m.Source,
			state, show.Age(m.Since, now), m.InFlight, m.Requests, m.Failures, checksOf(m, now), cmp.Or(m.Reason, "-"))
	}
	if err := t.flush(); err != nil {
		return err
	}
	if len(v.Rejected) > 0 {
		fmt.Fprintln(w)
		t = newTable(w, "REJECTED", "ADDRESS", "REASON")
		for _, r := range v.Rejected {
			t.row(r.Name, r.Address, r.Reason)
		}
		return t.flush()
	}
	return nil
}

// checksOf describes the health checks of a member.
func checksOf(m *admin.MemberView, now time.Time) string {
	var out []string
	for i := range m.Checks {
		c := &m.Checks[i]
		text := c.Type
		if len(m.Checks) > 1 {
			text = c.SubDomain + " " + c.Type
		}
		switch {
		case c.CheckedAt == nil:
			text += " not checked yet"
		case c.OK:
			text += " good " + show.Age(c.Since, now)
		default:
			text += " bad " + show.Age(c.Since, now) + ": " + c.Result
		}
		out = append(out, text)
	}
	return cmp.Or(strings.Join(out, "; "), "-")
}

func formatPort(p uint16) string {
	if p == 0 {
		return "-"
	}
	return fmt.Sprint(p)
}

// table prints rows in aligned columns.
type table struct {
	w       *tabwriter.Writer
	without []int // columns that are not printed
}

// newTable returns a table with these heads. It does not print columns whose head is nil.
func newTable(w io.Writer, heads ...any) *table {
	t := &table{w: tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)}
	for i, head := range heads {
		if head == nil {
			t.without = append(t.without, i)
		}
	}
	t.row(heads...)
	return t
}

// zoneHead returns the head of a column with zones, or nil if all members are in the same one.
func zoneHead[M any](members []M, zone func(*M) string) any {
	for i := range members {
		if zone(&members[i]) != zone(&members[0]) {
			return "ZONE"
		}
	}
	return nil
}

func (t *table) row(cells ...any) {
	var texts []string
	for i, c := range cells {
		if !slices.Contains(t.without, i) {
			texts = append(texts, printable(fmt.Sprint(c)))
		}
	}
	fmt.Fprintln(t.w, strings.Join(texts, "\t"))
}

func (t *table) flush() error { return t.w.Flush() }

func printable(s string) string { return show.Printable(s) }
