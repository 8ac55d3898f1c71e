package tenant

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
)

// This file finds tenants by something other than their name: the hash of an API key, or the ID that the issuer of
// tokens has for them.

// The errors of these lookups, beside ErrNotFound.
var (
	ErrLookupFailed = errors.New("the tenant directory is unavailable")
	ErrRevoked      = errors.New("it was revoked")
)

// CleanName returns a name in lower case, and whether it is that of a tenant. No letter outside of ASCII counts as
// one inside.
func CleanName(s string) (string, bool) {
	name := strings.ToLower(s)
	return name, len(name) == len(s) && ValidName(name)
}

// KeyHash is the SHA-256 of an API key.
type KeyHash [sha256.Size]byte

// String returns the hash as directories have it.
func (h KeyHash) String() string { return hex.EncodeToString(h[:]) }

// ParseKeyHash parses 64 hexadecimal digits.
func ParseKeyHash(s string) (h KeyHash, ok bool) {
	if len(s) != 2*len(h) {
		return h, false
	}
	_, err := hex.Decode(h[:], []byte(s))
	return h, err == nil
}

// Aliases finds the names of tenants, in a file or through a Cache. A nil one finds none.
type Aliases struct {
	list    *aliasList // an issuer's ID is there by its hash too; nil: it is a cache
	cache   *Cache
	tenants *numberedNames // the cache has their numbers as IDs
}

// numberedNames gives each name a number, from 1. It never forgets one.
type numberedNames struct {
	mu      sync.Mutex // guards numbers, and changes of list
	numbers map[string]ID
	list    atomic.Pointer[[]string]
}

func (n *numberedNames) number(name string) ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.numbers[name] == 0 {
		list := append(*cmp.Or(n.list.Load(), new([]string)), name) // readers of the old slice do not see it
		n.list.Store(&list)
		n.numbers[name] = ID(len(list))
	}
	return n.numbers[name]
}

// AliasSource returns the name of a tenant. Its errors are those of Source.
type AliasSource func(ctx context.Context, alias string) (string, error)

type aliasLookup struct {
	source  AliasSource
	tenants *numberedNames
}

// Lookup implements Source.
func (l aliasLookup) Lookup(ctx context.Context, alias string) (Entry, error) {
	name, err := l.source(ctx, alias)
	if err != nil {
		return Entry{}, err
	}
	return Entry{ID: l.tenants.number(name)}, nil
}

// NewAliasCache returns the Aliases of a source, which gets hashes as 32 bytes; nil if source is. The caller must run its Cache.
// It begins with the entries of old, which can be nil.
func NewAliasCache(cfg CacheConfig, source AliasSource, old *Aliases) *Aliases {
	if source == nil {
		return nil
	}
	a := &Aliases{tenants: &numberedNames{numbers: map[string]ID{}}}
	if old != nil {
		a.tenants = old.tenants
	}
	a.cache = NewCache(cfg, aliasLookup{source, a.tenants}, nil)
	a.cache.believesMissing = true
	for i := range a.cache.shards {
		a.cache.shards[i].known.isDense = true
	}
	if old != nil {
		a.cache.CopyFrom(old.cache)
	}
	return a
}

// Cache returns the cache; nil: it is a file.
func (a *Aliases) Cache() *Cache { return a.cache }

// Len returns the number of entries of a file.
func (a *Aliases) Len() int {
	if a == nil || a.list == nil {
		return 0
	}
	return a.list.count
}

// find finds a tenant: in a cache by the alias, in a file by the hash.
func (a *Aliases) find(alias []byte, hash KeyHash, client uint64, now int64) (string, error) {
	if a == nil {
		return "", ErrNotFound
	}
	if l := a.list; l != nil {
		if e := l.find(hash); e.length > 0 {
			return l.names[e.at:][:e.length], nil
		}
		return "", ErrNotFound
	}
	f, outcome := a.cache.Lookup(alias, now)
	if outcome == NotCached {
		f, outcome = a.cache.Fetch(alias, client)
	}
	if err := errorOf(outcome); err != nil {
		return "", err
	}
	return (*a.tenants.list.Load())[f.ID-1], nil
}

func errorOf(o Outcome) error {
	switch o {
	case Unknown:
		return ErrNotFound
	case LookupFailed:
		return ErrLookupFailed
	}
	return nil
}

// Credentials is what a directory knows of the credentials of its tenants.
type Credentials struct {
	Keys, IssuerIDs *Aliases
	Revoked         *RevokedKeys // nil: none
}

// SetCredentials sets them. Call it before the resolver is used.
func (r *Resolver) SetCredentials(c Credentials) { r.credentials = c }

// borrow returns memory for a name. A directory keeps none, but the compiler cannot know, and would allocate it.
func (r *Resolver) borrow() *[MaxName]byte {
	if b, ok := r.buffers.Get().(*[MaxName]byte); ok {
		return b
	}
	return new([MaxName]byte)
}

// The next three can block until the timeout of the directory. client is a hash of the client's address.

// TenantOfKey returns the tenant that has an API key. The keys of a tenant end with it.
func (r *Resolver) TenantOfKey(hash KeyHash, client uint64, now int64) (string, error) {
	if r.credentials.Revoked.Has(hash) {
		return "", ErrRevoked
	}
	b := r.borrow()
	name, err := r.credentials.Keys.find(append(b[:0], hash[:]...), hash, client, now)
	if r.buffers.Put(b); err != nil {
		return "", err
	}
	if err = r.RequireTenant(name, client, now); err == nil && r.credentials.Revoked.LeftBy(hash).Tenant == name {
		err = ErrLeftKey
	}
	return name, err
}

// TenantOfIssuerID returns the tenant for which the issuer of tokens has this ID.
func (r *Resolver) TenantOfIssuerID(id string, client uint64, now int64) (string, error) {
	b := r.borrow()
	defer r.buffers.Put(b)
	alias := append(b[:0], id...)
	return r.credentials.IssuerIDs.find(alias, sha256.Sum256(alias), client, now)
}

// RequireTenant returns an error unless the directory has a tenant, even a disabled one.
func (r *Resolver) RequireTenant(name string, client uint64, now int64) error {
	if r.directory == nil {
		return ErrNotFound
	}
	b := r.borrow()
	defer r.buffers.Put(b)
	_, outcome := r.directory.Lookup(append(b[:0], name...), now)
	if outcome == NotCached {
		_, outcome = r.directory.Fetch(b[:len(name)], client)
	}
	return errorOf(outcome)
}
