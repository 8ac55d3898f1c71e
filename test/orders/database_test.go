package orders

import (
	"math/rand/v2"
	"os"
	"testing"

	"jetway/test/harness"
)

// TestRandomFaultsWithDatabase adds a database that stops, fails over and is restored, and pods that leave or vanish. What
// the database has confirmed must not go with a folder.
func TestRandomFaultsWithDatabase(t *testing.T) {
	playStorms(t, 1, func(f *fleet, seed uint64) {
		f.primary = harness.StartPostgres(f.t)
		f.standby = f.primary.StartStandby(f.t)
		f.all[len(f.all)-1].Unlisted = seed%3 == 1
	})
}

// storeLine returns the line of the configuration for the database of the fleet; empty: it has none.
func (f *fleet) storeLine(b *balancer) string {
	if f.primary == nil {
		return ""
	}
	for _, server := range []*harness.Database{f.primary, f.standby} {
		b.toDatabase = append(b.toDatabase, harness.StartRelay(f.t, harness.Loopback(server.Port)))
	}
	return "store: postgres://jetway@" + b.toDatabase[0].Addr + "," + b.toDatabase[1].Addr + "/jetway?sslmode=disable&connect_timeout=1"
}

func (b *balancer) linkDatabase(state harness.Link) {
	for _, r := range b.toDatabase {
		r.Set(state)
	}
}

// faultsWithDatabase are played as those of disturb.
func (s *storm) faultsWithDatabase(r *rand.Rand, b *balancer, link harness.Link, wait func()) []fault {
	replace := func(inOrder bool, all ...*balancer) {
		for _, b := range all {
			s.end(b, inOrder)
		}
		for _, b := range all {
			s.noteLossBesideDatabase(b)
			if err := os.RemoveAll(b.state()); err != nil {
				s.t.Fatal(err)
			}
		}
		s.back(all...)
	}
	restartDuring := func() {
		if wait(); r.IntN(2) == 0 {
			s.end(b, r.IntN(2) == 0)
			s.back(b)
		}
	}
	return []fault{
		{"the database stops", func() { s.primary.Crash(); restartDuring(); s.primary.Start(s.t) }},
		{"cut from the database", func() { b.linkDatabase(link); restartDuring() }},
		{"cut from everything", func() { b.linkDatabase(link); s.cut(link, b, s.others(b)...); wait() }},
		{"restore the database", func() {
			backup := s.primary.Dump(s.t)
			wait()
			s.primary.Restore(s.t, backup)
		}},
		{"fail over to a standby that is behind", func() {
			if s.standby == s.primary {
				return
			}
			s.standby.Shutdown()
			wait()
			s.primary.Crash()
			s.standby.Start(s.t)
			restartDuring()
			s.standby.Promote(s.t)
			s.primary = s.standby
		}},
		{"a pod leaves", func() { replace(true, b) }},
		{"a pod vanishes", func() { replace(false, b) }},
		{"a pod vanishes in a partition", func() { s.cut(link, b, s.others(b)...); wait(); replace(false, b); wait() }},
		{"all pods leave", func() { replace(true, s.all...) }},
		{"all pods vanish", func() { replace(false, s.all...) }},
	}
}
