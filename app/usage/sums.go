package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Query selects usage.
type Query struct {
	From, To time.Time
	Tenant   *string    // nil: all
	Who      tenant.Who `json:",omitzero"` // that has this name; zero: nobody has
	Records  bool       // the records themselves, instead of their sums
	// Names are those that Who has had in this time; nil: it can have had any. Usage sets them.
	Names []string `json:",omitempty"`
	// Run is that of a database. One who can give it all its usage does that, and answers without numbers.
	Run string `json:",omitempty"`
	// Repeats has the sorted stems of the files that count in another answer, by node or copyName. Usage sets them.
	Repeats map[string][]string `json:",omitempty"`

	lookupFailed bool // somebody can have the name although Who is zero
}

// Sum is the usage of one tenant of one service.
type Sum struct {
	Tenant  string `json:"tenant"`  // empty: requests without a known tenant
	Service string `json:"service"` // empty: requests for no service
	Amounts
	Identity
}

// timedSum is a Sum between processes.
type timedSum struct {
	Sum
	At int64 `json:",omitempty"` // see line
	// From and Until are Record.times, if this is one record. Otherwise it can be from all the time of the query.
	From, Until int64 `json:",omitempty"`
}

func (s *timedSum) line() (payer, *line) {
	return payer{s.Tenant, s.Service, s.owner()}, &line{s.Counts(), s.more(), s.linePlan(), s.At}
}

// Result is the usage of all load balancers.
type Result struct {
	From          time.Time `json:"from"`
	To            time.Time `json:"to"`
	LoadBalancers []string  `json:"load_balancers"` // whose usage is included
	Missing       []Missing `json:"missing"`        // if there are any, the numbers are too low
	Sums          []Sum     `json:"usage"`
	Total         Amounts   `json:"total"`
	Records       []Record  `json:"records,omitempty"` // only on request
	// Namesakes is how many other tenants with the name of the query are left out.
	Namesakes int      `json:"-"`
	Notes     []string `json:"-"` // on load balancers for which the database has answered
}

// part is the answer of one load balancer.
type part struct {
	Sums    []timedSum `json:",omitempty"`
	Records []Record   `json:",omitempty"`
	Gaps    []string   `json:",omitempty"` // why it may be too low
	Refusal string     `json:",omitempty"` // what is wrong with the query
	// Totals has StoredFile.Total of each file in that time, by stem, also of Query.Repeats.
	Totals map[string]uint64 `json:",omitzero"`
	// Cut has those of which a backup or a database may have had only the beginning.
	Cut map[string]bool `json:",omitempty"`
	// Peers has the others that may have served in that time, by node, each with what to remove if it is gone for good.
	Peers map[string]string `json:",omitempty"`
	// Copies has the parts of the copies that it has not given to another one, by node.
	Copies       map[string]part `json:",omitempty"`
	Inherited    []string        `json:",omitempty"` // the nodes of which it has all usage
	InDatabaseAs string          `json:",omitempty"` // its site, see Query.Run
	// HasGiven says that another load balancer has just taken usage from it or lost some to it, maybe after that one has answered.
	HasGiven bool `json:",omitempty"`
}

// recordsMax limits the records in the answer of one load balancer.
const recordsMax = 500_000

// lastSecond is the last time that JSON can hold, at the end of the year 9999.
const lastSecond = 253402300799

// ParseTime reads a month, a day, or a time as in RFC 3339. Without a zone, it is in UTC. For an end, a month or a
// day counts as a whole.
func ParseTime(text string, isEnd bool) (time.Time, error) {
	text = strings.Replace(strings.TrimSpace(text), " ", "T", 1) // as the table prints it
	for _, form := range []struct {
		layout       string
		months, days int
	}{{"2006-01", 1, 0}, {time.DateOnly, 0, 1}, {time.RFC3339, 0, 0}, {"2006-01-02T15:04Z07:00", 0, 0},
		{"2006-01-02T15:04:05Z0700", 0, 0}, {"2006-01-02T15:04:05Z07", 0, 0}, {"2006-01-02T15:04Z0700", 0, 0}, {"2006-01-02T15:04Z07", 0, 0},
		{"2006-01-02T15:04:05", 0, 0}, {"2006-01-02T15:04", 0, 0}} {
		t, err := time.Parse(form.layout, text)
		if isEnd {
			t = t.AddDate(0, form.months, form.days)
		}
		if err == nil {
			return time.Unix(min(max(t.Unix(), 0), lastSecond), 0).UTC(), nil
		}
	}
	return time.Time{}, errors.New("expected a month, a day or a time, such as 2026-03, 2026-03-31 or 2026-03-31T22:00+02:00")
}

