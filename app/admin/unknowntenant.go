package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"jetway/app/usage"
	"jetway/balancer"
	"jetway/internal/value"
	"jetway/tenant"
)

// This file warns of a tenant's name that can be mistyped, so that nobody takes an empty result for the truth.

// suggestionTimeout limits the wait for usage records that serve only a warning.
const suggestionTimeout = 5 * time.Second

// unknownTenantWarnings returns a warning with the nearest name if neither the directory, the configuration nor an
// order has a tenant; without a directory, the usage of this month counts too. Otherwise it returns nil. hint is the
// end of the warning. It can wait for the directory and for peers.
func (s *Server) unknownTenantWarnings(ctx context.Context, name string) (warnings []string, hint string) {
	month, _ := usage.NewQuery("", "", time.Now()) // the defaults are valid
	return s.unknownTenantWarningsIn(ctx, name, month, false)
}

// unknownTenantWarningsIn is the same with the usage in the time of q. Only a warning for a bill speaks of it. Errors only cost the suggestion.
func (s *Server) unknownTenantWarningsIn(ctx context.Context, name string, q usage.Query, isBill bool) (warnings []string, hint string) {
	name = strings.ToLower(name)
	t, err := s.deps.Tenant(ctx, name)
	if err == nil && isKnown(&t) {
		return nil, ""
	}
	known := s.namesWithOrders()
	// The usage of all tenants is a slow read. With a directory, neither a change nor the look at a free name needs it.
	if isBill || !s.deps.Router.Table().Tenants().HasDirectory() {
		known = append(known, s.namesWithUsage(ctx, q)...)
	}
	if slices.Contains(known, name) {
		return nil, ""
	}
	warning := unusedTenantWarning(name)
	switch isUnknown := t.State == tenant.Unknown.String(); {
	case isUnknown && isBill:
		warning += ", nor has the directory or an order"
	case isUnknown:
		warning = fmt.Sprintf("neither the directory nor an order has the tenant %q", name)
	case !isBill:
		warning = fmt.Sprintf("this load balancer does not know the tenant %q, and cannot look it up now", name)
	}
	hint = value.DidYouMean(name, append(s.namesInDirectory(), known...))
	return []string{warning + hint}, hint
}

// similarTenantWarnings is for a name that only the directory lacks. The configuration, an order or a client can have
// the same mistake.
func (s *Server) similarTenantWarnings(name string) []string {
	if hint := value.DidYouMean(name, s.namesInDirectory()); hint != "" {
		return []string{fmt.Sprintf("the directory has no tenant %q%s", name, hint)}
	}
	return nil
}

// UnusedTenantWarnings is for the bill r, which read has made without a load balancer. It returns a warning if that is empty, and no
// directory has its tenant. Errors only cost the suggestion.
func UnusedTenantWarnings(r *usage.Result, q usage.Query, read func(usage.Query) (usage.Result, error)) []string {
	if q.Tenant == nil || q.Who.ID != 0 || len(r.Sums)+len(r.Records)+r.Namesakes > 0 {
		return nil
	}
	all, _ := read(usage.Query{From: q.From, To: q.To})
	var known []string
	for _, s := range all.Sums {
		known = append(known, s.Tenant)
	}
	return []string{unusedTenantWarning(*q.Tenant) + value.DidYouMean(*q.Tenant, known)}
}

// unusedTenantWarning returns the beginning of the warning for an unknown tenant.
func unusedTenantWarning(name string) string {
	return fmt.Sprintf("no usage record of this time has the tenant %q", name)
}

// isKnown reports whether the directory, the configuration or a move has a tenant.
func isKnown(t *TenantView) bool {
	return t.State != "unknown" && t.State != "failed" || t.Pause != nil || slices.ContainsFunc(t.Routes, func(r TenantRoute) bool {
		return slices.Contains([]balancer.PlacedBy{"move", "cutover", "tenants"}, r.PlacedBy)
	})
}

func (s *Server) namesWithOrders() (names []string) {
	for o := range s.deps.Orders.Desk().Book.All() {
		if record := o.Decode(); record.InEffect() {
			names = append(names, record.Tenant)
		}
	}
	return names
}

// namesWithUsage returns the tenants that have usage in the time of q.
func (s *Server) namesWithUsage(ctx context.Context, q usage.Query) (names []string) {
	if s.deps.Usage == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, suggestionTimeout)
	defer cancel()
	q.Tenant, q.Records = nil, false
	all, _ := s.deps.Usage.Usage(ctx, q)
	for _, sum := range all.Sums {
		names = append(names, sum.Tenant)
	}
	return names
}

// namesInDirectory returns the tenants of the file or the cache.
func (s *Server) namesInDirectory() (names []string) {
	var file strings.Builder
	_ = s.deps.WriteKnownTenants(&file)
	_, rows, _ := strings.Cut(file.String(), "\n") // after the header
	for row := range strings.Lines(rows) {
		name, _, _ := strings.Cut(row, ",")
		names = append(names, name)
	}
	return names
}
