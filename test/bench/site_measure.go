//go:build linux

package main

import (
	"errors"
	"maps"
	"os"
	"slices"
	"time"
)

// What a site measures the memory of.
const (
	ofIdle    = "idle"
	ofWaiting = "waiting"
)

const (
	// stallMax is how late a request can be. After a longer stall of the machine, the missed ones are not sent.
	stallMax = 20 * time.Millisecond
	// burstMean is the mean of what burstSize returns.
	burstMean = 0.65*1 + 0.2*2 + 0.09*4 + 0.06*8
)

// measureTime gives all proxies the same requests, and measures their CPU time.
func (s *site) measureTime() (r siteResult) {
	warm, measure := s.Warm, s.Measure
	if round := s.Turn * time.Duration(len(s.contenders)); round > 0 { // all get as many turns
		warm, measure = (warm + round - 1).Truncate(round), max(measure.Round(round), round)
	}
	processes := [][]processStat{{{pid: os.Getpid()}}}
	for _, c := range s.contenders {
		processes = append(processes, tree(c.PID))
	}
	clocks := func() (all []time.Duration) {
		for _, p := range processes {
			all = append(all, cpuClock(p))
		}
		return all
	}
	s.base = time.Now()
	for i, c := range s.contenders {
		c.next = time.Duration(i) * 13 * time.Millisecond // the same arrivals, but not at the same moment
	}
	s.offer(warm)
	before, idle := clocks(), s.idle()
	s.measuring = true
	s.offer(warm + measure)
	s.measuring, s.flooded = false, nil
	after, idle := clocks(), s.idle()-idle
	for i, c := range s.contenders {
		s.await(c, func() int { return c.open })
		used := after[i+1] - before[i+1]
		if c.Requests == 0 || used <= 0 {
			s.check(c, errors.New("no response in the measured time"))
			continue
		}
		c.CPU = float64(used) / 1e3 / float64(c.Requests)
		r.Busy += 100 * float64(used) / float64(measure)
		c.Latency = calmMedian(c.waits)
	}
	r.Others = max(100*float64(time.Duration(len(s.Cores))*measure-idle-(after[0]-before[0]))/float64(measure)-r.Busy, 0)
	return r
}

// calmMedian returns the median latency of a calm turn: a quarter of the turns have a lower one.
// A stall of the machine delays most requests of a turn, but only of the proxy that has it.
func calmMedian(turns map[time.Duration][]float64) float64 {
	if len(turns) == 0 {
		return 0
	}
	return spreadOf(slices.Collect(maps.Values(turns)), func(waits *[]float64) float64 { return quantiles(*waits).P50 }).Low
}

// idle returns how long the cores have been idle, together.
func (s *site) idle() (sum time.Duration) {
	for _, core := range s.Cores {
		sum += time.Duration(coreTimes(core).idle) * time.Second / ticksPerSecond
	}
	return sum
}

// offer sends the load until the given time. At a fixed rate, requests come at
// random times, however slow the responses are.
func (s *site) offer(until time.Duration) {
	gap := float64(time.Second) / s.Rate
	if s.Protocol != plainHTTP {
		gap *= burstMean
	}
	if s.Turn == 0 {
		gap *= float64(len(s.contenders))
	}
	for now := s.now(); now < until; now = s.now() {
		c := s.due(now)
		if s.Rate == 0 {
			s.flooded = c
			s.burst(c, len(c.free))
			s.step(now + time.Millisecond)
			continue
		}
		if c.next < now-stallMax { // also when its turn begins
			c.next = now
		}
		if c.next <= now {
			s.burst(c, s.burstSize(c))
			c.next += time.Duration(c.random.ExpFloat64() * gap)
		}
		s.step(min(s.due(now).next, until))
	}
}

// due returns the proxy that gets the next request.
func (s *site) due(now time.Duration) *contender {
	if s.Turn == 0 {
		return slices.MinFunc(s.contenders, func(a, b *contender) int { return int(min(max(a.next-b.next, -1), 1)) })
	}
	turn, n := int(now/s.Turn), len(s.contenders)
	return s.contenders[(turn+turn/n)%n] // each round begins with another one
}

// isAlone reports whether a request began and ended in one turn, and after the last response of the turn before.
func (s *site) isAlone(began, ended time.Duration) bool {
	return s.Turn > 0 && began/s.Turn == ended/s.Turn && (s.Protocol == plainHTTP || began%s.Turn > delayMax)
}

// burstSize returns how many requests a page makes at once.
func (s *site) burstSize(c *contender) int {
	switch u := c.random.Float64(); {
	case s.Protocol == plainHTTP || u < 0.65:
		return 1
	case u < 0.85:
		return 2
	case u < 0.94:
		return 4
	}
	return 8
}

// burst sends n requests: with HTTP/2 on one connection, otherwise on n free ones.
func (s *site) burst(c *contender, n int) {
	if s.Protocol == secureHTTP2 && c.Failed == "" {
		if b := c.browsers[c.random.IntN(len(c.browsers))]; len(b.open)+n <= streamsMax {
			s.ask(b, n, askUsual)
			return
		}
	}
	for ; n > 0 && len(c.free) > 0 && c.Failed == ""; n-- {
		i, last := c.random.IntN(len(c.free)), len(c.free)-1
		b := c.free[i]
		c.free[i], c.free = c.free[last], c.free[:last]
		s.ask(b, 1, askUsual)
	}
	if s.measuring && s.Rate > 0 {
		c.Skipped += int64(n)
	}
}

// measureMemory compares a proxy that has some connections or requests with the
// same one after it got more. So what it needs only once does not count.
func (s *site) measureMemory() {
	const more = 5 // for each connection at the start
	read := func() (all []int64) {
		for end := s.now() + s.Measure; s.now() < end; {
			s.step(end)
		}
		for _, c := range s.contenders {
			all = append(all, resident(c.PID))
		}
		return all
	}
	if s.Memory == ofWaiting {
		s.holdRequests(1)
	}
	before := read()
	if s.Memory == ofWaiting {
		s.holdRequests(more)
	} else {
		s.connect((1 + more) * s.Conns)
	}
	for i, after := range read() {
		s.contenders[i].Memory = float64(after-before[i]) / 1024 / float64(more*s.Conns)
	}
}

// holdRequests sends n requests on each connection, and waits until the members have them.
// A proxy may keep a few in its own queue, because members that never respond seem to be full.
func (s *site) holdRequests(n int) {
	for _, c := range s.contenders {
		before, want := s.members.held, 0
		for _, b := range c.browsers {
			if c.Failed == "" {
				s.ask(b, n, askHold)
				want += n
				s.step(s.now() + time.Millisecond)
			}
		}
		s.await(c, func() int { return want*98/100 - (s.members.held - before) })
	}
}
