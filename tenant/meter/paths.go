package meter

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
)

// This file finds the paths on which a tenant spends most time at members.
//
// A request is looked at with a chance that grows with its time, and then stands for those that were not. So the first
// requests of a tenant all count, and later only a few of the short ones. A new path takes the place of the
// cheapest one in the same way, and a new tenant the table of the cheapest tenant.

const (
	pathsOfTenant = 24
	pathTables    = 24 // of a shard
	pathSizeMax   = 95 // with the method
	// pathSteps is the part of a tenant's time from which a request always counts.
	pathSteps = 512
	// pathMinutes is half of the time that a table covers.
	pathMinutes = HistoryMinutes / 2
)

// pathTable has the costliest paths of a tenant. Of each pair of numbers, the first is for this half hour, and the second for the last.
type pathTable struct {
	owner  *entry
	micros [2]uint64 // of all paths
	ranks  [pathsOfTenant]uint64
	hashes [pathsOfTenant]uint32
	paths  [pathsOfTenant]pathCost
}

type pathCost struct {
	service  string
	micros   [2]uint64
	requests [2]float32
	size     uint8
	text     [pathSizeMax]byte
}

func (t *pathTable) total() uint64 { return t.micros[0] + t.micros[1] }

// countPath is cheap for most requests.
func (sh *shard) countPath(e *entry, s *Sample) {
	weight := s.PathMicros
	if weight < e.pathStep {
		if rand.Uint64N(e.pathStep) >= weight {
			return
		}
		if e.paths != nil {
			weight = e.pathStep
		}
	}
	if e.paths == nil && !sh.givePathTable(e, weight) {
		return
	}
	var room [2 * pathSizeMax]byte
	e.paths.add(0, s.Service, appendFolded(room[:0], s.Method, s.Path), weight, float32(weight)/float32(s.PathMicros))
	e.pathStep = e.paths.total() / pathSteps
}

// givePathTable reports whether the tenant has got one.
func (sh *shard) givePathTable(e *entry, micros uint64) bool {
	if len(sh.paths) < pathTables {
		e.paths = &pathTable{owner: e}
		sh.paths = append(sh.paths, e.paths)
		return true
	}
	t := slices.MinFunc(sh.paths, func(a, b *pathTable) int { return cmp.Compare(a.total(), b.total()) })
	if e.pathStep == 0 && micros < t.total() { // it has not had to win a draw
		e.pathStep = t.total()
		return false
	}
	t.owner.paths, t.owner.pathStep = nil, t.total()
	*t, e.paths = pathTable{owner: e}, t
	return true
}

func (t *pathTable) add(half int, service string, text []byte, micros uint64, requests float32) {
	t.micros[half] += micros
	hash, at := uint32(2166136261), -1
	for _, c := range text {
		hash = (hash ^ uint32(c)) * 16777619
	}
	for i, h := range &t.hashes {
		if p := &t.paths[i]; h == hash && p.service == service && bytes.Equal(p.text[:p.size], text) {
			at = i
			break
		}
	}
	if at < 0 {
		at = slices.Index(t.ranks[:], slices.Min(t.ranks[:]))
		if rand.Uint64N(t.ranks[at]+micros) >= micros {
			t.ranks[at] += micros
			return
		}
		t.hashes[at], t.paths[at] = hash, pathCost{service: service, size: uint8(len(text))}
		copy(t.paths[at].text[:], text)
	}
	t.ranks[at] += micros
	t.paths[at].micros[half] += micros
	t.paths[at].requests[half] += requests
}

// agePaths moves the older half of the tables to the days, as many times as given. The newer half has begun in a minute.
func (sh *shard) agePaths(minute, halves int64) {
	for half := range min(halves, 2) {
		for _, t := range sh.paths {
			sh.days.keepPaths(t.owner.label, minute+(half-1)*pathMinutes, t.half(1))
			t.micros = [2]uint64{0, t.micros[0]}
			for i := range t.paths {
				p := &t.paths[i]
				p.micros, p.requests, t.ranks[i] = [2]uint64{0, p.micros[0]}, [2]float32{0, p.requests[0]}, p.micros[0]
			}
		}
	}
	for _, e := range sh.tenants {
		if e.pathStep = 0; e.paths != nil && e.paths.total() == 0 {
			e.paths = nil
		}
	}
	sh.paths = slices.DeleteFunc(sh.paths, func(t *pathTable) bool { return t.total() == 0 })
}

