package cli

import (
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/order"
)

func orderPath(name, verb string, q url.Values) string {
	return withQuery("/api/v1/tenants/"+escapePathSegment(name)+"/"+verb, q)
}

func printOrderResult(w io.Writer, done string, v *order.OrderResult) {
	fmt.Fprintln(w, printable(v.Tenant+" "+done))
	printNotes(w, v.Notes)
}

func pauseFlags(c *cobra.Command) {
	c.Flags().Duration("drain", 0, "how long reads, streams and WebSockets can go on (default: tenants.pause.drain)")
	c.Flags().Duration("timeout", 0, "fail if requests are still in flight after this time (default: 20s after --drain)")
	c.Flags().StringSlice("without", nil, "do not wait for the load balancer with this `name` or address, because it is down")
}

func (a api) tenantsOrders() *cobra.Command {
	return a.generate(&cobra.Command{Use: "orders",
		Short:   "Show the pauses, states and cutovers that operators have ordered",
		Long:    "Shows the tenants that are paused, that have a state from \"jetway tenants state\",\nor whose cutover the configuration does not have yet. After a rename in an SQL or\nHTTP directory, only \"jetway orders --tenant NAME\" is sure to have the tenant.",
		Example: "  jetway tenants orders", Args: noArguments,
	}, call[order.OrderList]{Route: "GET /orders", Omits: []string{"top"},
		Print: func(w io.Writer, v *order.OrderList) error {
			if v.Count == 0 {
				fmt.Fprintln(w, "no tenant is paused, has a state of an operator, or is placed by a cutover")
			}
			for _, t := range v.Tenants {
				say := func(text string) { fmt.Fprintln(w, printable(t.Tenant+"  "+text)) }
				if t.Pause != nil {
					say(pauseText(t.Pause))
				}
				if len(t.States) > 0 {
					say(order.StatesText(t.States))
				}
				for _, service := range slices.Sorted(maps.Keys(t.Cutovers)) {
					say(fmt.Sprintf("in %s by a cutover in service %s, until the configuration says the same",
						t.Cutovers[service], service))
				}
			}
			return nil
		}})
}

func pauseText(p *order.PauseView) string {
	text := "paused since " + p.Since.Local().Format(time.DateTime)
	if p.Service != "" {
		text += " in service " + p.Service
	}
	if p.To != "" {
		text += fmt.Sprintf(" for a cutover to %s (id %s)", p.To, p.ID)
	}
	if !p.Quiet {
		text += "; not confirmed that no request is in flight"
	}
	return fmt.Sprintf("%s; %d requests are held", text, p.Held)
}

// stateText says which state a tenant has, and who has set it; nil is active.
func stateText(s *order.StateView) string {
	switch {
	case s == nil:
		return "active"
	case s.SetBy == "operator":
		return s.State + ", by an operator"
	}
	return s.State + ", by the directory"
}
