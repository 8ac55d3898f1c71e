package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/app/usage"
	"jetway/internal/sheet"
)

// usageCommand returns the command "usage".
func (a api) usageCommand() *cobra.Command {
	var output, folder string
	var partial bool
	c := &cobra.Command{
		Use:   "usage",
		Short: "Show what each tenant has used, for bills",
		Long: `Sums the usage records of all load balancers, by tenant and service. Months and
days are those of UTC. If the records of a load balancer are missing, it prints
no numbers and fails, unless you give --partial. If the configuration has a
database, no load balancer has to run.

"-o records" prints the records themselves, as JSON lines. Those of a period that
is not over have no id yet.

In CSV, the text IDs -x and '-x look the same, and invisible characters are
written like \u200c. There is a column for each name in tenants.amounts, if a
running load balancer gives the bill, and for each other amount that was used, so
read these columns by their names. JavaScript and jq round IDs above 2^53 in JSON.
CSV lacks long_work_seconds.`,
		Example: `  jetway usage
  jetway usage --from 2026-03 --to 2026-03 -o csv > march.csv
  jetway usage --from 2026-03-30 --to 2026-03-31 --tenant acme.com`,
		Args: noArguments,
	}
	cl := clientFlags(c)
	c.Flags().StringVarP(&output, "output", "o", "table", "`format`: table, json, csv or records")
	completeWith(c, "output", "table", "json", "csv", "records")
	c.Flags().String("from", "", "the first month or day, or a `time` such as 2026-03-01T00:00+01:00 (default: this month, or that of an earlier --to)")
	c.Flags().String("to", "", "the last month or day, or the `time` of the end (default: now)")
	c.Flags().String("tenant", "", "only the tenant that has this `name`, or has had it last")
	c.Flags().BoolVar(&partial, "partial", false, "print the numbers also if some are missing")
	c.Flags().StringVar(&folder, "folder", "", "read only this `folder`, state_dir/usage of a load balancer that need not run; do not merge copies from before and after a restore; empty: ask the running one")
	find := c.PreRunE
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if folder != "" {
			return nil
		}
		return find(c, args)
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		print := map[string]func(io.Writer, *admin.UsageReport) error{"table": printUsage, "csv": printUsageCSV, "records": printRecords,
			"json": func(w io.Writer, v *admin.UsageReport) error { return printJSON(w, v) }}[output]
		parameters := url.Values{}
		for _, name := range []string{"from", "to", "tenant"} {
			if text, _ := c.Flags().GetString(name); text != "" {
				parameters.Set(name, text)
			} else if c.Flags().Changed(name) { // an empty variable in a script must not select everything
				return &usageError{fmt.Errorf("--%s is empty", name), c.CommandPath()}
			}
		}
		if output == "records" {
			parameters.Set("records", "1")
		}
		get := parameters.Get
		q, err := (&admin.UsageRequest{From: get("from"), To: get("to"), Tenant: get("tenant"),
			Records: output == "records"}).Query()
		if print == nil {
			err = fmt.Errorf("--output is %q, expected table, json, csv or records", output)
		}
		if err != nil {
			return &usageError{err, c.CommandPath()}
		}
		v := admin.UsageReport{SchemaVersion: admin.SchemaVersion}
		if folder != "" {
			v.Result, err = usage.ReadFolder(folder, q)
			v.Warnings = v.LeftOut()
		} else {
			cl.progress = startProgress(c.ErrOrStderr(), "reading the usage records")
			_, err = cl.callJSON(c.Context(), http.MethodGet, withQuery("/api/v1/usage", parameters), &v)
			if errors.Is(err, syscall.ECONNREFUSED) && cl.address == "" {
				if result, direct := daemon.ReadUsage(c.Context(), cl.file, q); direct != daemon.ErrNoDatabase {
					v.Result, v.Warnings, err = result, result.LeftOut(), direct
				}
			}
			cl.progress.end()
		}
		if err != nil {
			return err
		}
		if printMissing(c.ErrOrStderr(), v.Missing); len(v.Missing) > 0 && !partial {
			return errors.New("the numbers could be wrong; add --partial to get them anyway")
		}
		if folder != "" {
			read := func(q usage.Query) (usage.Result, error) { return usage.ReadFolder(folder, q) }
			v.Warnings = append(v.Warnings, admin.UnusedTenantWarnings(&v.Result, q, read)...)
		}
		printTenantWarnings(c.ErrOrStderr(), v.Warnings)
		return print(c.OutOrStdout(), &v)
	}
	c.AddCommand(a.fetchUsageCommand())
	return c
}

