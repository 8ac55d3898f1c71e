package order

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"jetway/internal/sheet"
	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/stored"
)

// This file has the routes for one host or key of a stored tenant.

type aHost struct {
	aTenant
	Host string `path:"host"`
}

func hasHost(t *stored.Tenant, host string) bool {
	return t.TargetOf(strings.ToLower(strings.TrimSuffix(host, "."))) != ""
}

func putHost(c *Call, in *struct {
	aHost
	Target string `query:"target" doc:"the host at which Jetway serves the tenant, which can have a path; {tenant} is its name; missing: its only one"`
	DryRun
}) (*TenantResult, error) {
	if err := c.requireStore("set --hosts"); err != nil {
		return nil, err
	}
	if c.isRepeat() { // a receipt does not have the response, which can list a thousand hosts
		c.noteRepeat()
		t, err := c.changeOne(&aTenant{Tenant: in.Tenant}, func(*stored.Tenant) error { return nil }, nil, nil)
		if err != nil {
			return nil, err
		}
		return c.result(t), nil
	}
	had := false
	t, err := c.changeOne(&in.aTenant, func(t *stored.Tenant) error {
		had = hasHost(t, in.Host)
		host, err := c.setHost(t, Host{in.Host, in.Target}, true)
		first, owner := c.Stored.Hosts.Get([]byte(host))
		if err == nil && had && owner != 0 && owner != t.ID && !first.IsUnproved { // another one has won it
			return &stored.TakenError{Kind: "host", Value: host, Owner: c.Stored.WithID(owner).Name}
		}
		if _, is := errors.AsType[targetError](err); is {
			return inField("target", err)
		}
		return inField("host", err)
	}, func(b *store.Batch) { c.putReceipt(b, nil) }, nil)
	if err != nil {
		return nil, err
	}
	if !had && !c.dryRun {
		c.Status = http.StatusCreated
	}
	c.Audit().Str("tenant", t.Name).Int64("tenant_id", int64(t.ID)).Str("host", in.Host).Str("target", in.Target).Msg("operator gave a tenant a host")
	return c.result(t), nil
}

func deleteHost(c *Call, in *aHost) (*TenantResult, error) {
	if err := c.requireStore("set --hosts"); err != nil {
		return nil, err
	}
	had := false
	t, err := c.changeOne(&in.aTenant, func(t *stored.Tenant) error {
		had = hasHost(t, in.Host)
		host := strings.ToLower(strings.TrimSuffix(in.Host, "."))
		t.SetHost(host, "")
		if _, isValid := tenant.CleanName(host); isValid && !had && c.IsAnybodyAway() {
			t.RemoveUnknownHost(host)
		}
		return nil
	}, nil, nil)
	if err != nil {
		return nil, err
	}
	v := c.result(t)
	if v.IsUnchanged = !had; had {
		c.Audit().Str("tenant", t.Name).Int64("tenant_id", int64(t.ID)).Str("host", in.Host).Msg("operator took a host from a tenant")
	} else {
		c.Note(fmt.Sprintf("nothing has changed, because the tenant has no host %s; the removal also counts for load balancers that are away", text.Quote(in.Host)))
	}
	return v, nil
}

// APIKey is a key of a tenant, without its secret.
type APIKey struct {
	Hash    string `json:"sha256"`
	Name    string `json:"name,omitempty"`    // what it is for
	Created string `json:"created,omitempty"` // the day
}

// APIKeyList has the keys of a tenant that are not revoked. Of those in a keys file, it has only the hashes.
type APIKeyList struct {
	Head
	Tenant string   `json:"tenant"`
	Keys   []APIKey `json:"keys"`
}

// NewAPIKey is a key that a tenant has got.
type NewAPIKey struct {
	Head
	APIKey
	Tenant string `json:"tenant"`
	Secret string `json:"key,omitempty"` // shown only once; missing: the caller has made it, or repeats a call
}

func (v NewAPIKey) withoutSecret() Response {
	v.Secret = ""
	return &v
}

func (e *Env) keysOf(t *stored.Tenant) []APIKey {
	list, isRevoked := []APIKey{}, e.IsRevoked()
	for _, k := range t.Keys() {
		if !isRevoked(k.Hash) {
			list = append(list, APIKey{k.Hash.String(), k.Name, k.Created})
		}
	}
	return list
}

func listKeys(c *Call, in *struct {
	Tenant string `path:"tenant"`
}) (*APIKeyList, error) {
	name, _ := tenant.CleanName(in.Tenant)
	if d := c.DirectoryConfig(); d.KeysFile != "" {
		v, isRevoked := &APIKeyList{Tenant: name, Keys: []APIKey{}}, c.IsRevoked()
		for _, hash := range c.Router.Table().Tenants().KeysInFile(func(owner string) bool { return owner == name }) {
			if !isRevoked(hash) {
				v.Keys = append(v.Keys, APIKey{Hash: hash.String()})
			}
		}
		slices.SortFunc(v.Keys, func(a, b APIKey) int { return strings.Compare(a.Hash, b.Hash) })
		return v, nil
	}
	if err := c.requireStore("key list"); err != nil {
		return nil, err
	}
	t := c.Stored.Named(name)
	if !t.Exists() {
		return nil, c.noTenant(in.Tenant)
	}
	return &APIKeyList{Tenant: name, Keys: c.keysOf(t)}, nil
}

