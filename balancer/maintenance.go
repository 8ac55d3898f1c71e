package balancer

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Maintenance is the last order of an operator about the maintenance of a service.
type Maintenance struct {
	Service   string         `json:"service"`
	On        bool           `json:"on"`
	Since     time.Time      `json:"since"`                // when the order was given
	Message   string         `json:"message,omitempty"`    // for clients; missing: the usual one
	AllowFrom []netip.Prefix `json:"allow_from,omitempty"` // clients that are served nevertheless
}

// ClosedFor returns the maintenance that keeps a client out of a service; nil: none.
func (r *Router) ClosedFor(service string, client netip.Addr) *Maintenance {
	on := r.maintenance.Load()
	if on == nil {
		return nil
	}
	m := (*on)[service]
	if m == nil || slices.ContainsFunc(m.AllowFrom, func(p netip.Prefix) bool { return p.Contains(client.Unmap().WithZone("")) }) {
		return nil
	}
	return m
}

// ChoosesClients reports whether the cluster of a routed request serves only some addresses, by its allow_from or that
// of a maintenance.
func (r *Router) ChoosesClients(d *RoutingDecision) bool {
	return len(d.Cluster.Config.AllowFrom)+len(d.Home().Config.AllowFrom) > 0 ||
		r.ClosedFor(d.Service(), netip.Addr{}) != nil
}

// SetMaintenance begins, changes or ends a maintenance.
func (r *Router) SetMaintenance(m Maintenance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]*Maintenance{}
	if old := r.maintenance.Load(); old != nil {
		maps.Copy(all, *old)
	}
	if all[m.Service] = &m; !m.On {
		delete(all, m.Service)
	}
	if len(all) == 0 {
		r.maintenance.Store(nil)
	} else {
		r.maintenance.Store(&all)
	}
}
