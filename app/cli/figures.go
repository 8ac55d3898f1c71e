package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/order"
	"jetway/app/usage"
)

// withRanking completes "tenants top" for n tenants. With its flags, it shows the figures of the last hour, and
// without them it calls printBusiest.
func (a api) withRanking(c *cobra.Command, n *int,
	printBusiest func(io.Writer, *admin.TenantsOverview) error) *cobra.Command {
	busiest, ranking := a.op("GET /tenants"), a.op("GET /figures")
	caller := newCaller(c, &order.Op{}, "top")
	by := c.Flags().String("by", "", "show the figures of the last hour, which also have the refusals by quotas, "+
		"states and allow_from, in this `order`: "+admin.RankOrders)
	orders := strings.Split(strings.Replace(admin.RankOrders, " or", ",", 1), ", ")
	completeWith(c, "by", orders...)
	c.Flags().Int("minutes", 60, "with --by: how many `minutes` back")
	c.Flags().String("service", "", "with --by: only this `service`")
	c.RunE = func(c *cobra.Command, _ []string) error {
		top := []string{strconv.Itoa(*n)}
		if !slices.ContainsFunc([]string{"by", "minutes", "service"}, c.Flags().Changed) {
			var v admin.TenantsOverview
			return caller.send(busiest, top, &v, func(w io.Writer) error { return printBusiest(w, &v) })
		}
		if *by != "" && !slices.Contains(orders, *by) {
			return &usageError{fmt.Errorf("--by is %q, expected %s", *by, admin.RankOrders), c.CommandPath()}
		}
		var v admin.TenantRanking
		return caller.send(ranking, top, &v, func(w io.Writer) error { return printRanking(w, &v) })
	}
	return c
}

func printRanking(w io.Writer, v *admin.TenantRanking) error {
	fmt.Fprintf(w, "%d tenants had requests in the last %d minutes; by %s\n", v.Active, v.Minutes, v.By)
	printMissing(w, v.Missing)
	fmt.Fprintln(w)
	total := []*usage.Amounts{&v.Others.Amounts, &v.WithoutTenant.Amounts}
	for i := range v.Tenants {
		total = append(total, &v.Tenants[i].Amounts)
	}
	t := newFiguresTable(w, "TENANT", amountColumnsOf(total...))
	for _, u := range v.Tenants {
		t.figures(u.Name, &u.Figures)
	}
	if n := v.Active - len(v.Tenants); n > 0 {
		t.figures(fmt.Sprintf("(%d others)", n), &v.Others)
	}
	if v.WithoutTenant.Requests > 0 {
		t.figures(noTenant, &v.WithoutTenant)
	}
	return t.flush()
}

const noTenant = "(no tenant)"

func printMissing(w io.Writer, list []usage.Missing) {
	for _, m := range list {
		fmt.Fprintf(w, "INCOMPLETE: %s: %s\n", printable(m.LoadBalancer), printable(m.Reason))
	}
}

type figuresTable struct {
	*table
	more amountColumns
}

func newFiguresTable(w io.Writer, first string, more amountColumns) figuresTable {
	return figuresTable{newTable(w, append([]any{first, "REQUESTS", "4XX", "5XX", "REFUSED", "MEDIAN", "P99", "QUEUE/REQUEST", "AT MEMBERS", "IN", "OUT"}, more.titles()...)...), more}
}

func (t figuresTable) figures(name string, f *admin.Figures) {
	t.row(t.more.appendTo([]any{name, f.Requests, f.Status4xx, f.Status5xx, f.Refused, formatTime(f.P50), formatTime(f.P99), formatTime(f.QueueSeconds / float64(max(f.Requests, 1))),
		formatTime(f.MemberSeconds), formatVolume(float64(f.BytesIn)), formatVolume(float64(f.BytesOut))}, &f.Amounts)...)
}

func formatTime(s float64) string {
	if s == 0 {
		return "-"
	}
	return admin.ShortDuration(s)
}

func formatVolume(bytes float64) string {
	if bytes < 1000 {
		return fmt.Sprintf("%.0f B", bytes)
	}
	unit := 0
	for bytes /= 1000; bytes >= 999.95 && unit < 4; unit++ {
		bytes /= 1000
	}
	return fmt.Sprintf("%.1f %cB", bytes, "kMGTP"[unit])
}

