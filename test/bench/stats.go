//go:build linux

package main

import (
	"errors"
	"math"
	"slices"
	"strings"
)

// errNoEquivalent: the proxy has no such feature.
var errNoEquivalent = errors.New("has no equivalent")

// busyMax is the largest load of the core of client and members, in percent.
// Above it, the client may be the limit, and rates and latencies say nothing
// about the proxy.
const busyMax = 95

// cpuMin is the least CPU time of a run in seconds. /proc counts in ticks of 10
// ms, so less would not be exact enough.
const cpuMin = 0.1

// cost is the proxy's CPU time per unit in microseconds.
func (o *outcome) cost(units float64) float64 {
	return o.Usage.cpu() * 1e6 / (float64(max(o.Requests, 1)) * units)
}

// rate is in requests per second.
func (o *outcome) rate() float64 { return float64(o.Requests) / max(o.Usage.Seconds, 1e-9) }

// spread has the median of some values, the smallest and the largest. Half of the
// values are from Low to High.
type spread struct{ Median, Min, Max, Low, High float64 }

func spreadOf[T any](list []T, value func(*T) float64) spread {
	all := make([]float64, len(list))
	for i := range list {
		all[i] = value(&list[i])
	}
	if len(all) == 0 {
		return spread{math.NaN(), math.NaN(), math.NaN(), math.NaN(), math.NaN()}
	}
	slices.Sort(all)
	return spread{(all[(len(all)-1)/2] + all[len(all)/2]) / 2, all[0], all[len(all)-1], all[len(all)/4], all[len(all)-1-len(all)/4]}
}

func (m *measured) cost(units float64) spread {
	return spreadOf(m.Closed, func(o *outcome) float64 { return o.cost(units) })
}

// paired compares two points that were measured directly after each other in
// each round. It returns NaN if there is no common round. If the machine is
// slower in one round, both points are affected.
func paired(a, b *measured, compare func(a, b *outcome) float64) spread {
	var all []float64
	if a != nil && b != nil {
		for i := range a.Closed {
			for j := range b.Closed {
				if a.Closed[i].Round == b.Closed[j].Round {
					all = append(all, compare(&a.Closed[i], &b.Closed[j]))
				}
			}
		}
	}
	return spreadOf(all, func(v *float64) float64 { return *v })
}

// ratio returns the cost of a divided by that of b. Both can be nil.
func ratio(a, b *measured, aUnits, bUnits float64) spread {
	return paired(a, b, func(a, b *outcome) float64 { return a.cost(aUnits) / b.cost(bUnits) })
}

func (m *measured) rate() spread {
	return spreadOf(m.Closed, (*outcome).rate)
}

// half returns half of the highest rate of the slowest proxy, in requests per
// second.
func half(r *result) float64 {
	slowest := math.Inf(1)
	for i := range r.Proxies {
		if rate := r.Proxies[i].rate().Median; rate < slowest { // false if rate is NaN
			slowest = rate
		}
	}
	if math.IsInf(slowest, 0) {
		return 0
	}
	return slowest / 2
}

// quantiles sorts waits.
func quantiles(waits []float64) *latency {
	if len(waits) == 0 {
		return nil
	}
	slices.Sort(waits)
	at := func(q float64) float64 { return waits[min(int(q*float64(len(waits))), len(waits)-1)] }
	return &latency{at(0.5), at(0.99), at(0.999)}
}

// of returns the results of a proxy; nil: there are none.
func (r *result) of(name string) *measured {
	for i := range r.Proxies {
		if r.Proxies[i].Name == name {
			return &r.Proxies[i]
		}
	}
	return nil
}

// growing lists what (h) and (l) vary the number of.
const growing = "members tenants sessions hosts"

// group returns the points that vary the number of one thing.
func (r *report) group(noun string) (group []*result) {
	for _, o := range r.Results {
		if _, of, _ := strings.Cut(o.Name, " "); of == noun {
			group = append(group, o)
		}
	}
	return group
}

// flat returns the highest cost of some points, divided by the lowest.
func flat(name string, results []*result) float64 {
	least, most := math.Inf(1), 0.0
	for _, r := range results {
		if cost := ratio(r.of(name), results[0].of(name), r.Units, results[0].Units).Median; !math.IsNaN(cost) {
			least, most = min(least, cost), max(most, cost)
		}
	}
	if len(results) < 2 || most == 0 {
		return math.NaN()
	}
	return most / least
}
