// Package tenant identifies the tenant of each request, and says which limits it has.
//
// It finds the tenant's name in the request and looks up the tenant's ID. It
// also defines tenant ranges, which the balancer uses to choose a domain.
//
// Identifiers, lists, ranges and Resolvers are immutable. A reload creates a
// new Resolver, which requests get with the routing table. The Cache of directory
// entries stays the same. It is safe for concurrent use and limited in size; the
// caller must start its Run. Package tenant/directory has the sources of tenants,
// such as databases, and tenant/admission enforces the limits.
package tenant

import (
	"errors"
	"fmt"
	"strings"
	"sync"
)

// Outcome is the result of the search for a request's tenant.
type Outcome uint8

const (
	None         Outcome = iota // the request names no tenant
	Super                       // the request names the super tenant
	Known                       // the directory has the tenant; ID is valid
	Unknown                     // the directory does not have the tenant, or the name is invalid
	Inactive                    // the directory has the tenant, but it is disabled; ID is valid
	NotCached                   // not known yet: call Resolver.Fetch
	LookupFailed                // the lookup failed, so it is not known whether the tenant exists
	Ambiguous                   // members could read different names in the request
)

// String returns the outcome as one lower-case word.
func (o Outcome) String() string {
	words := [...]string{"none", "super", "known", "unknown", "inactive", "not_cached", "failed", "ambiguous"}
	if int(o) < len(words) {
		return words[o]
	}
	return "invalid"
}

// MaxName is the longest tenant name in bytes, which is that of a domain name
// (RFC 1035, 2.3.4).
const MaxName = 253

// Facts are the directory entry of a tenant.
type Facts struct {
	ID       ID
	Plan     uint8 // number of its plan, see PlanNumbers; 0: none
	Inactive bool
	State    State
	Domain   uint16 // see PlanNumbers.DomainsOf; 0: the directory names none
	Own      *Own   // its own settings; nil: none
	// Since is when an earlier tenant with this ID was deleted, in Unix milliseconds; 0: none was. Only a Resolver sets it.
	Since int64
	// TextID is the ID in the directory, if that is no number. Only a Resolver sets it.
	TextID string
}

// Found is the tenant of a request, from Resolver.Resolve. Callers reuse it for
// all requests of a connection. It has a fixed size, so Resolve allocates
// nothing.
type Found struct {
	Outcome    Outcome
	Facts      // valid if Outcome is Known or Inactive; for LookupFailed, see Cache.orRefusal
	nameLength uint8
	rule       uint8       // number of the rule that found the name, from 1; 0: none
	ambiguous  bool        // members could read different names
	by         *Identifier // that has the rule; nil: the name is not from rules
	name       [MaxName]byte
	terms      Plan // see Resolver.Terms
}

// Name returns the name in lower case. It is empty if the request has no name
// or an invalid one. It is valid until the next Resolve with the same Found.
func (f *Found) Name() []byte { return f.name[:f.nameLength] }

// Identity returns the ID if the directory has the tenant, and otherwise 0.
func (f *Found) Identity() ID {
	if f.Outcome != Known && f.Outcome != Inactive {
		return 0
	}
	return f.ID
}

// Reset leaves only an outcome, and nothing of any tenant.
func (f *Found) Reset(o Outcome) {
	f.Outcome, f.Facts, f.nameLength, f.rule, f.ambiguous = o, Facts{}, 0, 0, false
}

// Directory finds tenants by name.
type Directory interface {
	// Lookup returns the entry of a tenant immediately and allocates nothing. It
	// returns NotCached if only Fetch can find out. now is in Unix nanoseconds.
	Lookup(name []byte, now int64) (Facts, Outcome)
	// Fetch returns the entry of a tenant and never returns NotCached. It can
	// block until the timeout of the directory. client is a hash of the client's
	// address: if there are too many lookups, clients that asked for many missing
	// names come last.
	Fetch(name []byte, client uint64) (Facts, Outcome)
	// Len returns the number of known tenants.
	Len() int
}

