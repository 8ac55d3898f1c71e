package standby

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/replica"
	"jetway/test/harness"
)

// The simulation has peers, their clocks and the network between them, in
// virtual time. One seed decides everything. JETWAY_SEED=n repeats one run.

const (
	simStep   = 5 * time.Millisecond
	simKeys   = 120
	simRing   = 24
	simActive = 20 * time.Second // of changes and faults
	simCalm   = 5 * time.Second  // time in which all must become equal again
)

type simNode struct {
	name       string
	generation uint64
	offset     time.Duration // of its clock
	clock      *replica.Clock
	cells      *forgetful
	owned      *replica.Reports[int]
	memories   map[string]*peerProgress
	newest     map[string]replica.Stamp // of every key, to check that none becomes older
}

// forgetful is a Map that remembers few changes. Sometimes it loses a received
// record without an error, as a full table would.
type forgetful struct {
	replica.Map
	lose bool
}

func (f *forgetful) LocalChanges(shard int, after uint64, b *replica.Batch) (uint64, bool) {
	if _, newest := f.Digest(0); newest > after+simRing {
		return after, false
	}
	return f.Map.LocalChanges(shard, after, b)
}

func (f *forgetful) Apply(shard, n int, records []byte) (int, error) {
	if f.lose && n > 0 {
		f.lose = false
		return 0, nil
	}
	return f.Map.Apply(shard, n, records)
}

// simRecord is a record as a Map sends it.
type simRecord struct {
	value, origin string
	deleted       uint64
	stamp         replica.Stamp
}

// replaces reports whether r replaces o: the newest one wins.
func (r simRecord) replaces(o simRecord) bool {
	if r.stamp == o.stamp && r.origin == o.origin && r.deleted != o.deleted {
		return r.deleted > o.deleted
	}
	return cmp.Or(cmp.Compare(r.stamp, o.stamp), cmp.Compare(r.origin, o.origin), cmp.Compare(r.value, o.value)) > 0
}

// records returns all records of a node, including deleted ones.
func (n *simNode) records() map[string]simRecord {
	all, b := map[string]simRecord{}, replica.NewBatch()
	n.cells.Walk(0, 0, b)
	for d := (replica.Decoder{Bytes: b.Records()}); len(d.Bytes) > 0; {
		key, value := string(d.Text()), string(d.Text())
		all[key] = simRecord{value: value, deleted: d.Uint(), stamp: replica.Stamp(d.Uint()), origin: string(d.Text())}
		d.Uint() // lifetime
	}
	return all
}

// simPipe is one direction of a connection.
type simPipe struct {
	frames [][]byte
	due    []time.Time
}

type simConn struct {
	a, b     int
	ends     [2]*link // of a and of b
	pipes    [2]simPipe
	latency  time.Duration
	perFrame time.Duration // a slow connection takes its time for each
}

type sim struct {
	t     *testing.T
	seed  uint64
	rnd   *rand.Rand
	now   time.Time
	nodes []*simNode
	conns map[[2]int]*simConn
	down  map[[2]int]time.Time // pairs that are disconnected, and until when
	born  uint64
}

func newSim(t *testing.T, seed uint64, nodes int) *sim {
	s := &sim{t: t, seed: seed, rnd: rand.New(rand.NewPCG(seed, 7)), now: time.Now(),
		conns: map[[2]int]*simConn{}, down: map[[2]int]time.Time{}}
	for i := range nodes {
		n := &simNode{name: fmt.Sprintf("lb%d-%08x", i+1, i)}
		s.nodes = append(s.nodes, n)
		s.start(n)
	}
	return s
}

