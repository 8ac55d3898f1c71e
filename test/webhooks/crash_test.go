package webhooks

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestLeaderKilled kills the leader after a fact, and before the receiver has taken its event. Each event arrives, with
// one ID and one body.
func TestLeaderKilled(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	rounds := harness.Scale(3, 50)
	avoidNewMonth(time.Duration(rounds) * 20 * time.Second)
	seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("JETWAY_SEED"), "1"), 10, 64)
	r := rand.New(rand.NewPCG(seed, 0))
	s := start(t, options{peers: true, tenants: rounds, plan: fiveRequests})
	var all []string
	scenes := map[string]int{}
	for tenant := 1; tenant <= rounds; tenant++ {
		leader, other := s.awaitLeader(t)
		s.awaitEmptyQueue(t)
		s.status.Store([]int32{silent, 503, 500}[r.IntN(3)])
		want, isSaved := []string{fmt.Sprintf("quota.reached t%d 80", tenant), fmt.Sprintf("quota.reached t%d 100", tenant)}, true
		switch tenant % 3 {
		case 0:
			want = []string{leader.endRelease(t, fmt.Sprint("v", tenant))}
		case 1:
			want = []string{leader.endCutover(t, tenant, []string{"finish", "abort"}[r.IntN(2)])}
		case 2:
			atLeader := r.IntN(6)
			leader.use(t, tenant, atLeader)
			other.use(t, tenant, 5-atLeader)
			// A crash loses the requests of the last moment, and then the quota is not used up.
			harness.Eventually(t, "the used quota at the peer", func() bool { return other.hasUsedUp(tenant) })
			isSaved = false
		}
		time.Sleep(time.Duration(r.IntN(2)*r.IntN(300)) * time.Millisecond)
		leader.Kill()
		wasTried := slices.Contains(facts(s.all()), want[len(want)-1])
		killsBoth := isSaved && r.IntN(3) == 0
		if killsBoth {
			other.Kill()
		}
		s.status.Store(204)
		switch {
		case killsBoth:
			leader.StartAgain(t)
			other.StartAgain(t)
			scenes["both were killed"]++
		case r.IntN(3) > 0:
			s.await(t, want...)
			leader.StartAgain(t)
			scenes["the peer has delivered alone"]++
		default:
			leader.StartAgain(t)
			scenes["the leader has returned at once"]++
		}
		if !wasTried {
			scenes["killed before the first attempt"]++
		}
		all = append(all, want...)
		s.await(t, all...)
	}
	s.awaitLeader(t)
	s.awaitEmptyQueue(t)
	bodies, ids := map[string]string{}, map[string]bool{}
	for _, e := range s.all() {
		if first, ok := bodies[e.fact()]; ok && first != e.Body || !slices.Contains(all, e.fact()) {
			t.Errorf("seed %d: %s has\n%s\n%s", seed, e.fact(), first, e.Body)
		}
		bodies[e.fact()], ids[e.ID] = e.Body, true
	}
	if len(ids) != len(all) {
		t.Errorf("seed %d: %d IDs for %d facts", seed, len(ids), len(all))
	}
	t.Logf("seed %d: %d kills, %d facts, %d IDs, %d attempts, %d taken; %v", seed, rounds, len(all), len(ids), len(s.all()), len(s.taken()), scenes)
}

func (b *balancer) hasUsedUp(tenant int) bool {
	return strings.Contains(b.run("tenants", "show", fmt.Sprint("t", tenant)), "USED UP")
}
