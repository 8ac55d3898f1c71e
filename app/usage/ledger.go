package usage

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// The meter counts by name, and only here. The ledger has what each load balancer has counted for each tenant, and tells the
// meter what to add, or to take away because an earlier tenant with that name has used it.
//
// Its parts only grow, so anybody can note them in any order, also in the store. There they outlive their load balancer.

// SpentKind is the name of the parts in the store.
const SpentKind = "spent"

// spentPart is what one load balancer has counted under one name for one tenant.
type spentPart struct {
	id   tenant.ID // 0: not known, so it counts for whoever has the name
	node string
	meter.Spent
	isStored bool
}

// account has the parts of a name.
type account struct {
	id    tenant.ID // that has the name
	parts []spentPart
	told  meter.Spent // to the meter
}

type ledger struct {
	meter *meter.Meter
	node  string
	// find returns the ID of a name, or 0, and whether its tenant has a quota.
	find  func(name string) (tenant.ID, bool)
	table *store.Table
	// ownArrived says that a peer knew more of this load balancer than its folder, which can be from a backup.
	ownArrived atomic.Bool
	thresholds thresholds

	mu       sync.Mutex // guards all below
	accounts map[string]*account
	names    map[tenant.ID][]string // that an ID has had
	unstored map[string]bool        // names with parts of peers that the store lacks
}

func newLedger(o Options) *ledger {
	l := &ledger{meter: o.Meter, node: o.Node, find: findAccount(o.FindTenant), accounts: map[string]*account{}, names: map[tenant.ID][]string{}, unstored: map[string]bool{}}
	l.table = o.Store.Table(store.Kind{Name: SpentKind, Reach: store.OneSite, Lifetime: 33 * 24 * time.Hour,
		Merge: func(a, b store.Record) store.Record {
			name, p := partOf(a)
			_, other := partOf(b)
			p.Spent = greater(p.Spent, other.Spent)
			return p.record(name)
		},
		Changed: func(_, r store.Record, from store.Origin) {
			if name, p := partOf(r); name != "" {
				p.isStored = true
				if l.raise(name, p); p.node == l.node && from == store.Elsewhere {
					l.ownArrived.Store(true)
				}
			}
		}})
	o.Meter.OnTenant = l.bind
	return l
}

// findAccount extends find to the accounts of services.
func findAccount(find func(string) (tenant.ID, bool)) func(string) (tenant.ID, bool) {
	return func(account string) (tenant.ID, bool) {
		name, service := meter.SplitAccount(account)
		id, hasQuota := find(name)
		return meter.AccountID(id, service), hasQuota
	}
}

// greater returns the greater of each number, for the later of both days.
func greater(a, b meter.Spent) meter.Spent {
	date := max(a.Date, b.Date)
	a, b = a.On(date), b.On(date)
	for i := range a.Day {
		a.Day[i], a.Month[i] = max(a.Day[i], b.Day[i]), max(a.Month[i], b.Month[i])
	}
	return a
}

func (p *spentPart) record(name string) store.Record {
	var e replica.Encoder
	encodeSpent(&e, p.Spent)
	day, _ := meter.Bounds(p.Date, false)
	return store.Record{Key: fmt.Sprint(name, " ", p.id, " ", p.node), Version: store.Version{Number: day.UnixMilli()}, Value: string(e.Bytes)}
}

func partOf(r store.Record) (name string, p spentPart) {
	name, rest, _ := strings.Cut(r.Key, " ")
	text, node, _ := strings.Cut(rest, " ")
	id, _ := strconv.ParseInt(text, 10, 64)
	return name, spentPart{id: tenant.ID(id), node: node, Spent: decodeSpent(&replica.Decoder{Bytes: []byte(r.Value)})}
}

