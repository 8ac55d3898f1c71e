package daemon

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/tenant"
)

const (
	// stagedConfigLifetime is how long a prepared configuration can be committed.
	stagedConfigLifetime = time.Minute
	// stagedConfigsMax is how many can be prepared at a time. A dry run prepares one too, and must not end an apply.
	stagedConfigsMax = 4
	// rollbackTime is how long a commit can be rolled back. The command first waits more than a minute for a silent peer.
	rollbackTime = 10 * time.Minute
)

// stagedConfig is a prepared configuration that is not active yet, or has just
// been committed.
type stagedConfig struct {
	keepsEdits bool // until the other load balancers have committed

	id          string
	files       []stagedFile
	leftKeys    map[string]tenant.LeftBy // before the commit
	writtenAt   int64                    // likewise, see tenantDirectory
	hash        string                   // likewise
	needed      []neededOrder            // likewise
	previous    config.Config            // likewise, but only clusters, plans and amounts
	routing     balancer.Config          // likewise
	use         storedUse                // likewise
	lastResumed *string                  // likewise
	edits       map[string]order.Edits   // of the files that it replaces, by path
	notInUse    error                    // why the files before the commit were not in use; nil: they were
	preparedAt  int64                    // in Unix milliseconds
	expires     time.Time
}

// configVersion identifies a configuration: a short hash of all settings that
// must be the same on all peers.
func configVersion(c *config.Config) string {
	return hashConfig(c, time.Now()).version()
}

func (h *configHash) version() string { return fmt.Sprintf("%x", h.sum[:8]) }

// configHash has the hashes of a configuration, computed at computedAt.
type configHash struct {
	config     *config.Config
	computedAt time.Time
	sum        [32]byte
	parts      map[string]string // hash by name of the part
}

// hashInterval is how often the hashes are computed again, because a
// certificate can expire.
const hashInterval = 10 * time.Minute

// configHashes returns the hashes of the current configuration. For thousands of
// members, computing them takes half a second.
func (r *reloader) configHashes() *configHash {
	c, now := r.current.Load(), time.Now()
	if h := r.currentHash.Load(); h != nil && h.config == c && now.Sub(h.computedAt) < hashInterval {
		return h
	}
	h := hashConfig(c, now)
	r.currentHash.Store(h)
	return h
}

func hashConfig(c *config.Config, now time.Time) *configHash {
	h := &configHash{config: c, computedAt: now, parts: map[string]string{}}
	all := sha256.New()
	for _, part := range c.SharedParts(now) {
		if part.Text == "" { // the hash of all stays the same if a new version compares more keys
			h.parts[part.Name] = ""
			continue
		}
		sum := sha256.Sum256([]byte(part.Text))
		h.parts[part.Name] = fmt.Sprintf("%x", sum[:8])
		fmt.Fprintf(all, "%q %x\n", part.Name, sum)
	}
	all.Sum(h.sum[:0])
	return h
}

// configEpoch says which of two different configurations is newer: the one with
// the greater epoch. It is the modification time of the file in milliseconds
// since 1970, so it survives a restart. "jetway apply" sets the same epoch on
// all load balancers, greater than any before.
func configEpoch(c *config.Config) uint64 {
	if c.ModifiedAt.IsZero() {
		return 0
	}
	return uint64(max(0, c.ModifiedAt.UnixMilli()))
}

// epochAheadMax limits how far an epoch can be ahead of our clock.
const epochAheadMax = 24 * time.Hour

// epochTime returns the modification time for a file with this epoch.
func epochTime(epoch uint64) (time.Time, error) {
	switch most := uint64(time.Now().Add(epochAheadMax).UnixMilli()); {
	case epoch == 0:
		return time.Now(), nil
	case epoch > most:
		return time.Time{}, fmt.Errorf("cannot set epoch %d: it is more than %v ahead of the clock of this load balancer; check the clocks of all load balancers", epoch, epochAheadMax)
	}
	return time.UnixMilli(int64(epoch)), nil
}

