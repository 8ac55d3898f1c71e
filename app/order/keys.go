package order

import (
	"errors"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// Revocations is the kind that has the time at which each API key was revoked. The key is the bytes of its hash.
const Revocations = "revoked_key"

// RevokedKeyList has the API keys that no longer count.
type RevokedKeyList struct {
	Head
	Keys map[string]time.Time `json:"sha256"` // when each was revoked
}

// RevokedKey is the result of an order.
type RevokedKey struct {
	Head
	Hash   string `json:"sha256"`
	Tenant string `json:"tenant,omitempty"` // that had it until now
}

// Revocation returns a record of Revocations.
func Revocation(hash tenant.KeyHash, at time.Time) store.Record {
	return store.Record{Key: string(hash[:]), Value: at.UTC().Format(time.RFC3339)}
}

// RevocationOf is the opposite of Revocation.
func RevocationOf(r store.Record) (hash tenant.KeyHash, at time.Time) {
	copy(hash[:], r.Key)
	at, _ = time.Parse(time.RFC3339, r.Value) // it is only for people
	return hash, at
}

func revocations() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Revocations, KeepsOut: store.IsOn, Changed: func(old, r store.Record, from store.Origin) {
				if from == store.OtherSite && old.Key == "" && e.State() != Starting {
					hash, _ := RevocationOf(r)
					e.Log.Info().Stringer("sha256", hash).Msg("operator revoked an API key at another site; revoked here too")
				}
			}}
		},
		Ops: []*Op{
			Get("/api-keys/revoked", "hashes of the API keys that were revoked", func(c *Call, _ *struct{}) (*RevokedKeyList, error) {
				v := &RevokedKeyList{Keys: map[string]time.Time{}}
				for r := range c.Table(Revocations).All() {
					hash, at := RevocationOf(r)
					v.Keys[hash.String()] = at
				}
				return v, nil
			}).ForTenants(),
			Post("/api-keys/{sha256}/revoke", "end an API key for good, on all peers and sites", revokeKey).ForTenants(),
		},
		InEffect: func(e *Env, most int, add func(Item)) int {
			list := inEffect(e.Table(Revocations))
			for _, r := range list[:min(len(list), most)] {
				hash, _ := RevocationOf(r)
				add(itemOf("key", hash.String()[:12], "revoked for good", "", r))
			}
			return max(len(list)-most, 0)
		},
	}
}

// IsRevoked returns the function for tenant.RevokedKeys.
func (e *Env) IsRevoked() func(tenant.KeyHash) bool {
	t, ended := e.Table(Revocations), e.Table(EndedKeys)
	return func(hash tenant.KeyHash) bool {
		return t.Len() > 0 && t.Get(string(hash[:])).Key != "" || ended.Len() > 0 && ended.Get(string(hash[:])).Key != ""
	}
}

func revokeKey(c *Call, in *struct {
	Hash string `path:"sha256"`
}) (*RevokedKey, error) {
	hash, ok := tenant.ParseKeyHash(in.Hash)
	if !ok {
		return nil, errors.New("this is no hash; expected the 64 hexadecimal digits of the key's SHA-256")
	}
	owner, why := c.Router.Table().Tenants().TenantOfKey(hash, 0, time.Now().UnixNano())
	if owner == "" && errors.Is(why, tenant.ErrNotFound) {
		c.Note("the directory does not have this key")
	}
	r := Revocation(hash, time.Now())
	if t := c.Table(Revocations); t.Get(r.Key).Key != "" {
		c.round = t.Confirm(c, r.Key)
	} else if err := c.Order(Revocations, store.Put(r)); err != nil {
		return nil, err
	}
	c.Audit().Stringer("sha256", hash).Str("tenant", owner).Msg("operator revoked an API key")
	return &RevokedKey{Hash: hash.String(), Tenant: owner}, nil
}
