package balancer

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"jetway/tenant"
)

// TestSplitChoice: tenants with consecutive IDs are divided by weight, in any order of the domains, and a
// higher weight only takes tenants from the others.
func TestSplitChoice(t *testing.T) {
	const n = 5000
	for seed := range uint64(10) {
		random, sum := rand.New(rand.NewPCG(seed, 1)), 0
		split, want := Split{}, map[string]int{}
		for i, domain := range []string{"a", "b", "c", "d", "b"} {
			p := Portion{domain, random.IntN(4) * random.IntN(50)}
			if i == 0 {
				p.Weight++
			}
			split, sum, want[domain] = append(split, p), sum+p.Weight, want[domain]+p.Weight
		}
		raised, reversed, got := slices.Clone(split), slices.Clone(split[:4]), map[string]int{}
		raised[2].Weight += 20
		slices.Reverse(reversed)
		for id := range tenant.ID(n) {
			key := hashTenant(id)
			i := split.choose(key)
			got[split[i].Domain]++
			if j := raised.choose(key); j != i && j != 2 {
				t.Fatalf("%v: tenant %d goes from %d to %d", split, id, i, j)
			}
			if split[split[:4].choose(key)] != reversed[reversed.choose(key)] {
				t.Fatalf("%v: the order matters for tenant %d", split, id)
			}
		}
		for domain, weight := range want {
			p := float64(weight) / float64(sum)
			if math.Abs(float64(got[domain])-n*p) > 4*math.Sqrt(n*p*(1-p)) {
				t.Errorf("%v: %s has %d of %d", split, domain, got[domain], n)
			}
		}
	}
	if i := (Split{{"a", 0}}).choose(1); i != -1 {
		t.Errorf("weight 0 was chosen")
	}
}
