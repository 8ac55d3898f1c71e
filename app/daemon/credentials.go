package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"jetway/app/config"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// The files in state_dir.
const (
	issuerKeysFile     = "issuer-keys.json"
	revokedKeysFile    = "revoked-keys.json"
	credentialsSizeMax = 256 << 20
)

// savedIssuers is the content of issuerKeysFile.
type savedIssuers struct {
	Version int               `json:"version"`
	Issuers []proof.SavedKeys `json:"issuers"`
}

// savedRevoked is the content of revokedKeysFile.
type savedRevoked struct {
	Version int                      `json:"version"`
	Keys    map[string]time.Time     `json:"sha256"`
	Left    map[string]tenant.LeftBy `json:"left,omitempty"` // see tenant.RevokedKeys.NoteLeft
}

// credentialStorage has the changes that the two files have.
type credentialStorage struct {
	mu               sync.Mutex // guards all below; one save at a time
	issuers, revoked uint64
}

// restoreCredentials reads what the previous process knew.
func (lb *loadBalancer) restoreCredentials(dir string) {
	if v, ok := readState[savedIssuers](lb, dir, issuerKeysFile, "tokens are refused until their issuer responds"); ok {
		lb.filters.Issuers.Restore(v.Issuers)
	}
	v, _ := readState[savedRevoked](lb, dir, revokedKeysFile, "revoked API keys count again, unless a peer knows them or the directory has lost them")
	for text, at := range v.Keys {
		if hash, ok := tenant.ParseKeyHash(text); ok {
			lb.tenants.revoked.Restore(hash, at)
		}
	}
	lb.tenants.revoked.RestoreLeft(v.Left)
	lb.credentials.revoked = lb.tenants.revoked.Changes()
	lb.tenants.revoked.NoteLeft(lb.reloader.current.Load().OfFiles.Keys, nil, lb.tenants.current().list)
}

// shareIssuerKeys lets a load balancer that has no keys of an issuer, and cannot reach it, get those of its peers.
func (lb *loadBalancer) shareIssuerKeys() {
	const name = "issuer_keys"
	lb.mesh.Handle(name, func(_ context.Context, question []byte) ([]byte, error) { return lb.filters.Issuers.Answer(question) })
	lb.filters.Issuers.AskPeers = func(ctx context.Context, question []byte) (answers [][]byte) {
		for _, a := range lb.mesh.Ask(ctx, name, question) {
			answers = append(answers, a.Body)
		}
		return answers
	}
}

func readState[T any](lb *loadBalancer, dir, name, effect string) (v T, ok bool) {
	if dir == "" {
		return v, false
	}
	path := filepath.Join(dir, name)
	text, err := files.ReadMax(path, credentialsSizeMax)
	if err == nil {
		err = json.Unmarshal(text, &v)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		lb.log.Warn().Err(err).Str("kept_as", files.KeepDamaged(path)).Str("effect", effect).Msg("cannot read saved state about credentials")
	}
	return v, err == nil
}

// keepCredentials saves what changes, until ctx ends.
func (lb *loadBalancer) keepCredentials(ctx context.Context) error {
	for running, failed := true, false; running; {
		running = loop.Pause(ctx, 250*time.Millisecond)
		err := lb.saveCredentials()
		if err != nil && !failed {
			lb.log.Warn().Err(err).Msg("cannot save the keys of issuers or the revoked API keys; until this works, a restart forgets the last changes")
		}
		failed = err != nil
	}
	return nil
}

func (lb *loadBalancer) saveCredentials() error {
	s, dir, issuers, revoked := &lb.credentials, lb.reloader.current.Load().StateDir, lb.filters.Issuers, lb.tenants.revoked
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(saveChanged(dir, revokedKeysFile, &s.revoked, revoked.Changes(), func() savedRevoked { return savedRevoked{1, revoked.All(), revoked.Left()} }),
		saveChanged(dir, issuerKeysFile, &s.issuers, issuers.Changes(), func() savedIssuers { return savedIssuers{1, issuers.Saved()} }))
}

func saveChanged[T any](dir, name string, saved *uint64, changes uint64, content func() T) error {
	if dir == "" || *saved == changes {
		return nil
	}
	text, err := json.Marshal(content())
	if err == nil {
		err = files.ReplaceText(filepath.Join(dir, name), 0o600, time.Time{}, string(text))
	}
	if err == nil {
		*saved = changes
	}
	return err
}

// revokeKey returns when this is saved, and the peers and the other sites know it. notes say what of this has failed.
func (lb *loadBalancer) revokeKey(hash tenant.KeyHash) (owner string, notes []string, err error) {
	owner, why := lb.router.Table().Tenants().TenantOfKey(hash, 0, time.Now().UnixNano())
	if err := lb.tenants.revoked.Revoke(hash, time.Now()); err != nil {
		return "", nil, err
	}
	notes = append(lb.awaitOrder(lb.saveCredentials()), lb.tellSites(&siteNotice{Revoke: hash.String()})...)
	if owner == "" && errors.Is(why, tenant.ErrNotFound) {
		notes = append(notes, "the directory does not have this key")
	}
	return owner, notes, nil
}

// fewKeys is the number of keys that a file can always lose. A leak can make an operator revoke all.
const fewKeys = 100

// checkKeysShrink refuses a keys file that has lost too much.
func checkKeysShrink(old, next *config.Config) error {
	dir, before, keys := &next.Tenants.Directory, old.OfFiles.Keys.Len(), next.OfFiles.Keys
	switch lost := before - keys.Len(); {
	case dir.KeysFile != old.Tenants.Directory.KeysFile || before == 0:
	case keys == nil:
		return fmt.Errorf("keys file %q is missing; to end all keys, leave only its header", dir.KeysFile)
	case lost > fewKeys && float64(lost) > dir.MaxShrink*float64(before):
		return fmt.Errorf("keys file %q lost %d of %d keys, more than tenants.directory.max_shrink (%g%%) allows; check the file, or raise max_shrink", dir.KeysFile, lost, before, dir.MaxShrink*100)
	}
	return nil
}

// checkLeftKeys refuses a new tenant that would get keys which were there before it.
func checkLeftKeys(old, next *config.Config, before, after *tenant.List, revoked *tenant.RevokedKeys) error {
	has := func(l *tenant.List, name string) bool {
		_, outcome := l.Lookup([]byte(name), 0)
		return outcome != tenant.Unknown
	}
	name, hash := next.OfFiles.Keys.FindKept(old.OfFiles.Keys, func(name string, hash tenant.KeyHash) bool {
		return !has(before, name) && has(after, name) && !revoked.LeftBy(hash).IsIn(after)
	})
	if before == nil || name == "" {
		return nil
	}
	return fmt.Errorf("tenant %q is new, but keys file %q still has key %.12s of an earlier tenant of this name; %s",
		name, next.Tenants.Directory.KeysFile, hash, tenant.LeftKeysAdvice)
}
