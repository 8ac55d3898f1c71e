package usage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/tenant"
	"jetway/tenant/meter"
)

// formatVersion is the mark of journals and records.
const formatVersion = 1

// Amounts are meter.Counts and meter.Amounts for users.
type Amounts struct {
	Requests      uint64  `json:"requests"`
	Status1xx     uint64  `json:"status_1xx"`
	Status2xx     uint64  `json:"status_2xx"`
	Status3xx     uint64  `json:"status_3xx"`
	Status4xx     uint64  `json:"status_4xx"`
	Status5xx     uint64  `json:"status_5xx"`
	Refused       uint64  `json:"refused"` // Jetway itself responded with an error; they also count by their status
	BytesIn       uint64  `json:"bytes_in"`
	BytesOut      uint64  `json:"bytes_out"`
	MemberSeconds float64 `json:"member_seconds"`
	QueueSeconds  float64 `json:"queue_seconds"`
	// WholeMemberSeconds includes the rest of streams and WebSockets. LongWorkSeconds is the part of that rest which counts for quotas.
	WholeMemberSeconds float64           `json:"whole_member_seconds"`
	LongWorkSeconds    float64           `json:"long_work_seconds,omitempty"`
	Named              map[string]uint64 `json:"amounts,omitempty"`         // what members report, and rules cost
	Unknown            uint64            `json:"unknown_amounts,omitempty"` // requests that have ended before their member could report
}

// AmountsOf converts counts.
func AmountsOf(c *meter.Counts, more meter.Amounts) Amounts {
	var named map[string]uint64
	for _, a := range more {
		if a.IsNamed() {
			if named == nil {
				named = map[string]uint64{}
			}
			named[a.Name] = a.N
		}
	}
	return Amounts{c.Requests(), c[meter.Status1xx], c[meter.Status2xx], c[meter.Status3xx], c[meter.Status4xx], c[meter.Status5xx], c[meter.Refused],
		c[meter.BytesIn], c[meter.BytesOut], float64(c[meter.MemberMicros]) / 1e6, float64(c[meter.QueueMicros]) / 1e6,
		float64(c[meter.MemberMicros]+more.Get(meter.LongMicros)) / 1e6, float64(more.Get(meter.WorkMicros)) / 1e6, named, more.Get(meter.Unknown)}
}

// Include gives a 0 to those of the names that were not used, so that all bills have the same columns.
func (a *Amounts) Include(names []string) {
	all := make(map[string]uint64, len(names))
	for _, name := range names {
		all[name] = 0
	}
	maps.Copy(all, a.Named)
	a.Named = all
}

// more returns what Counts lacks.
func (a *Amounts) more() (list meter.Amounts) {
	list.Add(meter.LongMicros, uint64(max(math.Round(a.WholeMemberSeconds*1e6)-math.Round(a.MemberSeconds*1e6), 0)))
	list.Add(meter.WorkMicros, uint64(max(math.Round(a.LongWorkSeconds*1e6), 0)))
	list.Add(meter.Unknown, a.Unknown)
	for name, n := range a.Named {
		list.Add(name, n)
	}
	return list
}

// complete gives a whole time to what was counted without one.
func (a *Amounts) complete() { a.WholeMemberSeconds = max(a.WholeMemberSeconds, a.MemberSeconds) }

// Counts converts the amounts back.
func (a *Amounts) Counts() meter.Counts {
	return meter.Counts{a.Status1xx, a.Status2xx, a.Status3xx, a.Status4xx, a.Status5xx, a.Refused,
		a.BytesIn, a.BytesOut, uint64(math.Round(a.MemberSeconds * 1e6)), uint64(math.Round(a.QueueSeconds * 1e6))}
}

// Record is the usage of one tenant of one service on one load balancer in one period.
type Record struct {
	Version      int       `json:"version"`
	ID           string    `json:"id,omitempty"` // missing while the period is open; a record with an ID never changes
	LoadBalancer string    `json:"load_balancer"`
	From         time.Time `json:"from"`
	To           time.Time `json:"to"`
	Tenant       string    `json:"tenant"`  // empty: requests without a known tenant
	Service      string    `json:"service"` // empty: requests for no service
	Amounts
	Identity
	// CountedUntil says that the record of a tenant has no request after this. Missing: the end of its period.
	CountedUntil time.Time `json:"counted_until,omitzero"`

	countedAt int64 // see line.at; only from a journal
}

// Identity tells tenants with one name apart.
type Identity struct {
	// AfterDeletion is when an earlier tenant with the same ID was deleted; for one without an ID, with the same name.
	AfterDeletion time.Time `json:"after_deletion,omitzero"`
	TenantID      int64     `json:"tenant_id,omitempty"`      // missing: it has none, or this was counted without it
	TenantTextID  string    `json:"tenant_text_id,omitempty"` // its ID in the directory, if that is no number; tenant_id then follows from it
	Plan          string    `json:"plan,omitempty"`           // that it had at its last request
}

func identityOf(o owner, plan string) Identity {
	v := Identity{TenantID: o.id, Plan: plan}
	if tenant.ID(o.id).IsOfText() {
		v.TenantTextID, v.Plan, _ = strings.Cut(plan, "\n")
	}
	if o.since != 0 {
		v.AfterDeletion = time.UnixMilli(o.since).UTC()
	}
	return v
}

// linePlan returns line.plan.
func (v *Identity) linePlan() string {
	if tenant.ID(v.TenantID).IsOfText() {
		return v.TenantTextID + "\n" + v.Plan
	}
	return v.Plan
}