// start starts a new process of a node, without the state of the earlier one.
func (s *sim) start(n *simNode) {
	s.born++
	n.generation = s.born
	n.clock = &replica.Clock{Now: func() time.Time { return time.Now().Add(n.offset) }}
	peers := &replica.Peers{Self: n.name, Clock: n.clock}
	n.cells, n.owned = &forgetful{}, &replica.Reports[int]{}
	n.cells.Lifetime, n.owned.Lifetime = time.Hour, time.Hour
	n.cells.Join(peers)
	n.owned.Join(peers)
	n.memories, n.newest = map[string]*peerProgress{}, map[string]replica.Stamp{}
}

func (n *simNode) kinds() []kind {
	return []kind{{name: "cells", State: n.cells}, {name: "owned", State: n.owned}}
}

func (n *simNode) hello() *hello {
	return &hello{VersionMin: 1, VersionMax: 1, Installation: "sim", NodeID: n.name, Generation: n.generation, Shards: map[string]int{"cells": 1, "owned": 1}}
}

func (n *simNode) memory(of *simNode) *peerProgress {
	if n.memories[of.name] == nil {
		n.memories[of.name] = &peerProgress{}
	}
	return n.memories[of.name]
}

func (s *sim) connect(a, b int) {
	x, y := s.nodes[a], s.nodes[b]
	status := func() Status { return Status{} }
	c := &simConn{a: a, b: b, latency: time.Duration(s.rnd.IntN(20_000)) * time.Microsecond}
	if s.rnd.IntN(4) == 0 {
		c.perFrame = time.Duration(s.rnd.IntN(40)) * time.Millisecond
	}
	c.ends[0] = newLink(x.kinds(), y.hello(), x.generation, x.memory(y), status, x.clock, 1<<20, s.now)
	c.ends[1] = newLink(y.kinds(), x.hello(), y.generation, y.memory(x), status, y.clock, 1<<20, s.now)
	s.conns[[2]int{a, b}] = c
}

// cut ends the connections of a pair. Frames on their way are lost.
func (s *sim) cut(a, b int) { delete(s.conns, [2]int{a, b}) }

// step advances the time by one step.
func (s *sim) step() {
	time.Sleep(simStep)
	s.now = time.Now()
	for a := range s.nodes {
		for b := a + 1; b < len(s.nodes); b++ {
			key := [2]int{a, b}
			if until, ok := s.down[key]; ok && s.now.Before(until) {
				continue
			}
			delete(s.down, key)
			if s.conns[key] == nil {
				s.connect(a, b)
			}
			s.carry(s.conns[key])
		}
	}
}

func (s *sim) carry(c *simConn) {
	for end := range c.ends {
		p := &c.pipes[end]
		for range 32 {
			f := c.ends[end].nextFrame(s.now)
			if f == nil {
				break
			}
			due := s.now.Add(c.latency)
			if n := len(p.due); n > 0 && p.due[n-1].Add(c.perFrame).After(due) {
				due = p.due[n-1].Add(c.perFrame)
			}
			p.frames, p.due = append(p.frames, bytes.Clone(f)), append(p.due, due)
		}
	}
	for end := range c.ends {
		p := &c.pipes[end]
		for len(p.due) > 0 && !p.due[0].After(s.now) {
			t, body, err := readFrame(bytes.NewReader(p.frames[0]), nil, frameSizeMax)
			if err == nil {
				err = c.ends[1-end].receive(s.now, t, body)
			}
			if err != nil {
				s.t.Fatalf("seed %d: node %d refuses a frame: %v", s.seed, 1-end, err)
			}
			p.frames, p.due = p.frames[1:], p.due[1:]
		}
	}
}