// prepareConfig validates the new content of the configuration file, the tenants file and the keys file, as a
// reload would.
func (r *reloader) prepareConfig(o admin.ConfigFile) (admin.PreparedConfig, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkNoUpgrade(); err != nil {
		return admin.PreparedConfig{}, err
	}
	notInUse := r.catchUpEditedLocked()
	old, drafts := r.current.Load(), drafts{}
	defer drafts.remove()
	next, files, err := stageFiles(old, o, drafts)
	c := &change{old: old, next: next}
	if err == nil {
		err = r.changeLocked(c, false)
	}
	if err == nil {
		err = r.tenants.checkAppliedTenants(c, o.TenantsText)
	}
	if restart, ok := errors.AsType[restartNeeded](err); ok {
		err = fmt.Errorf("%s: this command cannot change %s; change the file on each load balancer, and run jetway upgrade there", old.File, strings.Join(restart.keys, ", "))
	}
	if err != nil {
		return admin.PreparedConfig{}, errors.New(drafts.withRealNames(err.Error()))
	}
	st := &stagedConfig{id: rand.Text(), files: files, edits: map[string]order.Edits{}, preparedAt: time.Now().UnixMilli(), expires: time.Now().Add(stagedConfigLifetime)}
	st.notInUse = notInUse
	hash := hashConfig(next, time.Now())
	p := admin.PreparedConfig{ID: st.id, CurrentVersion: configVersion(old), NewVersion: hash.version(), Changed: st.hasChanges(),
		CurrentEpoch: configEpoch(old), OtherFiles: next.FilesOfFilters()}
	p.Applied, p.Opens = r.applied(), r.tenants.halfRenames(c)
	if p.Drops, err = st.noteEdits(old, next, r.tenants.current(), o, drafts); err != nil {
		return admin.PreparedConfig{}, errors.New(drafts.withRealNames(err.Error()))
	}
	r.staged = append(slices.DeleteFunc(r.staged, (*stagedConfig).hasExpired), st)
	r.staged = slices.Delete(r.staged, 0, max(len(r.staged)-stagedConfigsMax, 0))
	p.Warnings, _ = r.tenants.allLosses(c) // a failed comparison only leaves out a warning
	for _, w := range next.Warnings {
		p.Warnings = append(p.Warnings, drafts.withRealNames(w.String()))
	}
	return p, nil
}

// stageFiles returns the files to write, and a configuration that reads drafts of them.
func stageFiles(old *config.Config, o admin.ConfigFile, drafts drafts) (*config.Config, []stagedFile, error) {
	draft, err := drafts.add(old.File, o.Text)
	if err != nil {
		return nil, nil, err
	}
	next, err := config.Load(draft)
	if err == nil {
		err = cmp.Or(old.CheckVariables(next), checkAppliedVariables(old, next), followState(old, next))
	}
	if err != nil {
		return nil, nil, err
	}
	old.WarnOfNewVariables(next)
	main, err := newStagedFile(old.File, o.Text)
	if err != nil {
		return nil, nil, err
	}
	tenants, err := stageTenants(old, next, o.TenantsText, drafts)
	if err != nil {
		return nil, nil, err
	}
	keys, err := stageKeys(old, next, o.KeysText, drafts)
	return next, slices.Concat([]stagedFile{main}, tenants, keys), err
}

// stageTenants lets next read text as its tenants file. Only the file
// in use can change, so that a request cannot write to any other file. If the
// configuration names another one, this host must have it already.
func stageTenants(old, next *config.Config, text string, drafts drafts) ([]stagedFile, error) {
	if text == "" {
		return nil, nil
	}
	path := old.Tenants.Directory.TenantsFile
	if named := next.Tenants.Directory.TenantsFile; named != path {
		if there, err := os.ReadFile(named); err != nil || string(there) != text {
			return nil, fmt.Errorf("%s: tenants.directory.file changes to %q, which has another content on this host; copy the new file to this host first", old.File, named)
		}
		return nil, nil
	}
	f, err := newStagedFile(path, text)
	if err != nil {
		return nil, err
	}
	draft, err := drafts.add(path, text)
	if err != nil {
		return nil, err
	}
	next.UseTenantsFile(draft)
	return []stagedFile{f}, nil
}

// stageKeys is like stageTenants for the keys file. If the configuration begins to use keys, the file can be new.
func stageKeys(old, next *config.Config, text string, drafts drafts) ([]stagedFile, error) {
	path := next.Tenants.Directory.KeysFile
	if text == "" {
		return nil, nil
	}
	there, err := os.ReadFile(path)
	isNew := errors.Is(err, fs.ErrNotExist) && (path == old.Tenants.Directory.KeysFile || old.IsDefaultKeysFile(path))
	switch {
	case string(there) == text:
		return nil, nil
	case path != old.Tenants.Directory.KeysFile && !isNew:
		return nil, fmt.Errorf("%s: the keys file changes to %q, which has another content on this host; copy the new file to this host first", old.File, path)
	}
	draft, err := drafts.add(path, text)
	if err != nil {
		return nil, err
	}
	next.UseKeysFile(draft)
	f := stagedFile{path: path, content: []byte(text), previous: []byte(tenant.EmptyKeysFile), isNew: true}
	if !isNew {
		f, err = newStagedFile(path, text)
	}
	return []stagedFile{f}, err
}

// drafts maps temporary files to the files that they stand for. Each is in the directory of its file. So
// relative file names keep their meaning, and it is certain that Jetway can write there.
type drafts map[string]string

func (d drafts) add(path, text string) (string, error) {
	draft, err := writeTemporaryFile(path, []byte(text))
	if err == nil {
		d[draft] = path
	}
	return draft, err
}

func (d drafts) remove() {
	for draft := range d {
		os.Remove(draft)
	}
}

func (d drafts) withRealNames(message string) string {
	for draft, path := range d {
		message = strings.ReplaceAll(message, draft, path)
	}
	return message
}

// writeTemporaryFile writes text to a temporary file in the directory of path,
// with the same extension. The caller must remove it.
func writeTemporaryFile(path string, text []byte) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".jetway-apply-*"+filepath.Ext(path))
	if err != nil {
		return "", fmt.Errorf("cannot write into the directory of %q: %w", path, err)
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Close()); err != nil {
		os.Remove(f.Name())
		return "", fmt.Errorf("cannot write into the directory of %q: %w", path, err)
	}
	return f.Name(), nil
}