func (a api) fetchUsageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "fetch DSN",
		Short: "Copy usage from a database that Jetway no longer uses",
		Long: `Copies the usage of load balancers that are gone to a running one, which then
answers for them. Run it after you have removed store from the configuration of
all. With "-", the connection string comes from standard input. A repeat is
harmless.`,
		Example: "  jetway usage fetch postgres://jetway@db/jetway",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("expected one connection string, in quotes if it has spaces")
			}
			return nil
		},
	}
	return a.generate(c, call[order.FetchedUsage]{Route: "POST /usage/fetch", Args: []string{"dsn"},
		Values: func(args []string) ([]string, error) {
			if args[0] != "-" {
				return args, nil
			}
			line, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 64<<10))
			return []string{strings.TrimSpace(string(line))}, err
		},
		Print: func(w io.Writer, v *order.FetchedUsage) error {
			_, err := fmt.Fprintf(w, "copied the usage of load balancers that are gone: %d\n", v.LoadBalancers)
			return err
		}})
}

func printUsage(w io.Writer, v *admin.UsageReport) error {
	const layout = "2006-01-02 15:04"
	fmt.Fprintf(w, "from %s to %s UTC, on %s\n\n", v.From.UTC().Format(layout), v.To.UTC().Format(layout), printable(cmp.Or(strings.Join(v.LoadBalancers, ", "), "no load balancer")))
	more := amountColumnsOf(&v.Total)
	t := newTable(w, append([]any{"TENANT", "SERVICE", "REQUESTS", "4XX", "5XX", "REFUSED", "IN", "OUT", "AT MEMBERS", "ID", "PLAN"}, more.titles()...)...)
	row := func(tenant, service string, a *usage.Amounts, id, plan string) {
		t.row(more.appendTo([]any{tenant, service, a.Requests, a.Status4xx, a.Status5xx, a.Refused, formatVolume(float64(a.BytesIn)), formatVolume(float64(a.BytesOut)), formatTime(a.MemberSeconds), id, plan}, a)...)
	}
	for _, s := range v.Sums {
		id := cmp.Or(s.TenantTextID, tenantIDText(s.TenantID))
		if at := afterDeletion(&s.Identity); at != "" {
			id += "@" + at
		}
		row(cmp.Or(s.Tenant, noTenant), cmp.Or(s.Service, "(none)"), &s.Amounts, id, cmp.Or(s.Plan, "-"))
	}
	row("(total)", "", &v.Total, "", "")
	return t.flush()
}

// afterDeletion returns what tells a tenant from a deleted one with the same ID, as in JSON; empty: there is none.
func afterDeletion(v *usage.Identity) string {
	if v.AfterDeletion.IsZero() {
		return ""
	}
	return v.AfterDeletion.Format(time.RFC3339Nano)
}

func printRecords(w io.Writer, v *admin.UsageReport) (err error) {
	out := json.NewEncoder(w)
	for i := 0; i < len(v.Records) && err == nil; i++ {
		err = out.Encode(&v.Records[i])
	}
	return err
}

func printUsageCSV(w io.Writer, v *admin.UsageReport) error {
	out := bufio.NewWriter(w) // Flush returns the first error of all writes
	names := amountColumnsOf(&v.Total).names
	titles := strings.Fields("tenant service from to requests status_1xx status_2xx status_3xx status_4xx status_5xx refused bytes_in bytes_out member_seconds queue_seconds tenant_id plan whole_member_seconds after_deletion unknown_amounts")
	for _, name := range names {
		titles = append(titles, csvCell("amount_"+name))
	}
	fmt.Fprintln(out, strings.Join(titles, ","))
	for _, s := range v.Sums {
		row := []string{csvCell(s.Tenant), csvCell(s.Service), v.From.Format(time.RFC3339), v.To.Format(time.RFC3339)}
		for _, n := range []uint64{s.Requests, s.Status1xx, s.Status2xx, s.Status3xx, s.Status4xx, s.Status5xx, s.Refused, s.BytesIn, s.BytesOut} {
			row = append(row, strconv.FormatUint(n, 10))
		}
		id := cmp.Or(csvCell(s.TenantTextID), strings.TrimPrefix(strconv.FormatInt(s.TenantID, 10), "0"))
		row = append(row, strconv.FormatFloat(s.MemberSeconds, 'f', 6, 64), strconv.FormatFloat(s.QueueSeconds, 'f', 6, 64), id, csvCell(s.Plan),
			strconv.FormatFloat(s.WholeMemberSeconds, 'f', 6, 64), afterDeletion(&s.Identity), strconv.FormatUint(s.Unknown, 10))
		for _, name := range names {
			row = append(row, strconv.FormatUint(s.Named[name], 10))
		}
		fmt.Fprintln(out, strings.Join(row, ","))
	}
	return out.Flush()
}

// csvCell returns a text as a cell that no spreadsheet takes for a formula. Some also divide lines at semicolons, which
// package csv would not quote.
func csvCell(text string) string {
	var whole strings.Builder
	for _, r := range text {
		if unicode.IsGraphic(r) {
			whole.WriteRune(r)
		} else { // Harmless would make them all alike, and so the IDs of two tenants
			whole.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	text = sheet.Harmless(whole.String())
	if strings.ContainsAny(text, `,;"`) || text != strings.TrimSpace(text) {
		return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	return text
}
