package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/internal/files"
	"jetway/internal/loop"
)

const (
	// overridesFile has the drains and weights of members. It is in state_dir.
	overridesFile     = "overrides.json"
	overridesInterval = time.Second
	overridesSizeMax  = 16 << 20
	// overridesAgeMax is how long a load balancer with peers can be away, and still use the file. A drain may
	// have ended meanwhile, and peers forget that when they restart. While Jetway runs, it renews the file.
	overridesAgeMax  = time.Hour
	overridesRenewal = 10 * time.Minute
)

// savedOverrides is the content of overridesFile.
type savedOverrides struct {
	Version int                 `json:"version"`
	Members []balancer.Override `json:"members"`
}

// overrideStorage is what is known about overridesFile.
type overrideStorage struct {
	mu      sync.Mutex // guards all below; one save at a time
	saved   []balancer.Override
	savedAt time.Time
	failed  bool
}

// restoreOverrides reads the drains and weights of the previous process. A process that this one replaces
// knows newer ones, so with it the file does not count. Nor does an old file if there are peers.
func (lb *loadBalancer) restoreOverrides(dir string) {
	if dir == "" {
		return
	}
	var v savedOverrides
	path := filepath.Join(dir, overridesFile)
	text, err := files.ReadMax(path, overridesSizeMax)
	if err == nil {
		err = json.Unmarshal(text, &v)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		lb.log.Warn().Err(err).Str("kept_as", files.KeepDamaged(path)).Msg("cannot read the drains and weights of members; set them again")
		return
	}
	info, err := os.Stat(path)
	isRecent := err == nil && time.Since(info.ModTime()) < overridesAgeMax
	if lb.overrides.saved = v.Members; lb.before == nil && (lb.replication == nil || isRecent) && len(v.Members) > 0 {
		lb.router.RestoreOverrides(v.Members)
		lb.log.Info().Int("members", len(v.Members)).Msg("drains and weights of members restored")
	}
}

// keepOverrides saves the changes that do not come through the admin API, until ctx ends.
func (lb *loadBalancer) keepOverrides(ctx context.Context) error {
	for running := true; running; lb.saveOverrides() {
		running = loop.Pause(ctx, overridesInterval)
	}
	return nil
}

// saveOverrides saves the drains and weights if they have changed.
func (lb *loadBalancer) saveOverrides() {
	s, dir := &lb.overrides, lb.reloader.current.Load().StateDir
	s.mu.Lock()
	defer s.mu.Unlock()
	now := lb.router.Overrides()
	if dir == "" || slices.Equal(now, s.saved) && (len(now) == 0 || time.Since(s.savedAt) < overridesRenewal) {
		return
	}
	text, err := json.Marshal(savedOverrides{1, now})
	if err == nil {
		err = files.ReplaceText(filepath.Join(dir, overridesFile), 0o600, time.Time{}, string(text))
	}
	if err == nil {
		s.saved, s.savedAt = now, time.Now()
	} else if !s.failed {
		lb.log.Warn().Err(err).Msg("cannot save the drains and weights of members; until this works, a restart forgets them")
	}
	s.failed = err != nil
}