// printTenantFigures prints the part of "tenants show" with the quotas and the last hour.
func printTenantFigures(w io.Writer, v *admin.TenantView) error {
	h := v.LastHour
	if h == nil || v.State == "unknown" && h.Requests == 0 {
		return nil
	}
	fmt.Fprintln(w)
	for _, q := range v.Quotas {
		text := map[string]func(float64) string{"bytes": formatVolume, "member_seconds": admin.ShortDuration}[q.Of]
		if text == nil {
			text = func(n float64) string { return strconv.FormatFloat(n, 'f', 0, 64) }
		}
		unit, has := map[string]string{"bytes": "", "member_seconds": " at members"}[q.Of]
		if !has {
			unit = " " + printable(q.Of)
		}
		line := fmt.Sprintf("%s of %s%s this %s", text(q.Used), text(q.Limit), unit, q.Period)
		if q.Service != "" {
			line += " in service " + printable(q.Service)
		}
		if q.Used >= q.Limit {
			line += "; USED UP until " + q.Until.Format("2006-01-02 15:04 UTC")
		}
		fmt.Fprintln(w, "quota      "+strings.Replace(line, "this day", "today", 1))
	}
	if h.Suffering != "" {
		fmt.Fprintf(w, "PROBLEM    %s, while other tenants are well\n", printable(h.Suffering))
	}
	printMissing(w, h.Missing)
	if len(h.Spans) == 0 {
		fmt.Fprintln(w, "last hour  no requests")
		return nil
	}
	var classes, reasons []string
	for i, n := range []uint64{h.Status1xx, h.Status2xx, h.Status3xx, h.Status4xx, h.Status5xx} {
		if n > 0 {
			classes = append(classes, fmt.Sprintf("%d with %dxx", n, i+1))
		}
	}
	fmt.Fprintf(w, "last hour  %d requests: %s\n", h.Requests, cmp.Or(strings.Join(classes, ", "), "only those that began earlier"))
	for _, code := range slices.Sorted(maps.Keys(h.Reasons)) {
		reasons = append(reasons, fmt.Sprintf("%d %s", h.Reasons[code], printable(code)))
	}
	if reasons != nil {
		fmt.Fprintf(w, "reasons    %s\n", strings.Join(reasons, ", "))
	}
	fmt.Fprintln(w)
	t := newFiguresTable(w, "", amountColumnsOf(&h.Amounts))
	t.figures("last hour", &h.Figures)
	for _, d := range h.Domains {
		if len(h.Domains) > 1 {
			t.figures("  "+d.Service+"/"+cmp.Or(d.Domain, "(Jetway itself)"), &d.Figures)
		}
	}
	for _, s := range h.Spans[max(len(h.Spans)-10, 0):] {
		when := s.From.Local().Format("15:04")
		if s.Minutes > 1 {
			when += s.From.Add(time.Duration(s.Minutes-1) * time.Minute).Local().Format(" to 15:04")
		}
		t.figures(when, &s.Figures)
	}
	if err := t.flush(); err != nil || len(h.Paths) == 0 {
		return err
	}
	fmt.Fprintln(w)
	paths := newTable(w, "SHARE", "WHOLE TIME", "REQUESTS", "SERVICE", "COSTLIEST PATHS")
	for _, p := range h.Paths {
		paths.row(fmt.Sprintf("%.0f %%", 100*p.Share), formatTime(p.WholeMemberSeconds), p.Requests, printable(p.Service), printable(p.Path))
	}
	return paths.flush()
}

// amountColumns are the columns that a table has only if there is something to show.
type amountColumns struct {
	hasLong, hasUnknown bool
	names               []string
}

func amountColumnsOf(list ...*usage.Amounts) (c amountColumns) {
	for _, a := range list {
		c.hasLong, c.hasUnknown = c.hasLong || a.WholeMemberSeconds > a.MemberSeconds, c.hasUnknown || a.Unknown > 0
		c.names = slices.AppendSeq(c.names, maps.Keys(a.Named))
	}
	slices.Sort(c.names)
	c.names = slices.Compact(c.names)
	return c
}

func (c amountColumns) titles() (list []any) {
	if c.hasLong {
		list = append(list, "WHOLE TIME")
	}
	for _, name := range c.names {
		list = append(list, printable(strings.ToUpper(name)))
	}
	if c.hasUnknown {
		list = append(list, "UNKNOWN")
	}
	return list
}

func (c amountColumns) appendTo(cells []any, a *usage.Amounts) []any {
	if c.hasLong {
		cells = append(cells, formatTime(a.WholeMemberSeconds))
	}
	for _, name := range c.names {
		cells = append(cells, a.Named[name])
	}
	if c.hasUnknown {
		cells = append(cells, a.Unknown)
	}
	return cells
}

func (a api) tenantsAdvise() *cobra.Command {
	return a.generate(&cobra.Command{
		Use:   "advise",
		Short: "Show who uses how much of each domain, and which moves would help",
		Long: `Shows which tenants use how much of which domain, by their time at members in the
last hour. It prints the "move" commands that would even out the load of the
members, or give a tenant its own domain. It changes nothing. If the empty domain
has too few members for the busiest tenant, it moves the others there instead.`,
		Example: "  jetway tenants advise",
	}, call[admin.Advice]{Route: "GET /advice", Print: func(w io.Writer, v *admin.Advice) error {
		printMissing(w, v.Missing)
		if len(v.Services) == 0 {
			fmt.Fprintln(w, "no member has served a tenant in the last hour")
		}
		for i, s := range v.Services {
			if i > 0 {
				fmt.Fprintln(w)
			}
			if err := printAdvice(w, &s); err != nil {
				return err
			}
		}
		return nil
	}})
}

func printAdvice(w io.Writer, s *admin.ServiceAdvice) error {
	fmt.Fprintf(w, "service %s: time at members in the last hour\n\n", printable(s.Service))
	t := newTable(w, "DOMAIN", "MEMBERS", "PER MEMBER", "AFTER MOVES", "TENANTS", "BUSIEST")
	for _, d := range s.Domains {
		var busiest []string
		for _, u := range d.Busiest {
			busiest = append(busiest, fmt.Sprintf("%s %.0f %%", u.Tenant, 100*u.Share))
		}
		members := float64(max(d.Members, 1))
		t.row(d.Domain, d.Members, formatTime(d.MemberSeconds/members), formatTime(d.AfterMoves/members), d.Tenants, strings.Join(busiest, ", "))
	}
	err := t.flush()
	fmt.Fprintln(w)
	for _, m := range s.Moves {
		if m.To == "" {
			m.Command = "# " + m.Command
		}
		fmt.Fprintf(w, "# %s: %s\n%s\n", printable(m.Tenant), printable(m.Reason), printable(m.Command))
	}
	if s.Note != "" {
		fmt.Fprintln(w, "# "+printable(s.Note))
	}
	return err
}
