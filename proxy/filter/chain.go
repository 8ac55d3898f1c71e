package filter

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"reflect"
	"slices"

	"jetway/balancer"
)

// Chain is the filters of a cluster. It is immutable.
type Chain struct {
	filters []*instance // one slot for each field of Config; nil: no filter
	off     []bool      // see Entry.Off

	rules     *ruleIndex              // nil: none
	proves    bool                    // as in Filter, for all of them, but not for those of rules
	hasLogin  bool                    // the same for isLogin
	ofService balancer.ServiceFilters // what they and those of the rules add to it

	id uint64 // the same for chains with the same filters, also after a reload

	hasEarly, hasRequest, hasServe, hasDone bool // one of the filters has this step
}

// HasEarly reports whether one of the filters has the step Early.
func (c *Chain) HasEarly() bool { return c.hasEarly }

// put puts a filter into a slot.
func (c *Chain) put(i int, f *instance) {
	if c.filters[i] = f; f.rules != nil {
		c.rules = f.rules
	}
	c.proves, c.hasLogin = c.proves || f.proves, c.hasLogin || f.isLogin
	c.ofService = join(c.ofService, balancer.ServiceFilters{LoginHeaders: slices.DeleteFunc(slices.Clone(f.identity), isClientsOwn), Replaced: f.replaced,
		Caches: f.caches, SharesPaths: f.sharesPaths})
	c.hasEarly, c.hasRequest, c.hasDone = c.hasEarly || f.Early != nil, c.hasRequest || f.Request != nil || f.Serve != nil, c.hasDone || f.Done != nil
	c.hasServe, c.id = c.hasServe || f.Serve != nil, c.id^f.random
}

func join(a, b balancer.ServiceFilters) balancer.ServiceFilters {
	return balancer.ServiceFilters{LoginHeaders: addNames(slices.Clip(a.LoginHeaders), b.LoginHeaders), Replaced: addNames(slices.Clip(a.Replaced), b.Replaced),
		Caches: a.Caches || b.Caches, SharesPaths: a.SharesPaths || b.SharesPaths}
}

// OfService implements balancer.Filters.
func (c *Chain) OfService() balancer.ServiceFilters { return c.ofService }

// Common implements balancer.Filters.
func (c *Chain) Common(with balancer.Filters) balancer.Filters {
	other := with.(*Chain)
	if slices.Equal(c.filters, other.filters) {
		return c
	}
	both := &Chain{filters: make([]*instance, len(c.filters))}
	for i, f := range c.filters {
		if f != nil && f == other.filters[i] {
			both.put(i, f)
		}
	}
	return both.orNone()
}

// orNone returns nil for a chain without filters, which then costs nothing.
func (c *Chain) orNone() balancer.Filters {
	if !slices.ContainsFunc(c.filters, func(f *instance) bool { return f != nil }) {
		return nil
	}
	return c
}

// instance is a filter with what it was made of.
type instance struct {
	Filter
	key      string
	settings Settings
	id       string // key, and hash of the settings
	env      *Env
	random   uint64 // see Chain.id
}

// Chains are the filters of one configuration. They are of no effect until Set.Commit.
type Chains struct {
	Everywhere   []string            // headers of logins that no client may send to any service
	KeysOfOthers map[string][]string // by service, see balancer.ServiceFilters

	set         *Set
	readFile    func(path string) ([]byte, error)
	instances   map[string][]*instance // by id
	byFirstRule map[*Rule]*instance
	byPointer   map[Settings]*instance
	clusters    map[balancer.ClusterID]balancer.Filters
	noHost      balancer.Filters
	empty       *Chain // see emptyChain
}

// Add creates the filters of a cluster. Those of the zero ClusterID are for requests without a host.
func (c *Chains) Add(id balancer.ClusterID, entries []Entry) error {
	chain, err := c.newChain(entries)
	switch {
	case err != nil:
		return err
	case id == balancer.ClusterID{}:
		c.noHost = chain.orNone()
	default:
		c.clusters[id] = chain.orNone()
	}
	return nil
}

// Try creates a filter only to find its mistakes. Unless it is in a rule, it cannot have the groups of one.
func (c *Chains) Try(e Entry, inRule bool) error {
	if _, err := c.newChain([]Entry{e}); err != nil || inRule {
		return err
	}
	return checkGroups([]Entry{e}, 0)
}

// Fill puts the filters into a configuration for routing.
func (c *Chains) Fill(routing *balancer.Config) {
	routing.Filters = c.noHost
	services := map[string]balancer.ServiceFilters{}
	for i := range routing.Clusters {
		cluster := &routing.Clusters[i]
		cluster.Filters = c.clusters[cluster.Key]
		services[cluster.Service] = join(services[cluster.Service], balancer.ServiceFilters{LoginHeaders: c.Everywhere})
		if chain, ok := cluster.Filters.(*Chain); ok {
			own := chain.ofService
			if len(cluster.Hosts) == 0 { // a domain that only forward_auth asks inherits request_headers, but they never run
				own.Replaced = nil
			}
			services[cluster.Service] = join(services[cluster.Service], own)
		}
	}
	shareLoginHeaders(routing.Clusters, services)
	for i := range routing.Clusters {
		cluster := &routing.Clusters[i]
		cluster.OfService = services[cluster.Service]
		cluster.OfService.KeysOfOthers = c.KeysOfOthers[cluster.Service]
	}
}