const keyNameMax = 100

// parseKey checks a key that a caller describes.
func parseKey(k APIKey) (tenant.Key, error) {
	hash, ok := tenant.ParseKeyHash(k.Hash)
	switch {
	case !ok || hash == sha256.Sum256(nil):
		return tenant.Key{}, badField("sha256", "is no hash of a key; expected the 64 hexadecimal digits of its SHA-256, never the key itself")
	case len([]rune(k.Name)) > keyNameMax || sheet.Harmless(k.Name) != k.Name:
		return tenant.Key{}, badField("name", fmt.Sprintf("is too long, has a control character, or a spreadsheet would run it as a formula; expected at most %d characters of plain words", keyNameMax))
	case len(k.Created) > keyNameMax || sheet.Harmless(k.Created) != k.Created:
		return tenant.Key{}, badField("created", "is not a day")
	}
	return tenant.Key{Hash: hash, Name: strings.TrimSpace(k.Name), Created: k.Created}, nil
}

func addKey(c *Call, in *struct {
	aTenant
	Name string `query:"name" doc:"what the key is for"`
	Hash string `query:"sha256" doc:"that of a key which you have made; missing: Jetway makes one"`
}) (*NewAPIKey, error) {
	if err := c.requireStore("key add"); err != nil {
		return nil, err
	}
	v := &NewAPIKey{APIKey: APIKey{in.Hash, in.Name, time.Now().UTC().Format(time.DateOnly)}}
	if in.Hash == "" {
		var hash tenant.KeyHash
		v.Secret, hash = tenant.NewKey()
		v.Hash = hash.String()
	}
	k, err := parseKey(v.APIKey)
	if err != nil {
		return nil, err
	}
	isRevoked := c.IsRevoked()
	t, err := c.changeOne(&in.aTenant, func(t *stored.Tenant) error {
		if isRevoked(k.Hash) {
			return conflict(badField("sha256", "is that of a revoked key; expected a new one"))
		}
		c.Status = http.StatusCreated
		for _, old := range t.Keys() {
			if old.Hash == k.Hash {
				c.Status, k.Created, k.Name = http.StatusOK, old.Created, cmp.Or(k.Name, old.Name)
			} else if isRevoked(old.Hash) {
				t.RemoveKey(old.Hash)
			}
		}
		t.AddKey(k)
		v.Tenant, v.APIKey = t.Name, APIKey{k.Hash.String(), k.Name, k.Created}
		return nil
	}, func(b *store.Batch) { c.putReceipt(b, v) }, nil)
	if err != nil {
		return nil, err
	}
	c.Audit().Str("tenant", t.Name).Int64("tenant_id", int64(t.ID)).Stringer("sha256", k.Hash).Msg("operator gave a tenant an API key")
	return v, nil
}

func deleteKey(c *Call, in *struct {
	aTenant
	Hash string `path:"sha256"`
}) (*RevokedKey, error) {
	if err := c.requireStore("key revoke"); err != nil {
		return nil, err
	}
	k, err := parseKey(APIKey{Hash: in.Hash})
	if err != nil {
		return nil, err
	}
	t, err := c.changeOne(&in.aTenant, func(t *stored.Tenant) error {
		if !t.HasHadKey(k.Hash) && c.isAnybodyCutOff() {
			return &Refusal{http.StatusServiceUnavailable, fmt.Errorf("tenant %s has no key %.12s here, but a load balancer that is away can have issued it; try again, or POST /api/v1/api-keys/%[2]s/revoke", t.Name, k.Hash)}
		} else if !t.HasHadKey(k.Hash) {
			return &Refusal{http.StatusNotFound, fmt.Errorf("tenant %s has no key %.12s", t.Name, k.Hash)}
		}
		t.RemoveKey(k.Hash)
		return nil
	}, nil, func(*stored.Tenant) {
		if r := Revocation(k.Hash, time.Now()); !c.IsRevoked()(k.Hash) {
			r.Number, r.By = time.Now().UnixMilli(), c.By
			c.Table(Revocations).Take(store.Here, r)
		}
	})
	if _, isFull := errors.AsType[*store.NotSavedError](err); isFull { // a revocation counts even then
		return revokeKey(c, &struct {
			Hash string `path:"sha256"`
		}{in.Hash})
	}
	if err != nil {
		return nil, err
	}
	c.Audit().Stringer("sha256", k.Hash).Str("tenant", t.Name).Msg("operator revoked an API key")
	return &RevokedKey{Hash: k.Hash.String(), Tenant: t.Name}, nil
}
