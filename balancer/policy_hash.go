package balancer

import (
	"bytes"
	"cmp"
	"math"
	"strings"

	"jetway/tenant"
)

// hashing sends requests with equal keys to the same member, while it is healthy
// and below its load limit. Keys that one member cannot take are spread over all
// others. Requests without a key are placed by least_requests.
type hashing struct {
	leastRequests
	table   []uint16     // see newMaglev; nil: there are few members
	members []hashMember // in place of table, see rendezvous
}

// hashMember is what rendezvous needs of a member.
type hashMember struct {
	hash      uint64
	perWeight float64 // 1 / weight
}

// passedMembers says, by index, which of hashing.members a key has tried.
type passedMembers [rendezvousMembersMax]bool

func hashPolicy() Policy {
	return Policy{
		Name:      "hash",
		Key:       "tenant, path, source or header:NAME; requests with the same value go to the same member, while this has at most 1.25 times its share of the load",
		NewPicker: newHashing,
	}
}

const (
	// loadFactor is the factor c of bounded loads: a member gets no new request
	// while it has more than c times its share in flight (Mirrokni, Thorup and
	// Zadimoghaddam 2016, "Consistent hashing with bounded loads").
	loadFactor = 1.25
	// placesPerKeyMax is how many places of a table are tried for a key.
	placesPerKeyMax = 64
	// maglevPlaces is the size of each table. With another size, about half of the keys would get another member.
	maglevPlaces = 1 << 16
	// rendezvousMembersMax is up to how many members need no table. One for each small cluster would take too much memory.
	rendezvousMembersMax = 65
)

func newHashing(c *Candidates) Picker {
	if c.Len() > rendezvousMembersMax {
		return &hashing{table: newMaglev(c)}
	}
	members := make([]hashMember, c.Len())
	for i := range members {
		members[i] = hashMember{c.Member(i).hash, 1 / float64(c.Member(i).Weight())}
	}
	return &hashing{members: members}
}

// Pick implements Picker.
func (p *hashing) Pick(c *Candidates) int {
	if c.Hash == 0 {
		return p.leastRequests.Pick(c)
	}
	inFlight, weight := c.View.state.AllInFlight(), c.View.healthCounts.weightAvailable(c.View, c.now)
	var passed passedMembers
	for n := range p.tries() {
		i := p.member(c.Hash, n, &passed)
		u := c.Member(i)
		own := u.InFlight()
		if _, ok := c.Load(i); ok && (own == 0 || c.View.config.HashParts != nil || float64(own*weight) < loadFactor*float64(inFlight*int64(u.Weight()))) {
			return i
		}
	}
	return -1
}

// tries returns how many members a key tries.
func (p *hashing) tries() int {
	if p.table == nil {
		return len(p.members)
	}
	return placesPerKeyMax
}

// member returns the n-th member that a key tries. Without a table, this is the one that would have the key if the
// earlier ones had left. So a member that joins slowly, or drains before it leaves, moves a key only once.
func (p *hashing) member(hash uint64, n int, passed *passedMembers) int {
	if p.table == nil {
		i := p.rendezvous(mix(hash), passed)
		passed[i] = true
		return i
	}
	return int(p.table[mix(hash+uint64(n)*goldenRatio)%maglevPlaces])
}

// rendezvous returns the member of a place among those not passed, by the method of Candidates.HashEndpoint.
func (p *hashing) rendezvous(place uint64, passed *passedMembers) (at int) {
	lowest := math.Inf(1)
	for i, m := range p.members {
		uniform := (float64(int64(mix(place^m.hash)>>11)) + 0.5) / (1 << 53)
		if (1-uniform)*m.perWeight >= lowest { // the score is no lower, so most members need no logarithm
			continue
		}
		if score := -math.Log(uniform) * m.perWeight; score < lowest && !passed[i] {
			at, lowest = i, score
		}
	}
	return at
}

