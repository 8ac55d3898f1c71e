package order

import (
	"slices"

	"jetway/tenant"
)

// This file finds a page of tenants. There is no index, which each sign-up would have to keep: it looks at all tenants, and
// spends little on each.

// TenantQuery chooses a page of tenants.
type TenantQuery struct {
	Limit     int     `query:"limit" default:"100" min:"1" max:"10000" doc:"largest number of tenants in the list"`
	After     string  `query:"after" doc:"the field next of the page before; pages go by name, so a tenant that is renamed between two can be missed or listed twice"`
	Search    string  `query:"search" doc:"only tenants whose name contains this; with a dot, also those with such an own host"`
	ID        int64   `query:"id" doc:"only the tenant with this ID; 0 or empty: all"`
	Plan      *string `query:"plan" doc:"only tenants with this plan; empty: without one"`
	State     string  `query:"state" doc:"only tenants with this current_state, or paused; active leaves out the paused ones"`
	Domain    string  `query:"domain" doc:"only tenants that this domain serves"`
	Conflicts bool    `query:"conflicts" doc:"only stored tenants that have lost something to another one"`
	Suffering bool    `query:"suffering" doc:"only tenants whose requests are refused, fail or are slow"`
	Details   bool    `query:"details" doc:"also return the plan in effect, the domains and the trouble of each"`

	Troubles map[string]*Trouble // the tenants that suffer, by name; for Suffering and Details
}

// TenantPage has tenants that the directory knows without a query, sorted by name.
type TenantPage struct {
	Tenants  []TenantRow `json:"tenants,omitzero"`
	Matching *int        `json:"matching,omitempty"` // on all pages
	Before   int         `json:"before,omitempty"`   // on the pages before
	Next     string      `json:"next,omitempty"`     // "after" for the next page; missing: this is the last one
}

// ListTenants returns a page. It looks at all tenants once, and keeps only a few pages of them.
func (e *Env) ListTenants(q *TenantQuery) (TenantPage, error) {
	filter, err := e.filterFor(q)
	if err != nil {
		return TenantPage{}, err
	}
	tenants, page := filter.table.Tenants(), TenantPage{Tenants: []TenantRow{}, Matching: new(int)}
	var names []string
	last := "" // of a full page
	keepFirst := func() {
		if slices.Sort(names); len(names) > q.Limit {
			names, last = names[:q.Limit], names[q.Limit-1]
		}
	}
	tenants.Scan(func(f *tenant.Found) {
		if !filter.matches(f) {
			return
		}
		if *page.Matching++; q.After != "" && string(f.Name()) <= q.After {
			page.Before++
		} else if last == "" || string(f.Name()) <= last {
			if names = append(names, string(f.Name())); len(names) > 2*q.Limit {
				keepFirst()
			}
		}
	})
	keepFirst()
	for _, name := range names {
		if f := tenants.Peek(name); f.Identity() != 0 {
			row := e.RowOf(&f)
			if q.Details {
				row.PlanInEffect, row.ServedBy, row.Trouble = tenants.PlanName(name, f.Plan),
					filter.table.DomainsOf(&f), q.Troubles[name]
			}
			page.Tenants = append(page.Tenants, row)
		}
	}
	page.Next = last
	return page, nil
}