// appendFolded appends "METHOD /path" in printable ASCII, with {id} for each ID and without parameters. It has at most pathSizeMax bytes.
func appendFolded(b, method, path []byte) []byte {
	b = append(append(b, method[:min(len(method), 32)]...), ' ')
	for more, isCall := true, isGRPCCall(path); more && len(b) <= pathSizeMax; {
		var segment []byte
		segment, path, more = bytes.Cut(path, []byte("/"))
		segment, _, _ = bytes.Cut(segment, []byte(";"))
		if stem, ending := cutEnding(segment); !isCall && isID(stem) {
			b, segment = append(b, "{id}"...), ending
		}
		for i := 0; i < len(segment) && len(b) <= pathSizeMax; i++ {
			if c := segment[i]; c > ' ' && c < 0x7f {
				b = append(b, c)
			} else {
				b = append(b, '%', "0123456789ABCDEF"[c>>4], "0123456789ABCDEF"[c&15])
			}
		}
		if more {
			b = append(b, '/')
		}
	}
	if len(b) > pathSizeMax {
		b = append(b[:pathSizeMax-3], "..."...)
	}
	return b
}

// isGRPCCall reports whether a path is like /package.Service/Method, whose names can look like IDs.
func isGRPCCall(path []byte) bool {
	slash := bytes.LastIndexByte(path, '/')
	if slash <= 0 || bytes.IndexByte(path[1:slash], '/') >= 0 {
		return false
	}
	isCapital := func(i int) bool { return i < len(path) && path[i] >= 'A' && path[i] <= 'Z' }
	dot := bytes.LastIndexByte(path[:slash], '.')
	return dot > 0 && isCapital(dot+1) && isCapital(slash+1) && !isAddress(path)
}

// cutEnding cuts off an ending such as ".pdf", unless the segment is a mail address.
func cutEnding(segment []byte) (stem, ending []byte) {
	i := bytes.LastIndexByte(segment, '.')
	if i <= 0 || len(segment)-i > 6 || i+1 == len(segment) || segment[i+1] < 'a' || isAddress(segment) {
		return segment, nil
	}
	return segment[:i], segment[i:]
}

func isAddress(segment []byte) bool {
	return bytes.IndexByte(segment, '@') > 0 || bytes.Contains(segment, []byte("%40"))
}

// isID reports whether a segment is a number, a UUID, a hash, a token, a mail address or the like.
func isID(segment []byte) bool {
	var digits, capitals, letters, notHex int
	for i := 0; i < len(segment); i++ {
		switch c := segment[i]; {
		case c == '%': // its digits are those of a letter
			i, letters, notHex = i+2, letters+1, notHex+1
		case c >= '0' && c <= '9':
			digits++
		case c|0x20 >= 'a' && c|0x20 <= 'z':
			if letters++; c <= 'Z' {
				capitals++
			}
			if c|0x20 > 'f' {
				notHex++
			}
		}
	}
	switch n := len(segment); {
	case digits > 0 && (letters == 0 || notHex == 0 && n >= 6), digits >= 3 && n >= 5:
		return true
	case digits > 0 && bytes.ContainsAny(segment[max(n-digits-1, 0):max(n-digits, 0)], "-_"): // order-7
		return true
	case n >= 16 && (digits >= 2 || 4*capitals >= n || notHex == 0), n >= 10 && digits > 0 && capitals >= 3:
		return true
	}
	return isAddress(segment)
}

// Paths has the time at members of a tenant in the last 30 to 60 minutes. The numbers are estimates.
type Paths struct {
	Micros uint64 // of all paths
	List   []Path // the costliest first
}

