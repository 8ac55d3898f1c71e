package standby

import (
	"errors"
	"testing"
	"time"

	"jetway/balancer/session"
	"jetway/internal/replica"
	"jetway/test/harness"
)

// What went wrong with others in the field, and which test says that it does
// not go wrong here. The first column is where it was seen.
//
//	HAProxy f2d7aa840: one side bounded its turns, the other did     TestTurnsAreBounded, TestReadFrame, session.TestHostileRecords
//	  not: a megabyte of updates in one go
//	HAProxy b3ad7b637, ded2110ec: requests waited for locks of the    TestSlowPeerCostsNothing, TestBadLinks, TestCopy
//	  synchronisation
//	HAProxy #1770: teaching a whole table held the lock that          session.TestVisitInSlices, tenant.TestAnswersWalk
//	  requests need
//	HAProxy b02b8453d: a wrong clock taught lifetimes of the far      session.TestWrongClock, session.TestFarClock, TestSimulation (clocks jump)
//	  future; NGINX zone_sync: the newest wall clock wins, so NTP
//	HAProxy #3161: the touch of an entry learned from a peer was      TestTouchReachesOthers
//	  not told to others
//	HAProxy #3161: old values of a peer replaced newer local ones     TestOldValueStaysOld, session.TestOrder, TestSimulation
//	HAProxy #1216: ten reloads a second lost the whole table          TestRestartStorm
//	HAProxy 590c5ff2e: a whole copy held up changes and acks          TestChangesPassCopies
//	HAProxy: declares itself up to date though it learned nothing;    TestMesh, test/standby TestPair (warm, --require-warm)
//	  NGINX zone_sync: there is no such state
//	HAProxy: members by number, so configurations must be alike       session.MemberID: hashes of names; test/standby TestFailover
//	NGINX zone_sync: no deletion                                      TestCutAnywhere, session.TestDeletedStaysDeleted, TestSimulation
//	NGINX zone_sync: polls once a second                              TestLag
//	Envoy: clients aim at members by their cookie                     session.TestForged, TestSealVectors
//	Traefik: the cookie had no version                                session.TestSealVectors, TestKeys
//	Seesaw: a bounded queue that overflows must lead to a whole       session.TestCursorFallsOff, TestBadLinks, TestAnswersWalk
//	  copy; a new master must not start blind                         test/standby TestFailoverModes (ejection, drain, weight)
//	MetalLB layer 2: a split view, two owners or none                 test/standby TestFailover (split)
//	MetalLB BGP: flows rehash between load balancers                  test/standby TestPair: every peer serves every session
//	kube-vip: switches forget the address                             "jetway keepalived": garp_master_refresh; TestFailoverModes (keepalived -t)
//	keepalived: an instance that was late resumes                     test/standby TestFailover (stopped)
//	keepalived: an advert waits for the CPU                           "jetway keepalived": vrrp_rt_priority, vrrp_rlimit_rttime
//	Skipper, Alertmanager: gossip for large or shared state           own connections; gossip only finds peers: TestFailoverModes
//	WSO2 ELB: one message per session, the whole map per cycle        TestTurnsAreBounded (512 records a frame), TestLag
//	WSO2 ELB: only the coordinator scales                             TestMesh (leader), test/autoscale
//	one balancer with a bad uplink ejects everybody for all           balancer.TestOperatorsAndPeers: 10 s; max_ejected counts it
//	the last figure of a dead balancer counts for ever                traffic.Meter.InFlight: connected peers only
//	a gossip key opens the stream                                     TestRefused, TestReplay, TestCertificates, test/standby TestStranger
//	two versions of a configuration with the same number              TestConfigState, test/standby TestConfigVersions
//	a slow start that begins again, or is forgotten                   balancer.TestSharedMembers, balancer.TestPeerSlowStart
//	a directory that is down at the moment of a take-over             test/standby TestTenantsOfPeers

// TestTurnsAreBounded: the size of a frame is limited, and so is the number of
// frames that a peer has not acknowledged. Larger frames of a peer are refused.
func TestTurnsAreBounded(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	now := time.Now()
	a, b := tableOf(t, "a", 100_000), tableOf(t, "b", 100_000)
	for n := range 60_000 {
		learn(a, n, now)
	}
	p := join(a, b, now, 1<<30)
	p.exchange(t, 2) // both have sent their progress
	frames, bytes := 0, 0
	for range 10_000 { // nothing comes back
		p.now = p.now.Add(5 * time.Millisecond)
		f := p.ends[0].nextFrame(p.now)
		if f == nil {
			continue
		}
		if len(f) > frameHeaderSize+frameSizeMax {
			t.Fatalf("a frame of %d bytes", len(f))
		}
		if ft := frameType(f[4]); ft == frameFullSyncPart || ft == frameChanges {
			frames++
			bytes += len(f)
		}
	}
	if frames > unackedFramesMax || bytes > unackedFramesMax*(replica.BatchSizeMax+1024) {
		t.Errorf("%d frames with %d bytes went to a peer that takes none", frames, bytes)
	}
	var w replica.Encoder
	w.Text("sessions")
	w.Uint(0) // shard
	w.Uint(0) // not the last part
	w.Uint(replica.BatchRecordsMax + 1)
	if err := p.ends[1].receive(p.now, frameFullSyncPart, w.Bytes); !errors.Is(err, errInvalidFrame) {
		t.Errorf("a frame of %d records: %v", replica.BatchRecordsMax+1, err)
	}
}

