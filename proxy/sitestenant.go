package proxy

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// When a line between sites returns, requests can arrive before the changes that one side has missed. That side would serve
// them in the former domain of the tenant, or for the former owner of its name. So a request says what its first site knows of
// the records that all sites share. It waits only for those records: sites can differ for good in how they find a tenant, and
// in whose an order is.

// siteTenantPrefix begins a further http1.SiteHeader, like siteCertPrefix. The last cutover of the tenant follows, then its
// version in the store, its ID, its name and its place. Each number is 0 if there is none.
const siteTenantPrefix = "tenant "

// A request waits so long for a change, and looks for it so often. Only orders announce theirs, not the tenants in the store.
const (
	changeWaitMax = 2 * time.Second
	changePoll    = 50 * time.Millisecond
)

// appendTenantForSite appends the header with siteTenantPrefix.
func (r *request) appendTenantForSite(b []byte) []byte {
	d, tenants := &r.decision, r.table.Tenants()
	f := tenants.Peek(string(d.Tenant.Name())) // the version is that of now, so the entry must be, too
	version, _ := tenants.StoredVersion(f.Identity())
	var cutover int64
	if d.Orders != "" && d.Orders.IsPlaced() {
		cutover = d.Orders.LastCutover()
	}
	if version == 0 && cutover == 0 {
		return b
	}
	return fmt.Appendf(b, "%s: %s%d %d %d %s %s\r\n", http1.SiteHeader, siteTenantPrefix, cutover, version, f.Identity(), f.Name(), r.placeText(&f))
}

func (r *request) placeText(f *tenant.Found) string {
	return strconv.Quote(strings.Join(r.table.Tenants().Domains(f), " "))
}

// lack says whether a request was routed without a change that its first site has.
type lack int

const (
	lacksNothing lack = iota
	lacksRouting      // the change has arrived since
	lacksRecord
)

// awaitChange routes a request of another site again when this one knows as much of its tenant. It does not do so at each look,
// because routing can ask a login service.
func (x *exchange) awaitChange() fault {
	r := &x.request
	for by := (time.Time{}); r.isPassedOn() && r.lacks() != lacksNothing; {
		r.flight.leave()
		began := time.Now()
		by = cmp.Or(by, began.Add(changeWaitMax))
		waits := func() bool { return time.Since(began) < changePoll || r.lacks() == lacksRecord } // routing can have the same result again
		if f := r.waitWhile(waits, changePoll, by, directoryUnavailable); f != noFault {
			return f
		}
		if f := x.beginAgain(); f != noFault {
			return f
		}
		if f := x.findDomain(); f != noFault {
			return f
		}
	}
	return noFault
}

func (r *request) lacks() lack {
	words := strings.SplitN(r.fromSite(siteTenantPrefix), " ", 5)
	if len(words) < 5 {
		return lacksNothing
	}
	number := func(i int) int64 {
		n, _ := strconv.ParseInt(words[i], 10, 64) // 0 asks for nothing
		return n
	}
	return max(r.lacksCutover(words[3], number(0)), r.lacksEntry(words[3], tenant.ID(number(2)), words[4], number(1)))
}

func (r *request) lacksCutover(name string, cutover int64) lack {
	d := &r.decision
	if d.Orders.LastCutover() >= cutover {
		return lacksNothing
	}
	hasHeard := r.table.Orders().HasHeardOf(name, cutover) // first, because it can arrive now
	switch {
	case string(d.Tenant.Name()) == name && r.table.OrdersOf(&d.Tenant).LastCutover() >= cutover:
		return lacksRouting
	case hasHeard:
		return lacksNothing
	}
	return lacksRecord
}

func (r *request) lacksEntry(name string, id tenant.ID, place string, version int64) lack {
	t := &r.decision.Tenant
	own, usesStore := r.table.Tenants().StoredVersion(id)
	hasName := string(t.Name()) == name
	switch {
	case !usesStore || version == 0 || own > version || t.Identity() == id && r.placeText(t) == place:
		return lacksNothing
	case own < version:
		return lacksRecord
	case hasName && t.Outcome == tenant.Unknown, t.Identity() != 0 && (hasName || r.ownHost.OwnHost != nil):
		return lacksRouting // or the former owner of the name or the host is about to give it up
	}
	return lacksNothing
}