func (v *Identity) owner() owner {
	if v.AfterDeletion.IsZero() {
		return owner{id: v.TenantID}
	}
	return owner{v.TenantID, v.AfterDeletion.UnixMilli()}
}

func (r *Record) line() (payer, *line) {
	return payer{r.Tenant, r.Service, r.owner()}, &line{r.Counts(), r.more(), r.linePlan(), r.To.UnixMilli()}
}

// setCountedAt keeps line.at in the record, because the order within a period decides who had a name last, and which plan.
func (r *Record) setCountedAt(at int64) {
	if r.countedAt = at; r.Tenant != "" && at < r.To.UnixMilli() {
		r.CountedUntil = time.UnixMilli(max(at, r.From.UnixMilli())).UTC()
	}
}

// times returns between which Unix milliseconds the record was counted.
func (r *Record) times() (from, until int64) {
	if r.CountedUntil.IsZero() {
		return r.From.UnixMilli(), r.To.UnixMilli()
	}
	return r.From.UnixMilli(), r.CountedUntil.UnixMilli()
}

// parseRecord reads a line of a file with records. ok is false if it has none, or its numbers contradict each other.
func parseRecord(line []byte) (r Record, ok bool) {
	err := json.Unmarshal(line, &r)
	r.complete()
	c := r.Counts()
	return r, err == nil && r.Version == formatVersion && r.Requests == c.Requests() && r.MemberSeconds >= 0 && r.QueueSeconds >= 0
}

// payer is what has one record in each period.
type payer struct {
	tenant, service string
	owner
}

// lacksOwner reports whether it is a tenant of which only the name is known.
func (p payer) lacksOwner() bool { return p.owner == owner{} && p.tenant != "" }

// line is what a payer has used.
type line struct {
	meter.Counts
	more meter.Amounts
	plan string // for an ID that is a text: that text and a line break first
	at   int64  // when it had the plan, in Unix milliseconds; in a journal and without an owner, up to when it was counted
}

// comparePlans is positive if the plan of a is the later one. A line without requests has only the rest of streams, whose plan is
// that of their beginning.
func comparePlans(a, b *line) int {
	rank := func(l *line) uint64 {
		if l.at == 0 { // it has no plan
			return 0
		}
		return min(l.Requests(), 1)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.at, b.at))
}

// tally has lines by payer.
type tally map[payer]*line

// add is for journals. There the time of the last byte decides whose the usage without an owner is.
func (t tally) add(p payer, more *line) {
	until := more.at
	if l := t[p]; l != nil {
		until = max(until, l.at)
	}
	if t.addToBill(p, more); p.lacksOwner() {
		t[p].at = until
	}
}

func (t tally) addToBill(p payer, more *line) {
	l := t[p]
	if l == nil {
		l = new(line)
		t[p] = l
	}
	if comparePlans(more, l) >= 0 {
		l.plan, l.at = more.plan, more.at
	}
	l.Counts.Add(&more.Counts)
	l.more.AddAll(more.more)
}

// period is a time from one Unix second up to another.
type period struct{ from, to int64 }

func periodAt(t time.Time, length time.Duration) period {
	n := int64(length / time.Second)
	return period{t.Unix() / n * n, t.Unix()/n*n + n}
}

func (p period) times() (from, to time.Time) {
	return time.Unix(p.from, 0).UTC(), time.Unix(p.to, 0).UTC()
}

const periodLayout = "20060102T1504Z"

// String returns the period as names of files and IDs have it.
func (p period) String() string {
	from, to := p.times()
	return from.Format(periodLayout) + "-" + to.Format(periodLayout)
}

// journalMark is the first line of a journal. Each further one adds counts: tenant, service and numbers,
// with tabs between them.
const journalMark = "jetway usage 1\n"

func (t tally) appendLines(b []byte) []byte {
	for p, l := range t {
		b = appendJournalLine(b, p, &l.Counts)
	}
	return b
}

func appendJournalLine(b []byte, p payer, c *meter.Counts) []byte {
	b = append(append(append(b, p.tenant...), '\t'), p.service...)
	for _, n := range c {
		b = strconv.AppendUint(append(b, '\t'), n, 10)
	}
	return append(b, '\n')
}

func parseJournalLine(line []byte) (p payer, c meter.Counts, ok bool) {
	i := -2
	for field := range bytes.SplitSeq(line, []byte{'\t'}) {
		var err error
		switch {
		case i == -2:
			p.tenant = string(field)
		case i == -1:
			p.service = string(field)
		case i < len(c):
			c[i], err = strconv.ParseUint(string(field), 10, 64)
		}
		if i++; err != nil {
			return p, c, false
		}
	}
	return p, c, i == len(c) && bytes.IndexByte(line, 0) < 0
}

// payers returns the keys, sorted.
func (t tally) payers() []payer { return slices.SortedFunc(maps.Keys(t), comparePayers) }

func comparePayers(a, b payer) int {
	return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.service, b.service), cmp.Compare(a.since, b.since), cmp.Compare(a.id, b.id))
}

// recordIDs gives the records of a file their IDs, in the order of their payers.
type recordIDs struct {
	node, stem, last string
	namesakes        int
}

func (ids *recordIDs) give(r *Record) {
	if r.ID = ids.node + "/" + ids.stem + "/" + r.Service + "/" + r.Tenant; r.ID == ids.last {
		ids.namesakes++
		r.ID += "/" + strconv.Itoa(ids.namesakes+1)
	} else {
		ids.last, ids.namesakes = r.ID, 0
	}
}
