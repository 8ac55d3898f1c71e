package tenant

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// Columns names the columns or fields of a directory that have the place, the state and the settings of a tenant. They have
// no default names, because in existing tables "domain" and "state" mean something else.
type Columns struct {
	// the column or JSON field with the domain of a tenant, see [placement](placement.md); empty: there is none
	Domain string `key:"domain_column"`
	// the column or JSON field with its [state](placement.md#states); empty: there is none
	State string `key:"state_column"`
	// the column or JSON field with its own [limits, quotas and networks](tenant-settings.md); write whole numbers as plain digits, not as `1e3` or `10.0`; empty: there is none
	Settings string `key:"settings_column,optional"`
	// other columns of the file; Jetway warns of those that it ignores, unless they are listed here
	Ignored []string `key:"ignore_columns" is:"text"`

	Import *Mapping // nil: the file is read as the directory

	IDColumnOptional bool // a file need not have IDs
	IDCellOptional   bool // a file that has IDs need not have one for each tenant
	anySettings      bool // invalid ones are no error
}

// State says which requests of a tenant are served.
type State uint8

const (
	Active State = iota
	ReadOnly
	Maintenance
	Suspended
)

func stateWords() [4]string { return [...]string{"active", "read-only", "maintenance", "suspended"} }

// String returns the word of ParseState.
func (s State) String() string { return stateWords()[s&Suspended] }

// ParseState parses a state in any case. An empty text means active.
func ParseState(s string) (State, error) {
	if s == "" {
		return Active, nil
	}
	words := stateWords()
	word := strings.ToLower(strings.TrimSpace(s))
	if slices.Contains([]string{"read_only", "readonly", "read only"}, word) {
		return ReadOnly, nil
	}
	if i := slices.Index(words[:], word); i >= 0 {
		return State(i), nil
	}
	return Active, problem.New(text.Quote(s)+" is not a state of a tenant", "active, read-only, maintenance or suspended")
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *State) UnmarshalText(word []byte) (err error) {
	*s, err = ParseState(string(word))
	return err
}

// derivedID returns the ID for a tenant that has none. It is negative, so it is in no range, and it is the same on
// all load balancers.
func derivedID(name string) ID {
	sum := sha256.Sum256([]byte(name))
	return -ID(binary.BigEndian.Uint64(sum[:])>>4 | 1<<60)
}

// KeyOf returns Facts.ID for a tenant with this public ID.
func KeyOf(name string, public int64) ID {
	if public == 0 {
		return derivedID(name)
	}
	return ID(public)
}

// Public returns the ID that members and operators see; 0: the tenant has none.
func (id ID) Public() int64 { return max(int64(id), 0) }

const (
	// directoryDomainsMax is up to which number the texts of a directory get one. The rest is for the domains of the
	// configuration, which thus work again after a wrong column was read.
	directoryDomainsMax = 1 << 15
	// nameless is the number of all further texts.
	nameless = math.MaxUint16
)

// domainNumbers gives the texts of Columns.Domain short numbers. It never removes one.
type domainNumbers struct {
	numbers map[string]uint16          // guarded by PlanNumbers.mu
	domains atomic.Pointer[[][]string] // by number, from 1
}

// KeepDomain gives a domain of the configuration its number.
func (p *PlanNumbers) KeepDomain(name string) { p.domainNumber(name, nameless-1) }

func (p *PlanNumbers) domainNumber(cell string, most int) uint16 {
	if cell == "" || p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &p.domains
	if n, ok := d.numbers[cell]; ok {
		return n
	}
	if len(d.numbers) >= most || len(cell) > 4*MaxName {
		return nameless
	}
	var all [][]string
	if d.numbers == nil {
		d.numbers = map[string]uint16{}
	} else {
		all = *d.domains.Load()
	}
	cell = strings.Clone(cell) // it can be part of a large file
	all = append(all, strings.Fields(cell))
	d.numbers[cell] = uint16(len(all))
	d.domains.Store(&all)
	return uint16(len(all))
}

