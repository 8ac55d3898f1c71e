package tenant

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
	"time"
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

// NewKey makes an API key.
func NewKey() (secret string, hash KeyHash) {
	secret = "jw_" + rand.Text() + rand.Text()[:14] // 200 bits
	return secret, sha256.Sum256([]byte(secret))
}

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
	tenants *bindings[string] // the cache has their numbers as IDs
	live    *Live
	owned   *Owned[string] // of live
}

// AliasSource returns the name of a tenant. Its errors are those of Source.
type AliasSource func(ctx context.Context, alias string) (string, error)

type aliasLookup struct {
	source  AliasSource
	tenants *bindings[string]
}

// Lookup implements Source.
func (l aliasLookup) Lookup(ctx context.Context, alias string) (Entry, error) {
	for range lookupTriesMax {
		began := time.Now()
		name, err := l.source(ctx, alias)
		if err != nil {
			return Entry{}, err
		}
		if n := l.tenants.number(name, name, Who{}); !l.tenants.isDoubtedSince(name, began) {
			return Entry{ID: n}, nil
		}
	}
	return Entry{}, errOutdated
}

// NewAliasCache returns the Aliases of a source, which gets hashes as 32 bytes; nil if source is. The caller must run its Cache.
// It begins with the entries of old, which can be nil.
func NewAliasCache(cfg CacheConfig, source AliasSource, old *Aliases) *Aliases {
	if source == nil {
		return nil
	}
	a := &Aliases{tenants: &bindings[string]{}}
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

// Outdate makes the cached aliases of a tenant wait for the source at their next use, also if it is down. So do those that it has lacked.
func (a *Aliases) Outdate(tenant string) {
	if a != nil && a.cache != nil {
		a.cache.ForgetUnknown()
		a.tenants.doubt(tenant)
	}
}

// inFile finds a tenant by a hash, if a is no cache.
func (a *Aliases) inFile(hash KeyHash) (string, error) {
	if a != nil {
		if e := a.list.find(hash); e.length > 0 {
			return a.list.names[e.at:][:e.length], nil
		}
	}
	return "", ErrNotFound
}

func (a *Aliases) isCache() bool { return a != nil && a.cache != nil }

func (a *Aliases) isLive() bool { return a != nil && a.live != nil }

func (a *Aliases) inLive(alias []byte) (string, error) {
	name, outcome := a.live.findOwned(a.owned, alias)
	return name, errorOf(outcome)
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
func (r *Resolver) TenantOfKey(hash KeyHash, client uint64, now int64) (name string, err error) {
	if r.credentials.Revoked.Has(hash) {
		return "", ErrRevoked
	}
	if a := r.credentials.Keys; a.isCache() {
		b := r.borrow()
		found, outcome := a.tenants.find(r, a.cache, append(b[:0], hash[:]...), client, now)
		if r.buffers.Put(b); found != nil {
			name = found.tenant
		}
		err = errorOf(outcome)
	} else if a.isLive() {
		name, err = a.inLive(hash[:])
	} else if name, err = a.inFile(hash); err == nil {
		err = r.RequireTenant(name, client, now)
	}
	if err == nil && !r.credentials.Keys.isLive() && r.credentials.Revoked.LeftBy(hash).Tenant == name {
		err = ErrLeftKey
	}
	return name, err
}

// IsKeyEnded reports whether a key is revoked, or was left by another tenant than the one with this ID. It does not block.
func (r *Resolver) IsKeyEnded(hash KeyHash, id ID) bool {
	by := r.credentials.Revoked.LeftBy(hash)
	return r.credentials.Revoked.Has(hash) || by.Tenant != "" && (by.ID == 0 || by.ID != int64(id))
}

// TenantOfIssuerID returns the tenant for which the issuer of tokens has this ID.
func (r *Resolver) TenantOfIssuerID(id string, client uint64, now int64) (string, error) {
	b := r.borrow()
	defer r.buffers.Put(b)
	a, alias := r.credentials.IssuerIDs, append(b[:0], id...)
	if a.isLive() {
		return a.inLive(alias)
	} else if !a.isCache() {
		name, err := a.inFile(sha256.Sum256(alias))
		if err == nil && r.isOnlyInOldFile(name) {
			return "", ErrNotFound
		}
		return name, err
	}
	found, outcome := a.tenants.find(r, a.cache, alias, client, now)
	if err := errorOf(outcome); found == nil || err != nil && found.who.ID != 0 {
		return "", err
	}
	return found.tenant, nil // tenants.unknown decides about a name that the directory has never had
}

// RequireTenant returns an error unless the directory has a tenant, even a disabled one.
func (r *Resolver) RequireTenant(name string, client uint64, now int64) error {
	_, outcome := r.findTenant(name, false, client, now)
	return errorOf(outcome)
}