// accountLocked returns the account of a name. If it is new and the directory does not say the ID, that is guess.
func (l *ledger) accountLocked(name string, guess tenant.ID) *account {
	a := l.accounts[name]
	if a == nil {
		a = &account{}
		l.accounts[name] = a
	}
	if a.id == 0 {
		if a.id, _ = l.find(name); a.id == 0 {
			a.id = guess
		}
		l.noteNameLocked(name, a.id)
	}
	return a
}

func (l *ledger) noteNameLocked(name string, id tenant.ID) {
	if id > 0 && !slices.Contains(l.names[id], name) {
		l.names[id] = append(l.names[id], name)
	}
}

// raise takes the numbers of a part that are greater than those before.
func (l *ledger) raise(name string, p spentPart) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raiseLocked(name, p)
}

func (l *ledger) raiseLocked(name string, p spentPart) {
	today := meter.DateOf(time.Now())
	if p.Date > today+1 { // by a wrong clock; it would hide all until that day
		return
	}
	a := l.accountLocked(name, p.id)
	i := slices.IndexFunc(a.parts, func(old spentPart) bool { return old.id == p.id && old.node == p.node })
	if i < 0 {
		i, a.parts = len(a.parts), append(a.parts, spentPart{id: p.id, node: p.node, isStored: true})
		l.noteNameLocked(name, p.id)
	}
	old := a.parts[i]
	next := greater(old.Spent, p.Spent)
	if old.Date > today && p.Date == today && !p.isStored { // its clock was ahead
		next = p.Spent
	}
	a.parts[i].Spent, a.parts[i].isStored = next, next == old.Spent && old.isStored || next == p.Spent && p.isStored
	if next == old.Spent {
		return
	}
	if !a.parts[i].isStored && p.node != l.node {
		l.unstored[name] = true
	}
	l.tellLocked(name)
	l.thresholds.note(name)
	for _, other := range l.names[p.id] {
		if other != name {
			l.tellLocked(other)
		}
	}
}

// ofEarlier returns what this load balancer has counted under the name for earlier tenants.
func (l *ledger) ofEarlier(a *account, date int32) meter.Spent {
	sum := meter.Spent{Date: date}
	for _, p := range a.parts {
		if p.node == l.node && p.id != a.id && p.id != 0 && a.id != 0 {
			sum.Add(p.On(date))
		}
	}
	return sum
}

// tellLocked brings the meter up to date for a name.
func (l *ledger) tellLocked(name string) {
	a, date := l.accounts[name], l.meter.Date()
	if a == nil {
		return
	}
	sum := l.ofEarlier(a, date).Negative()
	for i, p := range a.parts {
		isSame := func(other spentPart) bool { return other.node == p.node && (other.id == a.id || other.id == 0) }
		if p.node == l.node || !isSame(p) || slices.ContainsFunc(a.parts[:i], isSame) {
			continue
		}
		s := p.On(date)
		if j := slices.IndexFunc(a.parts[i+1:], isSame); j >= 0 { // both are the same count
			s = greater(s, a.parts[i+1+j].On(date))
		}
		sum.Add(s)
	}
	for _, former := range l.names[a.id] {
		for i := 0; former != name && l.accounts[former] != nil && i < len(l.accounts[former].parts); i++ {
			if p := l.accounts[former].parts[i]; p.id == a.id {
				sum.Add(p.On(date))
			}
		}
	}
	if before := a.told.On(date); sum != before {
		a.told = sum
		sum.Add(before.Negative())
		l.meter.AddSpent(name, sum, false)
	}
}

// noteOwn takes all that the meter has under some names, and returns what of it belongs to their tenants.
func (l *ledger) noteOwn(counted book) book {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := book{}
	for name, c := range counted {
		own[name] = l.noteOwnLocked(name, c.Spent)
	}
	return own
}

func (l *ledger) noteOwnLocked(name string, s meter.Spent) spending {
	a := l.accountLocked(name, 0)
	s.Add(l.ofEarlier(a, s.Date).Negative())
	s = greater(s, meter.Spent{Date: s.Date})
	l.raiseLocked(name, spentPart{id: a.id, node: l.node, Spent: s})
	return spending{a.id, s}
}

