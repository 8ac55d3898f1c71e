package usage

import (
	"os"
	"path/filepath"
	"time"

	"jetway/internal/files"
	"jetway/tenant/meter"
)

// This file decides which records are old. A clock that jumps ahead must not remove them, so their time follows it slowly.

const (
	// agedFile is empty. Its time is the one by which the age of records counts.
	agedFile = "aged"
	// That time passes at most agingMax times as fast as Jetway runs, until the clock has been ahead of it for trustAfter.
	agingMax, trustAfter = 10, 7 * 24 * time.Hour
)

// aging has when a process last moved agedFile on, and since when that is behind the clock.
type aging struct{ movedAt, behindSince time.Time }

// move lets the agedFile of a folder follow the clock. If that fails, records only stay longer.
func (a *aging) move(f *folder, now time.Time) {
	path := filepath.Join(f.path, agedFile)
	aged, has := f.timeOf(agedFile)
	next := aged.Add(agingMax * now.Sub(a.movedAt)) // the difference is by the monotonic clock
	if a.movedAt = now; !has || next.After(now) || now.Sub(a.behindSince) > trustAfter {
		next, a.behindSince = now, now
	}
	if has && next.After(aged) {
		os.Chtimes(path, next, next)
	} else if !has && exists(f.path) {
		files.ReplaceText(path, 0o640, next, "")
	}
}

// removeBefore returns the time before which no usage is kept; zero: all is.
func (k *Keeper) removeBefore() time.Time {
	now := time.Now()
	if aged, has := k.folder.timeOf(agedFile); has && aged.Before(now) {
		now = aged
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cfg.Keep == 0 {
		return time.Time{} // turning the records off removes none
	}
	if month, _ := meter.Bounds(meter.DateOf(now), true); k.quotas.on.Load() && month.Before(now.Add(-k.cfg.Keep)) {
		return month // a restart reads the quotas from them
	}
	return now.Add(-k.cfg.Keep)
}