// Score implements Picker. It is the position of the member in the order in
// which the key tries them.
func (p *hashing) Score(c *Candidates, i int) float64 {
	if c.Hash == 0 {
		return p.leastRequests.Score(c, i)
	}
	var passed passedMembers
	for n := range p.tries() {
		if p.member(c.Hash, n, &passed) == i {
			return float64(n + 1)
		}
	}
	return math.NaN()
}

// Reason implements Picker.
func (p *hashing) Reason(c *Candidates) string {
	if c.Hash == 0 {
		return p.leastRequests.Reason(c)
	}
	what, _, _ := strings.Cut(c.View.config.HashBy, ":")
	return "by the hash of the " + cmp.Or(what, "request")
}

// newMaglev fills a table of places, each with the index of a member (Eisenbud
// et al. 2016, "Maglev", 3.4). Each member has its own order of the places. The
// members take turns, by weight, and each takes the next free place in its
// order. So their shares match their weights, and when members change, few
// other places do.
//
// A power of two and odd steps make sure that each member reaches all places.
func newMaglev(c *Candidates) []uint16 {
	const free = math.MaxUint16
	n := min(c.Len(), free)
	table := make([]uint16, maglevPlaces)
	for i := range table {
		table[i] = free
	}
	mask, heaviest := uint64(len(table)-1), 0
	place, step, credit := make([]uint64, n), make([]uint64, n), make([]int, n)
	for i := range n {
		u := c.Member(i)
		place[i], step[i] = u.hash&mask, mix(u.hash)|1
		heaviest = max(heaviest, u.Weight())
	}
	for filled := 0; ; {
		for i := range n {
			if credit[i] += c.Member(i).Weight(); credit[i] < heaviest {
				continue
			}
			credit[i] -= heaviest
			for table[place[i]] != free {
				place[i] = (place[i] + step[i]) & mask
			}
			table[place[i]] = uint16(i)
			if filled++; filled == len(table) {
				return table
			}
		}
	}
}

// hashRequest hashes the part of the request that by selects, see
// ClusterConfig.HashBy. It returns 0 if the request does not have it.
//
// All load balancers calculate the same hash, so it uses no secret. A client
// could therefore send many requests to one member, but policy hash limits the
// load of each member.
func hashRequest(by string, r *Request, t *tenant.Found) uint64 {
	var value []byte
	switch by {
	case "":
		return 0
	case "tenant":
		if t.Outcome != tenant.Known {
			return 0
		}
		return hashTenant(t.ID)
	case "path":
		value = r.Path
	case "source":
		a := r.Client.As16()
		value = a[:]
	default:
		if r.Fields != nil {
			value, _ = r.Fields.Field(strings.TrimPrefix(by, "header:"), 0)
		}
		if len(value) == 0 {
			return 0
		}
	}
	return max(hashBytes(0, value), 1)
}

// hashParts hashes several parts of a request: those of hashRequest but the tenant, host, query, and cookie: or parameter:
// with a name. Requests that have none of them get the same hash.
func hashParts(parts []string, r *Request) (sum uint64) {
	named := func(list []byte, separator, name string) uint64 {
		for item := range bytes.SplitSeq(list, []byte(separator)) {
			if key, value, _ := bytes.Cut(bytes.TrimSpace(item), []byte("=")); string(key) == name {
				return hashBytes(0, value)
			}
		}
		return 0
	}
	for _, by := range parts {
		var one uint64
		switch kind, name, _ := strings.Cut(by, ":"); kind {
		case "host":
			one = hashBytes(0, r.Host)
		case "query":
			one = hashBytes(0, r.Query)
		case "parameter":
			one = named(r.Query, "&", name)
		case "cookie":
			for next := 0; r.Fields != nil && one == 0 && next >= 0; {
				var list []byte
				list, next = r.Fields.Field("cookie", next)
				one = named(list, ";", name)
			}
		default:
			one = hashRequest(by, r, nil)
		}
		sum = mix(sum + one)
	}
	return max(sum, 1)
}