// ownSums returns all that this load balancer has counted under each name, for any tenant.
func (l *ledger) ownSums() map[string]meter.Spent {
	l.mu.Lock()
	defer l.mu.Unlock()
	sums, date := map[string]meter.Spent{}, l.meter.Date()
	for name, a := range l.accounts {
		sum, unnamed := meter.Spent{Date: date}, meter.Spent{Date: date}
		for _, p := range a.parts {
			if p.node == l.node && p.id == 0 {
				unnamed = p.On(date)
			} else if p.node == l.node {
				sum.Add(p.On(date))
			}
		}
		if sum = greater(sum, unnamed); sum.Month != (meter.Use{}) {
			sums[name] = sum
		}
	}
	return sums
}

// rebind follows the whole directory, also for tenants without requests.
func (l *ledger) rebind(each func(visit func(name []byte, id tenant.ID))) {
	changed, services := map[string]tenant.ID{}, map[string][]string{}
	l.mu.Lock()
	for account := range l.accounts {
		if name, service := meter.SplitAccount(account); service != "" {
			services[name] = append(services[name], service)
		}
	}
	l.mu.Unlock()
	each(func(name []byte, id tenant.ID) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if a := l.accounts[string(name)]; a != nil && a.id != id || a == nil && l.names[id] != nil {
			changed[string(name)] = id
			for _, former := range append(slices.Clone(l.names[id]), string(name)) {
				for _, service := range services[former] {
					changed[meter.AccountName(string(name), service)] = meter.AccountID(id, service)
				}
			}
		}
	})
	for name, id := range changed {
		l.bind(name, id)
	}
}

// bind says who has a name from now on. What was counted under it stays with its former tenant.
func (l *ledger) bind(name string, id tenant.ID) {
	if now, _ := l.find(name); now != 0 && now != id { // the caller is behind the directory
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, former := range append(slices.Clone(l.names[id]), name) {
		if a := l.accounts[former]; a != nil && a.id != 0 && (former != name || a.id != id) {
			l.noteOwnLocked(former, l.meter.SpentHere(former))
		}
	}
	l.accountLocked(name, id).id = id
	l.noteNameLocked(name, id)
	l.tellLocked(name)
}

func (l *ledger) unstoredCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unstored)
}

// save gives the store the parts that it lacks, if their tenant has a quota. Without all, only those of peers.
func (l *ledger) save(all bool) {
	var records []store.Record
	add := func(name string, a *account) {
		if id, hasQuota := l.find(name); id != 0 && !hasQuota {
			return
		}
		for _, p := range a.parts {
			if !p.isStored && (all || p.node != l.node) {
				records = append(records, p.record(name))
			}
		}
	}
	l.mu.Lock()
	for name := range l.unstored {
		if a := l.accounts[name]; a != nil && !all {
			add(name, a)
		}
	}
	clear(l.unstored)
	for name, a := range l.accounts {
		if !all {
			break
		}
		add(name, a)
	}
	l.mu.Unlock()
	for some := range slices.Chunk(records, 1000) {
		l.table.Take(store.Here, some...)
	}
}

// tidy forgets earlier months, and tells the meter what a new day has changed.
func (l *ledger) tidy() {
	l.mu.Lock()
	defer l.mu.Unlock()
	date := l.meter.Date()
	for name, a := range l.accounts {
		a.parts = slices.DeleteFunc(a.parts, func(p spentPart) bool { return p.Date <= date && p.On(date).Month == meter.Use{} })
		l.tellLocked(name)
		if len(a.parts) == 0 && a.told.On(date).Month == (meter.Use{}) {
			delete(l.accounts, name)
		}
	}
	clear(l.names)
	for name, a := range l.accounts {
		l.noteNameLocked(name, a.id)
		for _, p := range a.parts {
			l.noteNameLocked(name, p.id)
		}
	}
}