// NewQuery returns the query for a beginning and an end as users write them. Empty: from the month of the end on, and up to now.
func NewQuery(from, to string, now time.Time) (q Query, err error) {
	q.From, _ = meter.Bounds(meter.DateOf(now), true)
	if from != "" {
		if q.From, err = ParseTime(from, false); err != nil {
			return q, fmt.Errorf("from is %q; %w", from, err)
		}
	}
	if to == "" {
		if q.From.After(now) {
			err = fmt.Errorf("from is %q, which is in the future", from)
		}
		return q, err
	}
	if q.To, err = ParseTime(to, true); err != nil {
		return q, fmt.Errorf("to is %q; %w", to, err)
	}
	if last := q.To.Add(-time.Second); from == "" && last.Before(now) {
		q.From, _ = meter.Bounds(meter.DateOf(last), true)
	}
	if !q.To.After(q.From) {
		return q, fmt.Errorf("the time from %s to %s is empty; expected from before to", q.From.Format(time.RFC3339), q.To.Format(time.RFC3339))
	}
	return q, nil
}

// FindWho sets Who. It can wait for the directory.
func (q *Query) FindWho(tenants *tenant.Resolver) {
	if f := new(tenant.Found); q.Tenant != nil && tenants.ResolveName(f, *q.Tenant, time.Now().UnixNano()) == nil {
		q.Who, q.lookupFailed = f.Who(), f.Outcome == tenant.LookupFailed
	}
}

// Usage returns the usage of all load balancers. The error says what is wrong with q.
func (k *Keeper) Usage(ctx context.Context, q Query) (Result, error) {
	return k.bill(q, func(q Query) (Result, error) { return k.usageOfNames(ctx, q) })
}

// bill is history.bill for one who has asked the directory for Query.Who.
func (k *Keeper) bill(q Query, read func(Query) (Result, error)) (Result, error) {
	r, err := k.history().bill(q, read)
	if err != nil {
		return r, err
	}
	if q.lookupFailed {
		r.Notes = append(r.Notes, "the directory cannot tell who has this name now, so this bill can be that of an earlier tenant, or lack former names")
	}
	return noteOtherNames(r, q, read, "no known tenant has this name now")
}

// bill is withFormerNames, also for a name whose last tenant is deleted. No directory has its ID, but its deletion has.
func (h history) bill(q Query, read func(Query) (Result, error)) (Result, error) {
	r, err := withFormerNames(q, read)
	if err != nil || q.Tenant == nil || q.Who.ID != 0 {
		return r, err
	}
	name := *q.Tenant
	loss := h.lastLoss(name)
	if loss.IsRename || loss.ID <= 0 {
		return r, nil
	}
	if len(r.Sums) > 0 {
		if o := r.Sums[0].owner(); o.id == loss.ID.Public() {
			q.Who = o.who(name)
			return withFormerNames(q, read)
		} else if !h.wasLostBy(name, tenant.ID(o.id), o.since+1) { // it can have the name now
			return r, nil
		}
	}
	q.Who = tenant.Who{ID: loss.ID}
	whole, err := withFormerNames(q, read)
	if slices.ContainsFunc(whole.Sums, func(s Sum) bool { return s.Tenant != name && !h.wasRenamedFrom(s.Tenant, loss.ID) }) {
		return r, nil // an earlier tenant has had the ID
	}
	return whole, err
}

// withFormerNames calls read with Query.Names.
func withFormerNames(q Query, read func(Query) (Result, error)) (Result, error) {
	if q.Tenant == nil {
		return read(q)
	}
	// A customer can ask this, so the records of other tenants must not come into memory. Only its own tell its former names.
	q.Names = []string{*q.Tenant}
	r, err := read(q)
	for _, s := range r.Sums {
		if !slices.Contains(q.Names, s.Tenant) {
			q.Names = append(q.Names, s.Tenant)
		}
	}
	if err != nil || len(q.Names) == 1 {
		return r, err
	}
	return read(q)
}