// TestSlowPeerCostsNothing: data that a peer does not read needs no memory.
// When it reads again, it gets everything.
func TestSlowPeerCostsNothing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	now := time.Now()
	a, b := tableOf(t, "a", 100_000), tableOf(t, "b", 100_000)
	p := join(a, b, now, 1<<30)
	p.exchange(t, 20)
	held := 0
	for n := range 50_000 { // many more changes than are remembered
		learn(a, n, now)
		if n%100 == 0 {
			p.now = p.now.Add(5 * time.Millisecond)
			if f := p.ends[0].nextFrame(p.now); f != nil {
				held += len(f) // lost: the connection has failed, but neither side has noticed it
			}
		}
	}
	if cap(p.ends[0].frameBuffer) > 2*(frameSizeMax+frameHeaderSize) {
		t.Errorf("the link holds %d bytes", cap(p.ends[0].frameBuffer))
	}
	if held > unackedFramesMax*(replica.BatchSizeMax+1024) {
		t.Errorf("%d bytes went to a peer that does not answer", held)
	}
	p = join(a, b, p.now, 1<<30)
	p.exchange(t, 400)
	if !equal(a, b) {
		t.Error("after the next connection the tables differ")
	}
}

// TestTouchReachesOthers: the renewal of a session that came from one peer is
// sent to all others.
func TestTouchReachesOthers(t *testing.T) {
	t.Parallel()
	now := time.Now()
	a, b, c := tableOf(t, "a", 1000), tableOf(t, "b", 1000), tableOf(t, "c", 1000)
	learn(a, 1, now)
	ab, bc, ac := join(a, b, now, 1<<30), join(b, c, now, 1<<30), join(a, c, now, 1<<30)
	all := func(steps int) {
		for range steps {
			ab.exchange(t, 1)
			bc.exchange(t, 1)
			ac.exchange(t, 1)
		}
	}
	all(20)
	later := now.Add(8 * time.Minute)
	for _, s := range []*session.Store{a, b, c} {
		if _, ok := s.Get(sessionKey(1), later); !ok {
			t.Fatal("it was not learned everywhere")
		}
	}
	if _, ok := b.GetAndExtend(sessionKey(1), later, 10*time.Minute); !ok {
		t.Fatal("b does not have it")
	}
	all(20)
	for name, s := range map[string]*session.Store{"a": a, "c": c} {
		// The clock of the store stays the same: the session is fresh for ten
		// minutes and a quarter from now.
		if !equal(s, b) {
			t.Errorf("%s has not heard of the touch", name)
		}
	}
}

// TestOldValueStaysOld: an old value of a peer does not replace a newer one of
// ours.
func TestOldValueStaysOld(t *testing.T) {
	now := time.Now()
	a, b := tableOf(t, "a", 1000), tableOf(t, "b", 1000)
	move := func(s *session.Store, member string, at time.Time) {
		s.Learn(session.Session{Key: sessionKey(1), Member: session.MemberID("as.domain", member), Timeout: 10 * time.Minute}, at)
	}
	move(a, "w1", now)
	p := join(a, b, now, 1<<30)
	p.exchange(t, 20)
	move(b, "w2", now.Add(time.Second)) // while a is away
	a = tableOf(t, "a", 1000)           // and returns with its old data
	move(a, "w1", now)
	p = between(a, b, 3, 2, &peerProgress{}, &peerProgress{}, p.now, 1<<30)
	p.exchange(t, 20)
	for name, s := range map[string]*session.Store{"a": a, "b": b} {
		if m, ok := s.Get(sessionKey(1), now); !ok || m != session.MemberID("as.domain", "w2") {
			t.Errorf("%s went back to the old member", name)
		}
	}
}

// TestRestartStorm: a peer that restarts again and again during a full sync
// damages nothing, and has everything in the end.
func TestRestartStorm(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	now := time.Now()
	a := tableOf(t, "a", 20_000)
	for n := range 5000 {
		learn(a, n, now)
	}
	ma := &peerProgress{}
	var b *session.Store
	for restart := range 20 {
		b = tableOf(t, "b", 20_000)
		p := between(a, b, 1, uint64(100+restart), ma, &peerProgress{}, now, 64<<10)
		steps := 10 + restart // a tenth of a second
		if restart == 19 {
			steps = 3000
		}
		p.exchange(t, steps)
		now = p.now
	}
	for n := range 5000 {
		_, here := a.Get(sessionKey(n), now)
		_, there := b.Get(sessionKey(n), now)
		if !here || !there {
			t.Fatalf("session %d: %v at the teacher, %v at the last one", n, here, there)
		}
	}
}

// TestChangesPassCopies: a change does not wait for the end of a full sync.
func TestChangesPassCopies(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	now := time.Now()
	a, b := tableOf(t, "a", 200_000), tableOf(t, "b", 200_000)
	for n := range 100_000 {
		learn(a, n, now)
	}
	p := join(a, b, now, 1<<20) // a full sync that takes some seconds
	p.exchange(t, 100)
	worst := 0
	for n := range 50 {
		learn(a, 1_000_000+n, now)
		steps := 0
		for ; steps < 400; steps++ {
			p.exchange(t, 1)
			if _, ok := b.Get(sessionKey(1_000_000+n), now); ok {
				break
			}
		}
		worst = max(worst, steps+1)
	}
	if p.ends[1].view(p.now).ShardsToReceive == 0 {
		t.Fatal("the copy was over before anything was measured")
	}
	if took := time.Duration(worst) * 5 * time.Millisecond; took > 100*time.Millisecond {
		t.Errorf("a change took %v beside a copy", took)
	}
}
