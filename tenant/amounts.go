package tenant

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/problem"
)

const (
	// AmountsMax is the largest number of names that members can report.
	AmountsMax = 8
	// AmountMax is the most that one request can use of an amount, and AmountLimitMax the greatest limit.
	AmountMax, AmountLimitMax = 1_000_000_000, 1_000_000_000_000_000
	// Cost is the amount of a rule whose cost is only a number.
	Cost = "cost"
)

// Amounts has a number for each of some names, sorted, such as "rows:5,tokens:1000". As a text, it is small, can be
// compared, and can be shared.
type Amounts string

// NewAmounts returns the text for valid names.
func NewAmounts(numbers map[string]int64) Amounts {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(numbers)) {
		list = append(list, name+":"+strconv.FormatInt(numbers[name], 10))
	}
	return Amounts(strings.Join(list, ","))
}

// next returns the first name with its number, and the others.
func (a Amounts) next() (name string, n int64, rest Amounts) {
	item, others, _ := strings.Cut(string(a), ",")
	name, digits, _ := strings.Cut(item, ":")
	n, _ = strconv.ParseInt(digits, 10, 64)
	return name, n, Amounts(others)
}

// All returns the names with their numbers.
func (a Amounts) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for left := a; left != ""; {
			name, n, rest := left.next()
			if left = rest; !yield(name, n) {
				return
			}
		}
	}
}

// Get returns the number of a name.
func (a Amounts) Get(name string) (n int64, has bool) {
	for other, n := range a.All() {
		if other == name {
			return n, true
		}
	}
	return 0, false
}

// ParseAmountName checks the name of an amount.
func ParseAmountName(name string) (string, error) {
	switch {
	case name == "" || len(name) > 32 || name[0] < 'a' || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "":
		return "", problem.New("", "a name of up to 32 small letters, digits and underscores, such as tokens")
	case name == "requests" || name == "bytes" || name == "member_seconds" || name == "member_time":
		return "", problem.New("", "another name, because Jetway counts this itself")
	}
	return name, nil
}

// ParseAmount reads a whole number from 0 to most.
func ParseAmount(text string, most int64) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most || strconv.FormatInt(n, 10) != text {
		return 0, problem.New("", "a whole number from 0 to "+strconv.FormatInt(most, 10))
	}
	return n, nil
}

// withLimit returns the amounts with another limit for a name; with an empty one, without this name.
func (a Amounts) withLimit(name, limit string) (_ Amounts, err error) {
	all := maps.Collect(a.All())
	if _, err = ParseAmountName(name); err != nil {
		return a, err
	}
	if delete(all, name); limit != "" {
		all[name], err = ParseAmount(limit, AmountLimitMax)
	}
	if len(all) > AmountsMax+1 { // and Cost
		err = problem.New("", "at most "+strconv.Itoa(AmountsMax+1)+" amounts")
	}
	return NewAmounts(all), err
}

// parseLimits reads the text of Amounts, in any order.
func parseLimits(text string) (a Amounts, err error) {
	for item := range strings.SplitSeq(text, ",") {
		name, limit, _ := strings.Cut(strings.ReplaceAll(item, " ", ""), ":")
		if _, isTwice := a.Get(name); limit == "" || isTwice {
			return "", problem.New("", "each name once with its limit, such as tokens:1000,rows:50")
		}
		if a, err = a.withLimit(name, limit); err != nil {
			return "", err
		}
	}
	return a, nil
}

// Period is the time for which a quota counts, in UTC.
type Period uint8

// The periods, the one that ends last first.
const (
	Month Period = iota
	Day
	Minute
)

// String returns month, day or minute.
func (p Period) String() string { return [...]string{"month", "day", "minute"}[p] }

// Quota returns what the quota of the period is called.
func (p Period) Quota() string { return [...]string{"monthly", "daily", "minute"}[p] }

// AmountQuota is the part of a quota that all periods have.
type AmountQuota struct {
	// `NAME: limit` for [amounts](usage.md#amounts), such as `{tokens: 100000}`; 0: no limit
	Amounts Amounts `key:"amounts,optional" is:"amounts"`
	// the quota counts and limits only the requests for this service
	Service string `key:"service,optional" is:"name" missing:"all services"`

	ofPlan Amounts // count for the names that the own Amounts of a tenant lack
}

// AmountLimit is what a tenant may use of one amount.
type AmountLimit struct {
	Period        Period
	Name, Service string
	Limit         int64
}

func (p *Plan) amountQuota(of Period) *AmountQuota {
	return [...]*AmountQuota{&p.Monthly.AmountQuota, &p.Daily.AmountQuota, &p.Minute}[of]
}

// LimitsAmounts reports whether AmountLimits can have any.
func (p *Plan) LimitsAmounts() bool {
	return p.Minute.Amounts != "" || p.Daily.Amounts != "" || p.Monthly.Amounts != ""
}

// AppendAmountLimits appends the limits for amounts, in the order of their periods.
func (p *Plan) AppendAmountLimits(list []AmountLimit) []AmountLimit {
	for period := Month; period <= Minute; period++ {
		q := p.amountQuota(period)
		for name, limit := range q.Amounts.All() {
			if limit > 0 && (p.reported == nil || isAmount(name, *p.reported)) {
				list = append(list, AmountLimit{period, name, q.Service, limit})
			}
		}
		for name, limit := range q.ofPlan.All() {
			if _, isReplaced := q.Amounts.Get(name); limit > 0 && !isReplaced {
				list = append(list, AmountLimit{period, name, q.Service, limit})
			}
		}
	}
	return list
}

// Limits reports whether the limit is for the requests to a service.
func (l *AmountLimit) Limits(service string) bool { return l.Service == "" || l.Service == service }

// UnknownIn returns the first name that is neither Cost nor one that members report; empty: there is none.
func (a Amounts) UnknownIn(reported []string) string {
	for name := range a.All() {
		if !isAmount(name, reported) {
			return name
		}
	}
	return ""
}

func isAmount(name string, reported []string) bool {
	return name == Cost || slices.Contains(reported, name)
}

// SetAmounts sets the names that members report. A tenant's own limit for another one does not count. Call it before the
// resolver is used.
func (r *Resolver) SetAmounts(reported []string) { r.amounts = &reported }

// Amounts returns the names of SetAmounts.
func (r *Resolver) Amounts() []string {
	if r.amounts == nil {
		return nil
	}
	return *r.amounts
}