// is reports whether s has this ID, and can still be used. s may be nil.
func (s *stagedConfig) is(id string) bool {
	return s != nil && s.id == id && !s.hasExpired()
}

func (s *stagedConfig) hasExpired() bool { return time.Now().After(s.expires) }

// findStagedLocked returns the index of a prepared configuration; -1: there is none.
func (r *reloader) findStagedLocked(id string) int {
	return slices.IndexFunc(r.staged, func(s *stagedConfig) bool { return s.is(id) })
}

// commitConfig writes the prepared files and loads them. On an error, the files
// keep their old content. Otherwise it ends the other preparations, which are for the former files.
func (r *reloader) commitConfig(o admin.ApplyStepRequest) (admin.PreparedConfig, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, old := r.findStagedLocked(o.ID), r.current.Load()
	p := admin.PreparedConfig{ID: o.ID, CurrentVersion: configVersion(old), NewVersion: configVersion(old), CurrentEpoch: configEpoch(old)}
	forgetsEdits := !o.OthersFollow && !r.isAnybodyAway() // one that lacks the new files could apply its own
	if r.committed.is(o.ID) {                             // done already
		if forgetsEdits {
			r.committed.forgetKeptEdits()
		}
		return p, nil
	} else if i < 0 {
		return admin.PreparedConfig{}, admin.ErrNotPrepared
	}
	st := r.staged[i]
	at, err := epochTime(o.Epoch)
	if err = cmp.Or(r.checkNoUpgrade(), err); err != nil {
		return p, err
	}
	st.notInUse = r.catchUpLocked()
	st.needed, st.lastResumed = r.neededOrders(), r.lastResumed.Load()
	old = r.current.Load()
	st.previous.Clusters, st.previous.Tenants.Plans, st.previous.Proxy.Amounts = old.Clusters, old.Tenants.Plans, old.Proxy.Amounts
	st.use, st.routing = r.tenants.storedUse(), r.tenants.router.Config()
	st.leftKeys, st.writtenAt, st.hash = r.tenants.revoked.Left(), r.tenants.current().writtenAt, r.tenants.current().hash
	if err := st.write(at, forgetsEdits); err != nil {
		return p, err
	}
	st.keepsEdits = o.OthersFollow && !r.isAnybodyAway()
	r.preparedAt = st.preparedAt
	if err := r.reloadLocked(admin.Requester{}, causeApply); err != nil {
		return p, errors.Join(err, st.restore())
	}
	r.staged, r.committed, st.expires = nil, st, time.Now().Add(rollbackTime)
	p.Changed, p.NewVersion = st.hasChanges(), configVersion(r.current.Load())
	p.CurrentEpoch = configEpoch(r.current.Load())
	return p, nil
}

// rollbackConfig restores the configuration from before a commit, or discards a
// prepared one.
func (r *reloader) rollbackConfig(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	st := r.committed
	if i := r.findStagedLocked(id); i >= 0 {
		r.staged = slices.Delete(r.staged, i, i+1)
		return nil
	} else if !st.is(id) {
		return admin.ErrNotPrepared
	} else if err := r.checkNoUpgrade(); err != nil {
		return err
	}
	defer func() { r.committed = nil }()
	r.rollingBack.Store(true)
	defer r.rollingBack.Store(false)
	if err := r.checkRollbackLocked(); err != nil {
		return err
	}
	if err := st.restore(); err != nil {
		return err
	}
	if err := r.reloadLocked(admin.Requester{}, causeRollback); err != nil {
		return err
	}
	if r.tenants.current().hash == st.hash { // no tenant has left or come
		r.tenants.revoked.RestoreLeft(st.leftKeys)
		r.tenants.noteLeftKeys(r.current.Load(), nil, r.tenants.current().list)
	}
	return nil
}

// checkRollbackLocked refuses a rollback that would load a file which is refused or held back, because it skips these checks.
// It also refuses one that would undo an order.
func (r *reloader) checkRollbackLocked() error {
	if len(r.committed.needed)+len(r.paused()) > 0 { // first, because files can change while it waits
		r.catchUpOrders()
	}
	if _, err := r.committed.written(); err != nil {
		return err
	}
	if err := cmp.Or(r.committed.notInUse, r.catchUpLocked()); err != nil {
		return fmt.Errorf("a rollback would load files that this load balancer has not accepted; apply the files that you want: %w", err)
	}
	if r.tenants.current().live != nil {
		if lost := r.tenants.lossesBetween(r.current.Load(), &r.committed.previous, r.committed.use); len(lost) > 0 {
			return fmt.Errorf("with a rollback, %s; apply the files that you want", lost[0])
		}
	}
	if err := r.tenants.checkRenames(r.committed.routing); err != nil {
		return fmt.Errorf("cannot roll back: %w", err)
	}
	return cmp.Or(checkNoneEnded(r.committed.needed), r.checkNoneResumed())
}
