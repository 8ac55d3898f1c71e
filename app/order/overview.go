package order

import (
	"fmt"
	"math"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"jetway/internal/store"
	"jetway/internal/value"
)

// Item is an order that is in effect.
type Item struct {
	Kind    string    `json:"kind"`
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
	Since   time.Time `json:"since,omitzero"`   // missing: it is not known
	By      string    `json:"by,omitempty"`     // the operator and the load balancer; missing: likewise
	End     string    `json:"end,omitempty"`    // the command that ends it; missing: nothing does
	Tenant  string    `json:"tenant,omitempty"` // missing: it is for no single one
}

// ItemList has the orders that are in effect.
type ItemList struct {
	Head
	Count  int    `json:"count"` // of all, also those that top leaves out
	Orders []Item `json:"orders"`
}

// itemOf returns the Item of a record.
func itemOf(kind, subject, text, end string, r store.Record) Item {
	return Item{kind, subject, text, timeOf(r.Number), r.By, end, ""}
}

// of returns the item as one for a tenant.
func (i Item) of(tenant string) Item {
	i.Tenant = tenant
	return i
}

// timeOf returns when an order was given.
func timeOf(number int64) time.Time {
	if number < 1e12 {
		return time.Time{}
	}
	return time.UnixMilli(number).UTC()
}

func word(s string) string { return value.ShellWord(s) }

func overview() Kind {
	list := Get("/orders/all", "all orders that are in effect, with who gave them and the command that ends them", func(c *Call, in *struct {
		Top    int    `query:"top" default:"100" doc:"largest 'number' of orders of each kind"`
		Tenant string `query:"tenant" doc:"only the orders for the tenant with this 'name'"`
	}) (*ItemList, error) {
		v, name := &ItemList{Orders: []Item{}}, strings.ToLower(in.Tenant)
		for _, k := range c.kinds {
			n := 0
			add := func(item Item) {
				if name != "" && item.Tenant != name {
					return
				}
				if n++; n <= in.Top || item.Subject == v.lastSubject() {
					v.Orders = append(v.Orders, item)
				}
			}
			switch {
			case name == "" && k.InEffect != nil:
				v.Count += k.InEffect(c.Env, in.Top, add)
			case name != "" && k.OfTenant != nil:
				k.OfTenant(c.Env, name, add)
			}
			v.Count += n
		}
		return v, nil
	})
	return Kind{Ops: []*Op{list}, Commands: []Command{{Use: "orders", Short: "Show all that operators have ordered", Op: list, Print: printItems,
		Long:    "Shows the orders that are in effect at this load balancer: who gave each, and the\ncommand that ends it. A renamed tenant can still have its former name here, or,\nif a new one has that name, be missing until its next request. If the configuration\nhere lacks its service or domain, an order can show a wrong end.",
		Example: "  jetway orders\n  jetway orders --top 5000 -o json"}}}
}

// amongAll returns a Kind.OfTenant that looks at all orders of the kind.
func amongAll(inEffect func(*Env, int, func(Item)) int) func(*Env, string, func(Item)) {
	return func(e *Env, _ string, add func(Item)) { inEffect(e, math.MaxInt, add) }
}

func (v *ItemList) lastSubject() string {
	if len(v.Orders) == 0 {
		return ""
	}
	return v.Orders[len(v.Orders)-1].Subject
}

func printItems(r Response) []string {
	v := r.(*ItemList)
	if v.Count == 0 {
		return []string{"no order is in effect"}
	}
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tSUBJECT\tORDER\tSINCE\tBY\tTO END IT")
	for _, o := range v.Orders {
		cells := []string{o.Kind, o.Subject, o.Text, "", o.By, o.End}
		if !o.Since.IsZero() {
			cells[3] = o.Since.Local().Format(time.DateTime + " MST") // the text beside it has UTC
		}
		for i, cell := range cells {
			if cells[i] = strings.Join(strings.FieldsFunc(cell, unicode.IsControl), " "); cell == "" {
				cells[i] = "-"
			}
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	table.Flush() // it writes to memory
	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	if more := v.Count - len(v.Orders); more > 0 {
		lines = append(lines, fmt.Sprintf("and more, at least %d; raise --top to see them", more))
	}
	return lines
}