// shareLoginHeaders gives each service the LoginHeaders and Replaced of those with the same members, and the headers of their client
// certificates. A member trusts these, whichever service a request has passed. It can be in several sub-domains, so LoginHeaders
// count in the whole domain.
func shareLoginHeaders(clusters []balancer.ClusterConfig, services map[string]balancer.ServiceFilters) {
	trusted := map[balancer.ClusterID]balancer.ServiceFilters{} // by pool, if it has a guest
	ofDomain := map[string][]string{}
	for i := range clusters {
		c := &clusters[i]
		if c.Key.IsGuest() {
			trusted[c.Key.Pool()] = balancer.ServiceFilters{}
		}
		if c.HasDomain() && len(c.Hosts) > 0 {
			ofDomain[c.Key.Domain] = addNames(ofDomain[c.Key.Domain], services[c.Service].LoginHeaders)
		}
	}
	for i := range clusters {
		c := &clusters[i]
		if all, isShared := trusted[c.Key.Pool()]; isShared {
			own := services[c.Service]
			all.LoginHeaders, all.Replaced = addNames(addNames(all.LoginHeaders, own.LoginHeaders), c.ClientCertHeader.Names()), addNames(all.Replaced, own.Replaced)
			trusted[c.Key.Pool()] = all
		}
	}
	for i := range clusters {
		c := &clusters[i]
		services[c.Service] = join(join(services[c.Service], trusted[c.Key.Pool()]), balancer.ServiceFilters{LoginHeaders: ofDomain[c.Key.Domain]})
	}
}

func (c *Chains) newChain(entries []Entry) (*Chain, error) {
	chain := &Chain{filters: make([]*instance, len(entries)), off: make([]bool, len(entries))}
	for i, e := range entries {
		if chain.off[i] = e.Off; e.Settings == nil {
			continue
		}
		f, err := c.instance(e)
		if err != nil {
			return nil, fmt.Errorf("cannot use %s: %w", e.Key, err)
		}
		chain.put(i, f)
	}
	return chain, nil
}

// emptyChain returns the one that all rules without filters share.
func (c *Chains) emptyChain() *Chain {
	if c.empty == nil {
		c.empty, _ = c.newChain(Config{}.Entries()) // only a filter can fail
	}
	return c.empty
}

// instance returns the filter for an entry: that of another cluster, the one in use, or a new one.
func (c *Chains) instance(e Entry) (f *instance, err error) {
	if rules, ok := e.Settings.(Rules); ok && len(rules) > 0 { // many clusters inherit the same long list
		if f = c.byFirstRule[&rules[0]]; f != nil && len(f.settings.(Rules)) == len(rules) {
			return f, nil
		}
		defer func() { c.byFirstRule[&rules[0]] = f }()
	}
	switch e.Settings.(type) {
	case *BasicAuth, *ClientCert: // many added rules share a long list of users or authorities
		if f = c.byPointer[e.Settings]; f != nil {
			return f, nil
		}
		defer func() { c.byPointer[e.Settings] = f }()
	}
	text, _ := json.Marshal(e.Settings)
	id := fmt.Sprintf("%s %x", e.Key, maphash.Bytes(c.set.seed, text)) // it only narrows the search
	if f = c.find(id, e.Settings); f != nil {
		return f, nil
	}
	if f = c.set.Current().find(id, e.Settings); f != nil && f.env.isUpToDate(c.readFile) {
		c.keep(f)
		return f, nil
	}
	f = &instance{key: e.Key, settings: e.Settings, id: id, env: newEnv(c, e.Key), random: rand.Uint64()}
	f.Filter, err = e.Settings.New(f.env)
	if f.env.chains = nil; err != nil {
		return nil, err
	}
	for _, inner := range f.env.inner { // those of rules
		f.replaced = addNames(f.replaced, inner.replaced)
	}
	if f.Early != nil && !e.PerHost {
		panic(`BUG: filter ` + e.Key + ` has the step Early, but not the tag per:"host"`)
	}
	c.keep(f)
	return f, nil
}

func (c *Chains) find(id string, settings Settings) *instance {
	for _, f := range c.instances[id] {
		if reflect.DeepEqual(f.settings, settings) {
			return f
		}
	}
	return nil
}

// keep adds a filter, and those that it uses.
func (c *Chains) keep(f *instance) {
	if !slices.Contains(c.instances[f.id], f) {
		c.instances[f.id] = append(c.instances[f.id], f)
	}
	for _, inner := range f.env.inner {
		c.keep(inner)
	}
}

// all returns all filters.
func (c *Chains) all() map[*instance]bool {
	all := map[*instance]bool{}
	for _, list := range c.instances {
		for _, f := range list {
			all[f] = true
		}
	}
	return all
}