// Config says where requests name their tenant, and how to treat special
// tenants.
type Config struct {
	// where requests have the tenant's name; the first match counts
	Identify []Rule            `key:"identify" missing:"see below"` // Query rules come last
	Services map[string][]Rule // rules for single services, instead of Identify
	// name of the super tenant, which Jetway treats like requests without a tenant: it has no limits, and is never
	// unknown; none: there is no super tenant; if missing, carbon.super has the limits of a tenant, and `unknown: refuse`
	// makes it a name like any other
	Super string `key:"super,optional" is:"super tenant" missing:"carbon.super"`
	// requests of tenants that are not in the directory: refuse: 403; default: to the domain with range `*`. With a
	// file, SQL or HTTP, use refuse if your application finds the tenant itself, because it can make a valid name of an
	// invalid one. A request in which `identify` finds no name is not refused, and `jetway check` does not warn of a
	// `host` there that no service has
	RefuseUnknown bool `key:"unknown" words:"default,refuse" missing:"refuse with the store, otherwise default"`
	// the plan that the API, `jetway tenants` and imports write into a new tenant that comes without one; tenants that
	// exist stay as they are
	DefaultPlan string `key:"default_plan,optional" is:"name" missing:"with plans, a new tenant must name one"`
	// all requests without a known tenant [share](sharing.md) a busy cluster like one tenant with this weight
	UnknownWeight int `key:"unknown_weight" default:"1" min:"1" max:"1000"`
	// tenants that only some sites may serve, see [residency](placement.md#residency). A load balancer that has [missed a change](orders.md#what-a-partition-can-still-do), as in a partition or a pause, goes by the former plan. Moves and cutovers do not check where a domain has members. To change a
	// tenant's site, pause it, copy its data, change its plan and resume it. Give a domain one name at all sites, each with its own members: a site that lacks it responds with 404, whatever `check` says,
	// and one without members warns. While a service is in maintenance at the tenant's site, other sites respond with `wrong_site`
	Residency []Residency `key:"residency"`
	// responses for tenants that are not active, see [states](placement.md#states)
	States StatesConfig `key:"states"`
	// limits of a [pause](cutover.md)
	Pause PauseConfig `key:"pause"`

	PlacesByName       bool // the configuration lists tenants, so their names matter also without a directory
	DirectoryPlaces    bool // the directory can name domains
	EntryDecidesAccess bool // see Resolver.EntryDecidesAccess
}

// Values of Config.Super.
const (
	NoSuper   = "none"
	WSO2Super = "carbon.super"
)

// Resolver finds the tenant of a request.
type Resolver struct {
	defaultIdentifier *Identifier
	services          map[string]*Identifier
	super             string // empty: there is none
	limitsSuper       bool
	refuseUnknown     bool
	unknownWeight     int
	defaultPlan       string
	directory         Directory                // nil: no tenants
	ownHosts          Directory                // of host names, see OwnHosts; nil: tenants have no own hosts
	admitsHost        func(*OwnHost, Who) bool // nil: all count
	hosts             *OwnHosts                // the hosts of ownHosts
	plans             planIndex
	credentials       Credentials
	deletedAt         DeletedAt                  // nil: no tenant is deleted
	idEndedAt         func(name []byte) int64    // see SetEndsOfIDs; may be nil
	lossOf            func(name string) NameLoss // nil: no name was lost
	allServices       map[string]bool            // see SetServices
	amounts           *[]string                  // see SetAmounts
	buffers           sync.Pool                  // see borrow
	residencies       residencies
	states            StatesConfig
	pause             PauseConfig
	placesByName      bool
	directoryPlaces   bool

	entryDecidesAccess bool
}

// NewResolver compiles the rules. d may be nil if there is no directory.
func NewResolver(cfg Config, d Directory) (*Resolver, error) {
	r := &Resolver{super: cfg.Super, refuseUnknown: cfg.RefuseUnknown, unknownWeight: cfg.UnknownWeight, directory: d, services: map[string]*Identifier{}}
	r.residencies, r.placesByName, r.directoryPlaces = indexResidencies(cfg.Residency), cfg.PlacesByName, cfg.DirectoryPlaces
	r.states, r.pause, r.entryDecidesAccess = cfg.States, cfg.Pause, cfg.EntryDecidesAccess
	r.defaultPlan = cfg.DefaultPlan
	// Any client can name the super tenant. So it is free of limits and of refusal only if the operator names it.
	switch {
	case r.super == NoSuper:
		r.super = ""
	case r.super == "" && !r.refuseUnknown:
		r.super, r.limitsSuper = WSO2Super, d != nil
	}
	var err error
	if r.defaultIdentifier, err = NewIdentifier(cfg.Identify); err != nil {
		return nil, err
	}
	for service, rules := range cfg.Services {
		if r.services[service], err = NewIdentifier(rules); err != nil {
			return nil, fmt.Errorf("service %q: %w", service, err)
		}
	}
	return r, nil
}

