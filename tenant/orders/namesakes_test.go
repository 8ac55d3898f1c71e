package orders

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"jetway/tenant"
	"jetway/test/harness"
)

// customers is an installation whose sites give the same tenants the same or different IDs.
type customers struct {
	*rand.Rand
	sites   [][]*place
	offset  int            // of the IDs, from site to site
	ids     map[string]int // by name
	states  map[int]tenant.State
	serial  int
	history []string
}

func (c *customers) directory(site int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(c.ids)) {
		fmt.Fprintf(&b, "%s=%d ", name, c.ids[name]+site*c.offset)
	}
	return b.String()
}

func (c *customers) writtenAt() int64 { return int64(1000 * c.serial) }

func (c *customers) newPlace(site int) *place {
	p := newPlace("")
	p.at = c.writtenAt()
	p.use(c.directory(site))
	return p
}

func (c *customers) note(format string, args ...any) {
	c.history = append(c.history, fmt.Sprintf(format, args...))
}

func (c *customers) useDirectory() {
	c.note("directory %s", c.directory(0))
	for site, peers := range c.sites {
		for _, p := range peers {
			p.at = c.writtenAt()
			p.use(c.directory(site))
		}
	}
}

// settle lets all meet, in any order.
func (c *customers) settle() {
	c.note("all meet")
	all := slices.Concat(c.sites...)
	for range 2 {
		for _, n := range c.Perm(len(all) * len(all)) {
			if a, b := all[n/len(all)], all[n%len(all)]; a != b {
				meet(a, b, slices.ContainsFunc(c.sites, func(s []*place) bool { return slices.Contains(s, a) && slices.Contains(s, b) }))
			}
		}
	}
}

func (c *customers) step() {
	name, other, site := string(rune('a'+c.IntN(3))), string(rune('a'+c.IntN(3))), c.IntN(len(c.sites))
	peers := c.sites[site]
	peer := c.IntN(len(peers))
	c.serial++
	switch x := c.IntN(12); {
	case c.ids[name] == 0:
		c.ids[name] = c.serial
		c.useDirectory()
	case x < 5:
		c.states[c.ids[name]] = tenant.State(c.IntN(4))
		c.note("%s is %s, at %d/%d", name, c.states[c.ids[name]], site, peer)
		peers[peer].order(name, int64(10*c.serial), c.states[c.ids[name]])
		c.settle()
	case x < 7:
		delete(c.ids, name)
		c.useDirectory()
	case x < 9:
		if c.ids[name], c.ids[other] = c.ids[other], c.ids[name]; c.ids[name] == 0 {
			delete(c.ids, name)
		}
		c.useDirectory()
	case x < 11:
		c.settle()
		c.note("%d/%d is replaced", site, peer)
		if peers[peer] = c.newPlace(site); len(peers) > 1 {
			meet(peers[0], peers[1], true)
		}
		c.settle()
	case len(c.sites) < 3:
		c.note("a new site")
		c.sites = append(c.sites, []*place{c.newPlace(len(c.sites))})
		c.settle()
	}
}

// TestOrdersStayWithTheirTenant renames, removes and adds tenants, replaces load balancers, and adds sites.
func TestOrdersStayWithTheirTenant(t *testing.T) {
	harness.Thorough(t)
	playCustomers(t, 4667) // the former owner of a name is removed, and a lost folder has left its orders under that name
	harness.Play(t, 20, playCustomers)
}

func playCustomers(t *testing.T, seed uint64) {
	c := &customers{Rand: rand.New(rand.NewPCG(seed, 0)), offset: int(seed % 2), ids: map[string]int{}, states: map[int]tenant.State{},
		sites: [][]*place{{newPlace(""), newPlace("")}, {newPlace("")}}}
	for range 25 {
		c.step()
		for site, peers := range c.sites {
			for name, id := range c.ids {
				for i, p := range peers {
					if got := p.Of([]byte(name), p.idOf(name)).StateIn("").State; got != c.states[id] {
						t.Fatalf("at %d/%d, %s is %s, want %s:\n%s", site, i, name, got, c.states[id], strings.Join(c.history, "\n"))
					}
				}
			}
		}
	}
}