// Path is one of Paths.
type Path struct {
	Service, Text string // METHOD /path
	Micros        uint64
	Requests      float64
}

// Add adds those of another load balancer.
func (p *Paths) Add(other Paths) {
	p.Micros += other.Micros
	for _, more := range other.List {
		if i := slices.IndexFunc(p.List, func(own Path) bool { return own.Service == more.Service && own.Text == more.Text }); i >= 0 {
			p.List[i].Micros += more.Micros
			p.List[i].Requests += more.Requests
		} else if more.Micros > 0 {
			p.List = append(p.List, more)
		}
	}
	slices.SortFunc(p.List, func(a, b Path) int { return cmp.Or(cmp.Compare(b.Micros, a.Micros), cmp.Compare(a.Text, b.Text)) })
}

// dropPaths lets another tenant have the table of an entry.
func (sh *shard) dropPaths(e *entry) {
	if e.paths != nil {
		sh.paths, e.paths = slices.DeleteFunc(sh.paths, func(t *pathTable) bool { return t == e.paths }), nil
	}
}

// Paths returns the costliest paths of the tenant with a name.
func (m *Meter) Paths(name string) (all Paths) {
	m.eachWithName(name, func(e *entry) {
		if e == nil || e.paths == nil || m.isPast(e) {
			return
		}
		all.Add(e.paths.half(0))
		all.Add(e.paths.half(1))
	})
	return all
}

func (t *pathTable) half(i int) Paths {
	half := Paths{Micros: t.micros[i]}
	for j := range t.paths {
		if p := &t.paths[j]; p.micros[i] > 0 {
			half.List = append(half.List, Path{p.service, string(p.text[:p.size]), p.micros[i], float64(p.requests[i])})
		}
	}
	return half
}

// PathsPart has the paths of a tenant in a half hour, or in a part of its day.
type PathsPart struct {
	Tenant string
	First  int64 // minute
	OfDay  bool
	Paths
}

// HandOverPaths is HandOver for the paths. Call it first, because that one removes the days.
func (m *Meter) HandOverPaths() (parts []PathsPart) {
	first := m.minute.Load() / pathMinutes * pathMinutes
	m.eachShard(func(sh *shard) {
		for _, t := range sh.paths {
			for i, micros := range t.micros {
				if micros > 0 && !m.isPast(t.owner) {
					parts = append(parts, PathsPart{t.owner.Name, first - int64(i)*pathMinutes, false, t.half(i)})
				}
			}
			t.owner.paths, t.owner.pathStep = nil, 0
		}
		sh.paths = nil
		for label := range sh.days.byLabel {
			name, _ := SplitLabel(label)
			sh.days.change(label, func(d *day) {
				for _, part := range d.paths {
					if !m.isLabelPast(label) {
						parts = append(parts, PathsPart{name, part.first, true, part.Paths})
					}
				}
				d.paths = nil
			})
		}
	})
	return parts
}

// TakeOverPaths adds the result of HandOverPaths. It must not run at the same time as BeginMinute.
func (m *Meter) TakeOverPaths(parts []PathsPart) {
	for _, part := range parts {
		label, _ := m.labelOfToday(part.Tenant)
		half := int(max(m.minute.Load()/pathMinutes-part.First/pathMinutes, 0))
		m.shardOf(label).locked(func(sh *shard) {
			if part.OfDay || half > 1 {
				sh.days.keepPaths(label, part.First, part.Paths)
			} else if e := sh.entry([]byte(label)); e.paths != nil || sh.givePathTable(e, part.Micros) {
				e.paths.addAll(half, part.Paths)
			}
		})
	}
}

func (t *pathTable) addAll(half int, more Paths) {
	all := t.micros[half] + more.Micros // it includes paths that are not listed
	for _, p := range more.List {
		t.add(half, p.Service, []byte(p.Text[:min(len(p.Text), pathSizeMax)]), max(p.Micros, 1), float32(p.Requests))
	}
	t.micros[half] = all
}
