package proxy

import (
	"strconv"
	"time"

	"jetway/tenant"
	"jetway/tenant/meter"
)

// allowance is what a tenant has left of one limit.
type allowance struct {
	name, unit   string
	amount       string // follows the name
	limit, left  int64
	window, wait int64 // seconds
}

func (a *allowance) appendName(b []byte) []byte {
	if b = append(append(b, ` "`...), a.name...); a.amount != "" {
		b = append(append(b, '-'), a.amount...)
	}
	return append(b, '"')
}

// windowSeconds rounds up, so that a client which follows the policy stays within the rate. A millisecond can be an error of rounding.
func windowSeconds(d time.Duration) int64 { return int64((d-time.Millisecond)/time.Second) + 1 }

// appendAllowances tells a client whose request was admitted what is left of its rate and its quotas, if the service wants this. See
// appendRateLimitHeaders for the fields.
func (r *request) appendAllowances(b []byte) []byte {
	if r.conn.fromSite {
		return r.appendAmountHeaders(b)
	}
	c := r.decision.Home()
	if c == nil || !c.Config.LimitHeaders || c.Config.LimitsDryRun || r.conn.background {
		return b
	}
	var room [8]allowance
	list := room[:0]
	if rate, has := r.table.RateLeft(&r.decision, max(r.routing.Now, r.conn.recentTime.UnixNano())); has {
		list = append(list, allowance{"rate", "", "", int64(rate.Limit), int64(rate.Left), windowSeconds(rate.Window), int64((rate.FullAfter + time.Second - 1) / time.Second)})
	}
	if plan := r.quotaPlan(); plan != nil {
		var room [meter.LabelMax]byte
		label := r.appendLabel(room[:0])
		spent := r.server.meter.Used(label, r.decision.Service(), plan)
		list = r.appendQuotaAllowance(list, "daily", &plan.Daily, spent.Day, spent.Date)
		list = r.appendQuotaAllowance(list, "monthly", &plan.Monthly, spent.Month, spent.Date)
		list = r.appendAmountAllowances(list, label, plan)
	}
	if len(list) == 0 {
		return b
	}
	b = append(b, "RateLimit-Policy:"...)
	for _, a := range list {
		b = strconv.AppendInt(append(a.appendName(b), ";q="...), min(a.limit, fieldIntegerMax), 10)
		b = append(strconv.AppendInt(append(append(b, a.unit...), ";w="...), a.window, 10), ',')
	}
	b = append(b[:len(b)-1], "\r\nRateLimit:"...)
	for _, a := range list {
		b = strconv.AppendInt(append(a.appendName(b), ";r="...), min(a.left, fieldIntegerMax), 10)
		b = append(strconv.AppendInt(append(b, ";t="...), a.wait, 10), ',')
	}
	return append(b[:len(b)-1], "\r\n"...)
}

// fieldIntegerMax is the largest number that parsers of such fields accept (RFC 9651).
const fieldIntegerMax = 999_999_999_999_999

// appendQuotaAllowance appends the requests of a quota, or else its bytes. The fields have no unit for time at members.
func (r *request) appendQuotaAllowance(list []allowance, name string, q *tenant.Quota, used meter.Use, date int32) []allowance {
	kind, unit, limits := meter.UseRequests, "", meter.LimitsOf(q)
	if limits[kind] == 0 {
		kind, unit = meter.UseBytes, `;qu="content-bytes"`
	}
	if limits[kind] == 0 || !q.Limits(r.decision.Service()) {
		return list
	}
	from, to := meter.Bounds(date, name == "monthly")
	return append(list, allowance{name, unit, "", limits[kind], max(limits[kind]-used[kind], 0), to.Unix() - from.Unix(), max(to.Unix()-r.startedAt.Unix(), 1)})
}

// appendAmountAllowances appends the limits for amounts. What running requests have reserved counts as left.
func (r *request) appendAmountAllowances(list []allowance, label []byte, plan *tenant.Plan) []allowance {
	var room [8]tenant.AmountLimit
	for _, l := range plan.AppendAmountLimits(room[:0]) {
		if l.Limits(r.decision.Service()) {
			from, to := r.server.meter.Bounds(l.Period)
			left := max(l.Limit-r.server.meter.AmountUsed(label, &l)-r.certainCost(l.Name), 0)
			list = append(list, allowance{l.Period.Quota(), "", l.Name, l.Limit, left, to.Unix() - from.Unix(), max(to.Unix()-r.startedAt.Unix(), 1)})
		}
	}
	return list
}
