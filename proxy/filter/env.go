package filter

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/rs/zerolog"
)

// Env is what Jetway offers to one filter.
type Env struct {
	Log zerolog.Logger

	set      *Set
	chains   *Chains                      // that are being made; nil after New
	files    map[string][sha256.Size]byte // that New has read
	inner    []*instance                  // see Chain
	hasInner map[*instance]bool           // the same; many rules can have one filter, whose files a reload must read only once
}

func newEnv(c *Chains, key string) *Env {
	return &Env{Log: c.set.log.With().Str("filter", key).Logger(), set: c.set, chains: c, files: map[string][sha256.Size]byte{}}
}

// ReadFile reads a file, in New. If it has changed at a reload, New runs again.
func (e *Env) ReadFile(path string) ([]byte, error) {
	data, err := e.chains.readFile(path)
	if err != nil {
		return nil, fmt.Errorf("%q %w", path, err)
	}
	e.files[path] = sha256.Sum256(data)
	return data, nil
}

// isUpToDate reports whether the files of the filter are as it has read them.
func (e *Env) isUpToDate(readFile func(path string) ([]byte, error)) bool {
	for path, sum := range e.files {
		if data, err := readFile(path); err != nil || sha256.Sum256(data) != sum {
			return false
		}
	}
	return !slices.ContainsFunc(e.inner, func(f *instance) bool { return !f.env.isUpToDate(readFile) })
}

// Chain creates filters for Exchange.Use, in New. entries are those of a Config.
func (e *Env) Chain(entries []Entry) (*Chain, error) {
	c, err := e.chains.newChain(entries)
	if err != nil {
		return nil, err
	}
	if e.hasInner == nil {
		e.hasInner = map[*instance]bool{}
	}
	for _, f := range c.filters {
		if f != nil && !e.hasInner[f] {
			e.inner, e.hasInner[f] = append(e.inner, f), true
		}
	}
	return c, nil
}

// Counter returns the metric jetway_NAME. All filters and reloads share it.
func (e *Env) Counter(name, help string) *atomic.Uint64 {
	e.set.mu.Lock()
	defer e.set.mu.Unlock()
	if e.set.counters[name] == nil {
		e.set.counters[name] = &counter{help: help}
	}
	return &e.set.counters[name].value
}