// disturb causes one random fault.
func (s *sim) disturb() {
	pair := func() (int, int) {
		a, b := s.rnd.IntN(len(s.nodes)), s.rnd.IntN(len(s.nodes)-1)
		if b >= a {
			b++
		}
		return min(a, b), max(a, b)
	}
	n := s.nodes[s.rnd.IntN(len(s.nodes))]
	switch p := s.rnd.IntN(10_000); {
	case p < 9400:
		s.change(n)
	case p < 9900:
		n.owned.Publish(s.rnd.IntN(100))
	case p < 9940:
		a, b := pair()
		s.cut(a, b)
	case p < 9965:
		a, b := pair()
		s.cut(a, b)
		s.down[[2]int{a, b}] = s.now.Add(time.Duration(s.rnd.IntN(8000)) * time.Millisecond)
	case p < 9975:
		n.cells.lose = true
	case p < 9990:
		n.offset = time.Duration(s.rnd.IntN(7200)-3600) * time.Second
	default:
		for i, other := range s.nodes {
			if other == n {
				for j := range s.nodes {
					s.cut(min(i, j), max(i, j))
				}
			}
		}
		s.start(n)
	}
}

// change writes or deletes a key.
func (s *sim) change(n *simNode) {
	key := "s" + strconv.Itoa(s.rnd.IntN(simKeys))
	if s.rnd.IntN(4) == 0 {
		n.cells.Delete(key)
	} else {
		n.cells.Put(key, fmt.Sprint(s.rnd.Uint64()))
	}
}

// forward fails if a key of any node has become older.
func (s *sim) forward() {
	for _, n := range s.nodes {
		for key, r := range n.records() {
			if r.stamp < n.newest[key] {
				s.t.Fatalf("seed %d: %q went back on %s", s.seed, key, n.name)
			}
			n.newest[key] = r.stamp
		}
	}
}

// merged returns what all nodes must have in the end: the newest record of each
// key.
func (s *sim) merged() map[string]simRecord {
	all := map[string]simRecord{}
	for _, n := range s.nodes {
		for key, r := range n.records() {
			if o, ok := all[key]; !ok || r.replaces(o) {
				all[key] = r
			}
		}
	}
	return all
}

func (s *sim) run() {
	for end := s.now.Add(simActive); s.now.Before(end); {
		for range s.rnd.IntN(6) {
			s.disturb()
		}
		s.step()
		if s.rnd.IntN(50) == 0 {
			s.forward()
		}
	}
	clear(s.down)
	for _, c := range s.conns { // frames on their way still arrive, because they can have the last copy
		c.perFrame = 0
		for i := range c.pipes {
			for j := range c.pipes[i].due {
				c.pipes[i].due[j] = s.now
			}
		}
	}
	s.step()
	want := s.merged()
	for end := s.now.Add(simCalm); s.now.Before(end); {
		s.step()
	}
	s.forward()
	for _, n := range s.nodes {
		s.same(n, want)
	}
}

func (s *sim) same(n *simNode, want map[string]simRecord) {
	got := n.records()
	for key, w := range want {
		g, ok := got[key]
		if !ok || g != w {
			s.t.Fatalf("seed %d: %s has %q %v %+v, want %+v", s.seed, n.name, key, ok, g, w)
		}
	}
	if len(got) != len(want) {
		s.t.Fatalf("seed %d: %s has %d records, want %d", s.seed, n.name, len(got), len(want))
	}
	a, _ := n.cells.Digest(0)
	b, _ := s.nodes[0].cells.Digest(0)
	c, _ := n.owned.Digest(0)
	d, _ := s.nodes[0].owned.Digest(0)
	if a != b || c != d {
		s.t.Fatalf("seed %d: digests of %s differ from those of %s", s.seed, n.name, s.nodes[0].name)
	}
}

// TestSimulation: after any faults, all peers have the same records, the newest
// of each key. No key ever returns to an older value, not even a deleted one.
func TestSimulation(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	first, seeds := uint64(1), uint64(3)
	switch {
	case harness.Long():
		seeds = 1000
	case harness.Large():
		seeds = 10
	}
	if n, err := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64); err == nil {
		first, seeds = n, 1
	}
	for seed := first; seed < first+seeds; seed++ {
		synctest.Test(t, func(t *testing.T) { newSim(t, seed, 3).run() })
	}
}
