package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"jetway/app/config"
	"jetway/app/migrate"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// The files in state_dir.
const (
	issuerKeysFile     = "issuer-keys.json"
	leftKeysFile       = migrate.LeftKeysFile
	credentialsSizeMax = 256 << 20
)

// savedIssuers is the content of issuerKeysFile.
type savedIssuers struct {
	Version int               `json:"version"`
	Issuers []proof.SavedKeys `json:"issuers"`
}

// savedLeftKeys is the content of leftKeysFile.
type savedLeftKeys struct {
	Version int                      `json:"version"`
	Left    map[string]tenant.LeftBy `json:"left,omitempty"` // see tenant.RevokedKeys.NoteLeft
}

// credentialStorage has the changes that the two files have.
type credentialStorage struct {
	mu               sync.Mutex // guards all below; one save at a time
	issuers, revoked uint64
}

// neverSaved differs from every number of changes.
const neverSaved = 1<<64 - 1

// restoreCredentials reads what the previous process knew.
func (lb *loadBalancer) restoreCredentials(dir string) {
	if lb.before != nil && len(lb.before.IssuerKeys) > 0 { // a full disk lacks them
		lb.filters.Issuers.Restore(lb.before.IssuerKeys)
		lb.credentials.issuers = neverSaved
	} else if v, ok := lb.readState[savedIssuers](dir, issuerKeysFile, "tokens are refused until their issuer responds"); ok {
		lb.filters.Issuers.Restore(v.Issuers)
	}
	v, _ := lb.readState[savedLeftKeys](dir, leftKeysFile, "a new tenant can get the API keys of an earlier one with its name")
	lb.tenants.revoked.RestoreLeft(v.Left)
	lb.credentials.revoked = lb.tenants.revoked.Changes()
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

func (lb *loadBalancer) readState[T any](dir, name, effect string) (v T, ok bool) {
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
	err := saveChanged(dir, issuerKeysFile, &s.issuers, issuers.Changes(), func() savedIssuers { return savedIssuers{1, issuers.Saved()} })
	if err != nil {
		os.Remove(filepath.Join(dir, issuerKeysFile)) // it can have a key that was withdrawn; a full disk allows this
	}
	return errors.Join(saveChanged(dir, leftKeysFile, &s.revoked, revoked.Changes(), func() savedLeftKeys { return savedLeftKeys{1, revoked.Left()} }), err)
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

// fewKeys is the number of keys that a file can always lose. A leak can make an operator revoke all.
const fewKeys = 100

// checkKeysShrink refuses a keys file that has lost too much. The keys of removed tenants do not count.
func checkKeysShrink(old, next *config.Config, oldTenants, nextTenants *tenant.List) error {
	dir, before, keys := &next.Tenants.Directory, old.OfFiles.Keys.Len(), next.OfFiles.Keys
	lost := before - keys.Len()
	if lost > fewKeys {
		old.OfFiles.Keys.FindKept(old.OfFiles.Keys, func(name string, _ tenant.KeyHash) bool {
			if oldTenants.IsRemovedIn(nextTenants, name) {
				lost--
			}
			return false
		})
	}
	if dir.KeysFile != old.Tenants.Directory.KeysFile {
		return nil
	}
	return checkKeysLost(next, lost, before)
}

func checkKeysLost(next *config.Config, lost, before int) error {
	switch dir := &next.Tenants.Directory; {
	case before == 0:
	case next.OfFiles.Keys == nil:
		return fmt.Errorf("keys file %q is missing; to end all keys, leave only its header", dir.KeysFile)
	case lost > fewKeys && float64(lost) > dir.MaxShrink*float64(before):
		return fmt.Errorf("keys file %q lost %d of %d keys, more than tenants.directory.max_shrink (%g%%) allows; check the file, or raise max_shrink", dir.KeysFile, lost, before, dir.MaxShrink*100)
	}
	return nil
}

// lastKeys is the file in state_dir that has the path of the keys file in use, and its number of keys.
const lastKeys = "last-keys"

func saveKeyCount(cfg *config.Config) error {
	path, count := filepath.Join(cfg.StateDir, lastKeys), cfg.OfFiles.Keys.Len()
	if count == 0 {
		os.Remove(path) // if it stays, a start can warn without need
		os.Remove(filepath.Join(cfg.StateDir, lastKeyOwners))
		return nil
	}
	file, _ := filepath.Abs(cfg.Tenants.Directory.KeysFile)
	return errors.Join(files.ReplaceText(path, 0o600, time.Time{}, fmt.Sprintf("%q %d\n", file, count)), saveKeyOwners(cfg))
}

// checkKeysSinceLastStart is checkKeysShrink for a new process, which can only warn. There is no copy of the file, because
// that would bring back the keys that an operator has removed since.
func checkKeysSinceLastStart(cfg *config.Config) error {
	before := KeysLastUsed(cfg)
	if before == 0 {
		return nil
	}
	return checkKeysLost(cfg, before-cfg.OfFiles.Keys.Len(), before)
}

// KeysLastUsed returns how many keys the keys file had when Jetway last used it; 0: that is not known.
func KeysLastUsed(cfg *config.Config) (before int) {
	if cfg.StateDir == "" {
		return 0
	}
	var last string
	text, _ := files.ReadMax(filepath.Join(cfg.StateDir, lastKeys), 8<<10) // without it, there is nothing to compare
	file, _ := filepath.Abs(cfg.Tenants.Directory.KeysFile)
	if _, err := fmt.Sscanf(string(text), "%q %d\n", &last, &before); err != nil || last != file {
		return 0
	}
	return before
}

// checkLeftKeys refuses a new tenant that would get keys which were there before it.
func checkLeftKeys(old, next *config.Config, before, after *tenant.List, revoked *tenant.RevokedKeys) error {
	has := func(l *tenant.List, name string) bool {
		_, outcome := l.Lookup([]byte(name), 0)
		return outcome != tenant.Unknown
	}
	isOther := hasOtherTenant(before, after)
	name, hash := next.OfFiles.Keys.FindKept(old.OfFiles.Keys, func(name string, hash tenant.KeyHash) bool {
		return has(after, name) && (!has(before, name) || isOther(name)) && !revoked.LeftBy(hash).IsIn(after) && !revoked.Has(hash)
	})
	if before == nil || name == "" {
		return nil
	}
	return fmt.Errorf("tenant %q is new, but keys file %q still has key %.12s, which can be that of an earlier tenant of this name; %s",
		name, next.Tenants.Directory.KeysFile, hash, tenant.LeftKeysAdvice)
}