// Identifier returns the rules for a service.
func (r *Resolver) Identifier(service string) *Identifier {
	if own := r.services[service]; own != nil {
		return own
	}
	return r.defaultIdentifier
}

// Resolve finds the name of the tenant with the rules of id, and looks it up.
// If the outcome is NotCached, call Fetch. It does not keep parts of req, and
// allocates nothing.
func (r *Resolver) Resolve(f *Found, id *Identifier, req *Request) {
	f.Outcome, f.Facts = None, Facts{}
	switch found := id.Find(f, req); {
	case found && f.ambiguous && (r.directory != nil || r.placesByName):
		f.Outcome = Ambiguous
	case found:
		f.Facts, f.Outcome = r.lookup(f.Name(), req.Now)
	}
}

// Fetch looks up the name in f, see Directory. It can block until the timeout of
// the directory.
func (r *Resolver) Fetch(f *Found, client uint64) {
	facts, outcome := r.directory.Fetch(f.Name(), client)
	f.Facts, f.Outcome = r.afterDeletions(f.Name(), facts, outcome)
}

// lookup returns the entry for a name. An empty name means that the request had
// an invalid one.
func (r *Resolver) lookup(name []byte, now int64) (Facts, Outcome) {
	switch {
	case len(name) > 0 && string(name) == r.super:
		return Facts{}, Super
	case len(name) == 0 || r.directory == nil:
		return Facts{}, Unknown
	}
	f, outcome := r.directory.Lookup(name, now)
	return r.afterDeletions(name, f, outcome)
}

// HasLimits reports whether the limits of tenants count for the one in f. The super tenant has the ID 0.
func (r *Resolver) HasLimits(f *Found) bool {
	return f.Outcome == Known || f.Outcome == Super && r.limitsSuper
}

// RefuseUnknown reports whether requests of unknown tenants must be refused.
func (r *Resolver) RefuseUnknown() bool { return r.refuseUnknown }

// UnknownWeight returns the weight that all requests without a known tenant have together.
func (r *Resolver) UnknownWeight() int { return max(r.unknownWeight, 1) }

// NamesMatter reports whether it makes a difference which tenant a request names.
func (r *Resolver) NamesMatter() bool {
	return r.directory != nil || r.ownHosts != nil || r.refuseUnknown || r.placesByName
}

// PathsMatter reports whether the path of a request can decide about its tenant.
func (r *Resolver) PathsMatter() bool {
	matter := r.ownHosts != nil || r.defaultIdentifier.readsPath()
	for _, id := range r.services {
		matter = matter || id.readsPath()
	}
	return matter && r.NamesMatter()
}

// PathsMatterFor is PathsMatter for the hosts of one service.
func (r *Resolver) PathsMatterFor(id *Identifier) bool { return id.readsPath() && r.NamesMatter() }

// IsCached reports whether the directory can change without notice, because Jetway has only a cache of it.
func (r *Resolver) IsCached() bool {
	_, is := r.directory.(*Cache)
	return is
}

// HasDirectory reports whether there can be known tenants.
func (r *Resolver) HasDirectory() bool { return r.directory != nil }

// ResolveName looks up a tenant by name, as a request with this name would. It
// can block until the timeout of the directory. now is in Unix nanoseconds.
func (r *Resolver) ResolveName(f *Found, name string, now int64) error {
	name = strings.ToLower(name)
	if !ValidName(name) {
		return errors.New("this is not a tenant name; expected letters, digits, dots, hyphens and underscores")
	}
	f.nameLength = uint8(copy(f.name[:], name))
	if f.Facts, f.Outcome = r.lookup(f.Name(), now); f.Outcome == NotCached {
		r.Fetch(f, 0)
	}
	return nil
}