func (k *Keeper) usageOfNames(ctx context.Context, q Query) (r Result, err error) {
	askOnce := func() []standby.Answer {
		question, _ := json.Marshal(q) // never fails for the times of NewQuery
		own := standby.Answer{Name: k.Name, Node: k.Node}
		own.Body, own.Err = k.answerUsage(ctx, question)
		answers, needed := k.ask(ctx, askUsage, question), k.peersOfBill(q.From)
		return append([]standby.Answer{own}, slices.DeleteFunc(answers, func(a standby.Answer) bool { // gossip gives a peer up later than the list
			b, _ := k.Store.Balancer(a.Node)
			return a.Err == standby.ErrNotConnected && b.End != 0 && needed[a.Node] == ""
		})...)
	}
	askAll := func() []standby.Answer {
		return k.askWithoutRepeats(&q, func() []standby.Answer {
			answers := askOnce()
			if slices.ContainsFunc(answers, hasGiven) {
				answers = askOnce()
			}
			return withCopies(answers)
		})
	}
	var gone int
	u, advice := k.uploads.Load(), `its usage is in the database that this installation has used; get it with "jetway usage fetch"`
	if u != nil {
		syncing, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if q.Run, err = k.Store.SyncDatabase(syncing); q.Run == "" {
			err = fmt.Errorf("%w: %w", errNoDatabase, err)
		} else {
			r, gone, err = k.usageWithDatabase(ctx, u, q, askAll())
		}
	}
	if u == nil || errors.Is(err, errNoDatabase) {
		if q.Run = ""; u != nil {
			advice = "its usage is in the database, but " + err.Error()
		}
		r, gone, err = sumUp(q, askAll(), k.history())
		k.explainLeft(&r, advice)
		for _, node := range k.forgottenWithUsage(q.From) {
			if u != nil {
				r.Missing = append(r.Missing, Missing{node, advice})
			} else { // the database can be gone for good
				r.Notes = append(r.Notes, "this lacks "+node+": "+advice)
			}
		}
		if r.Notes = slices.Concat(r.Notes, k.lostWithHeir(q.From), k.restoredIn(&q)); u != nil && !k.Store.Joined() {
			r.Missing = append(r.Missing, Missing{"the database", "it cannot be used, and this load balancer does not know yet whose usage it has"})
		} else if u != nil {
			r.Notes = append(r.Notes, "the database cannot be used, so it may lack usage"+notBySQL)
		}
	}
	var unreached []string
	for _, b := range k.Store.Standings() {
		if !b.IsListed && !b.IsConnected && b.Node == "" && (b.Site == "" || b.Site == k.self().Site && !k.Store.ListsWholeSite()) {
			unreached = append(unreached, b.Name)
		}
	}
	if len(unreached) > 0 && gone == 0 {
		r.Missing = append(r.Missing, Missing{strings.Join(unreached, " or "), "it is not connected"})
	}
	return r, err
}

func hasGiven(a standby.Answer) bool {
	var p struct{ HasGiven bool }
	json.Unmarshal(a.Body, &p) // sumUp reports an error
	return p.HasGiven
}

// nameOf returns a node without its digits.
func nameOf(node string) string { return node[:max(strings.LastIndexByte(node, '-'), 0)] }