// DomainsOf returns the domains that the directory names for a tenant: usually one, at most one for each service. It
// needs no lock. The caller must not change the slice.
func (p *PlanNumbers) DomainsOf(f *Facts) []string {
	switch f.Domain {
	case 0:
		return nil
	case nameless:
		return []string{"?"}
	}
	return (*p.domains.domains.Load())[f.Domain-1]
}

// facts returns an entry in its short form.
func (p *PlanNumbers) facts(e *Entry) Facts {
	own := ownOf(e.Settings)
	if own != nil && p != nil {
		p.quotas.note(&own.values)
	}
	id := e.Key()
	if e.TextID != "" && p != nil {
		p.ids.texts.LoadOrStore(id, e.TextID)
	}
	return Facts{ID: id, Plan: p.FindOrAdd(e.Plan), Inactive: e.Inactive, Domain: p.domainNumber(e.Domain, directoryDomainsMax), State: e.State, Own: own}
}

// entry is the opposite of facts. plans is the result of names.
func (p *PlanNumbers) entry(name string, f Facts, plans map[uint8]string) Entry {
	id, textID := ID(f.ID.Public()), p.TextID(f.ID)
	if textID != "" {
		id = 0
	}
	return Entry{Name: name, ID: id, TextID: textID, Inactive: f.Inactive, Plan: plans[f.Plan], Domain: strings.Join(p.DomainsOf(&f), " "), State: f.State, Settings: f.Own.Text()}
}

// Domains returns the domains that the directory names for the tenant in f, see PlanNumbers.DomainsOf.
func (r *Resolver) Domains(f *Found) []string { return r.plans.numbers.DomainsOf(&f.Facts) }

// DirectoryPlaces reports whether the directory can name domains.
func (r *Resolver) DirectoryPlaces() bool { return r.directoryPlaces }

// Peek returns a tenant as far as it is known without a query.
func (r *Resolver) Peek(name string) (f Found) {
	f.nameLength = uint8(copy(f.name[:], name))
	f.Facts, f.Outcome = r.lookup(bytes.Clone(f.Name()), time.Now().UnixNano()) // else all of f would be on the heap
	return f
}

// WithPlace returns a tenant as it would be with another plan and other domains in the directory.
func (r *Resolver) WithPlace(f Found, plan, domains string) Found {
	f.Plan, f.Domain = r.plans.numbers.FindOrAdd(plan), r.plans.numbers.domainNumber(domains, directoryDomainsMax)
	return f
}

// Residency binds tenants to sites.
type Residency struct {
	// only members at these sites get their requests
	Sites []string `key:"sites,required" is:"name"`
	// tenants by name; this counts before their plan. A rename at a site whose file lacks the name, or the loss of the name in a conflict, ends it, so prefer `plans`
	Tenants []string `key:"tenants" is:"tenant name"`
	// all tenants with one of these plans
	Plans []string `key:"plans" is:"name"`
}

// residencies has the sites of tenants and of plans.
type residencies struct{ byName, byPlan map[string][]string }

func indexResidencies(list []Residency) (r residencies) {
	r.byName, r.byPlan = map[string][]string{}, map[string][]string{}
	for _, rule := range list {
		for _, name := range rule.Tenants {
			r.byName[name] = rule.Sites
		}
		for _, plan := range rule.Plans {
			r.byPlan[plan] = rule.Sites
		}
	}
	return r
}

// Sites returns the sites to which the tenant in f is bound; nil: it is not bound. The caller must not change the slice.
func (r *Resolver) Sites(f *Found) []string {
	if f.Outcome == None {
		return nil
	}
	if sites := r.residencies.byName[string(f.Name())]; sites != nil || len(r.residencies.byPlan) == 0 {
		return sites
	}
	if p := r.Plan(f); p != nil {
		return r.residencies.byPlan[p.Name]
	}
	return nil
}

// BindsPlans reports whether the sites of a tenant can depend on its directory entry.
func (r *Resolver) BindsPlans() bool { return len(r.residencies.byPlan) > 0 }