// sumUp adds up the answers. gone is the number of peers that one of them has seen, and that have not answered.
func sumUp(q Query, answers []standby.Answer, h history) (r Result, gone int, err error) {
	peers := map[string][]string{}
	var sums []timedSum
	r = Result{From: q.From, To: q.To, LoadBalancers: []string{}, Missing: []Missing{}}
	if r.To.IsZero() {
		r.To = time.Now().UTC().Truncate(time.Second)
	}
	for _, a := range answers {
		var p part
		if a.Err == nil {
			a.Err = json.Unmarshal(a.Body, &p)
		}
		switch {
		case a.Err != nil:
			r.Missing = append(r.Missing, Missing{a.Name, a.Err.Error() + includedOf(a.Node, answers)})
			continue
		case p.Refusal != "":
			return r, 0, fmt.Errorf("%s: %s", a.Name, p.Refusal)
		}
		for i := range p.Records {
			p.Records[i].complete()
		}
		if r.Records = append(r.Records, p.Records...); a.Node != store.DatabaseHeir && !isCopy(a) {
			r.LoadBalancers = append(r.LoadBalancers, a.Name)
		}
		for _, gap := range p.Gaps {
			r.Missing = append(r.Missing, Missing{a.Name, gap})
		}
		for node, text := range p.Peers {
			if !slices.Contains(peers[node], text) {
				peers[node] = append(peers[node], text)
			}
		}
		sums = append(sums, p.Sums...)
	}
	for _, a := range answers {
		delete(peers, a.Node)
	}
	for _, node := range slices.Sorted(maps.Keys(peers)) {
		r.Missing = append(r.Missing, Missing{node, "it was a peer; start it if you can, or add its address if it runs, and see \"jetway peers forget --help\" for how it hands its usage over; if it is gone for good, remove " + strings.Join(peers[node], " and ") +
			"; bills then lack its usage without a warning" + includedOf(node, answers)})
	}
	r.setSums(sums, &q, h)
	return r, len(peers), nil
}

// setSums also takes the records of other tenants out.
func (r *Result) setSums(sums []timedSum, q *Query, h history) {
	all := tally{}
	sums = slices.DeleteFunc(sums, func(s timedSum) bool {
		p, l := s.line()
		if !p.lacksOwner() {
			h.addInAnyOrder(all, p, l)
		}
		return !p.lacksOwner()
	})
	a, end := newAdopter(h, q, all, sums), cmp.Or(q.To, time.Unix(lastSecond, 0))
	for _, s := range sums {
		p, l := s.line()
		if p.owner = a.whose(p.tenant, cmp.Or(s.From, a.from), cmp.Or(s.Until, end.UnixMilli())); !p.lacksOwner() {
			l = &line{Counts: l.Counts, more: l.more}
		}
		h.addInAnyOrder(all, p, l)
	}
	if q.Tenant != nil {
		var is func(string, owner) bool
		is, r.Namesakes = h.oneTenant(all, q)
		maps.DeleteFunc(all, func(p payer, _ *line) bool { return !is(p.tenant, p.owner) })
		r.Records = slices.DeleteFunc(r.Records, func(r Record) bool {
			if from, until := r.times(); r.owner() == (owner{}) {
				return !is(r.Tenant, a.whose(r.Tenant, from, until))
			}
			return !is(r.Tenant, r.owner())
		})
	}
	var total line
	r.Sums = make([]Sum, 0, len(all))
	for _, p := range all.payers() {
		total.Add(&all[p].Counts)
		total.more.AddAll(all[p].more)
		r.Sums = append(r.Sums, p.sum(all[p]))
	}
	r.Total = AmountsOf(&total.Counts, total.more)
}

// addInAnyOrder is tally.addToBill for lines of several load balancers. If they have two plans with one time, such as the end of a
// period, neither is the later one. The order of the lines must not decide, because it differs at each peer.
func (h history) addInAnyOrder(t tally, p payer, l *line) {
	if old := t[p]; old != nil && comparePlans(old, l) == 0 && old.plan != l.plan {
		other := min(old.plan, l.plan)
		if l.plan = max(old.plan, l.plan); h.planOf != nil && h.planOf(p.tenant) == identityOf(p.owner, other).Plan {
			l.plan = other
		}
	}
	t.addToBill(p, l)
}

func (p payer) sum(l *line) Sum {
	return Sum{p.tenant, p.service, AmountsOf(&l.Counts, l.more), identityOf(p.owner, l.plan)}
}

// LeftOut says what a result leaves out, or may.
func (r *Result) LeftOut() []string {
	if r.Namesakes == 0 {
		return r.Notes
	}
	return append(r.Notes, "another tenant has had this name in this time; its usage is not here, but in the bill of all tenants")
}

func (t tally) sums() []timedSum {
	list := make([]timedSum, 0, len(t))
	for _, p := range t.payers() {
		list = append(list, timedSum{Sum: p.sum(t[p]), At: t[p].at})
	}
	return list
}
