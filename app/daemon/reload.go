package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/files"
	"jetway/internal/problem"
	"jetway/tenant/orders"
)

// change is a new configuration that is being prepared.
type change struct {
	old, next  *config.Config
	careful    bool             // refuse a large change, because no operator has requested this one
	isOfStart  bool             // refuse only what a start would, see reloader.ofStart
	undoes     bool             // next was in use a moment ago, so what it lacks is no mistake
	mayRepeat  bool             // end with errSwapped if that applies
	writtenAt  int64            // with undoes, that of the tenants file then
	hash       string           // likewise
	preparedAt int64            // with an apply, when its files were new; else 0
	directory  *tenantDirectory // of next
	routing    balancer.Config  // of next
	losses     []string         // see storedLosses; set when all have prepared it
}

// reloader replaces the configuration of a running load balancer, as a whole or
// not at all.
type reloader struct {
	log           zerolog.Logger
	components    []component // those that prepare a change
	tenants       *tenantComponent
	renewKeys     func() error         // sets the cookie keys of all clusters again
	followUsers   []func()             // see filter.Set.FollowUsers and admin.Server.FollowTokens
	applied       func() int64         // see order.Env.Applied
	isAnybodyAway func() bool          // likewise
	isUpgrading   func() bool          // see checkNoUpgrade
	upgradesFile  atomic.Bool          // the last upgrade has seen a changed file
	awaitsOrders  func() bool          // see store.Store.Waiting
	neededOrders  func() []neededOrder // of the configuration in use
	paused        func() []*orders.Record
	catchUpOrders func() // see store.Store.CatchUpSettled
	saveFilesAge  func(stateDir string) error
	peerVersions  func() []string // of the configurations that connected peers use
	hangup        chan struct{}   // requests a reload
	newCookieKeys chan struct{}   // the peers have shared other cookie keys

	current     atomic.Pointer[config.Config]
	currentHash atomic.Pointer[configHash] // see configHashes
	rollingBack atomic.Bool                // the configuration in use is about to go, so no order may end because of it
	lastResumed atomic.Pointer[string]     // the tenant; each resume stores another pointer
	lastResult  atomic.Pointer[admin.Reload]

	mu         sync.Mutex      // one reload at a time; guards staged, committed, files, refusedFiles and loadAgainAt
	staged     []*stagedConfig // the oldest first
	committed  *stagedConfig   // the last one, which a later preparation must not keep from its rollback; nil: none
	preparedAt int64           // that of the one that is being committed
	files      *files.Watcher
	// refusedFiles has the files that the last refused configuration names. If one
	// of them changes or appears, the configuration can be valid.
	refusedFiles []string
	awaitsPlans  *config.Config // a large change that is tried again when tenantComponent.hasMovedOn; nil: none
	// ofStart is the file that a start after a normal stop was to apply, but that would have ended orders of the folder. Peers can have ended them, so
	// it gets one more try, however large its change is; nil: none.
	ofStart *config.Config
	// comparedVersions is not nil while the process has the previous configuration from its start, see takeFileOfPeers.
	comparedVersions map[string]bool
	loadAgainAt      time.Time // zero: the last reload has not failed for a shortage

	saving      sync.Mutex     // guards all below
	saved       *config.Config // the copy in the folder for state
	saveAgainAt time.Time      // zero: the last save has worked
	stopping    bool           // an operator has told this process to stop
}

// newReloader returns a reloader. cfg is already loaded; files has the state of
// its file before it was read.
func newReloader(cfg *config.Config, files *files.Watcher, log zerolog.Logger) *reloader {
	r := &reloader{log: log, hangup: make(chan struct{}, 1), newCookieKeys: make(chan struct{}, 1), files: files,
		applied: func() int64 { return 0 }, isAnybodyAway: func() bool { return false }, isUpgrading: func() bool { return false },
		neededOrders: func() []neededOrder { return nil }, paused: func() []*orders.Record { return nil }, catchUpOrders: func() {}, saveFilesAge: func(string) error { return nil }}
	r.files.Add(cfg.AllFiles())
	r.current.Store(cfg)
	r.lastResult.Store(&admin.Reload{Time: time.Now(), OK: true})
	return r
}

// noteFallback reports why the process has started with the previous configuration, until the first reload does.
func (r *reloader) noteFallback(why error) {
	result := &admin.Reload{Time: time.Now(), Error: why.Error()}
	if _, isLarge := errors.AsType[largeChange](why); isLarge {
		result.OK, result.Error, result.PendingChange = true, "", why.Error()
	}
	r.lastResult.Store(result)
	r.comparedVersions = map[string]bool{}
}

// Run reloads the configuration when hangup receives a request or a file has
// changed, until ctx ends.
func (r *reloader) Run(ctx context.Context) error {
	tick := time.NewTicker(files.WatchInterval)
	defer tick.Stop()
	for {
		// There is no caller for the errors: reload logs them and stores them
		// for operators.
		select {
		case <-ctx.Done():
			return nil
		case <-r.hangup:
			if err := r.reload("SIGHUP"); problem.CodeOf(err) == problem.Busy {
				r.log.Warn().Err(err).Msg("SIGHUP is ignored")
			}
		case <-r.newCookieKeys:
			if err := r.renewCookieKeys(); err != nil {
				r.log.Error().Err(err).Msg("cannot accept the earlier cookie keys of the peers; sessions that began with them can be lost; fix the error, then run jetway reload")
			}
		case <-tick.C:
			if r.filesChanged() {
				r.reload(causeFileChanged)
			}
			r.save(false)
		}
	}
}

// renewCookieKeys sets the cookie keys of all clusters again. The configuration
// stays the same.
func (r *reloader) renewCookieKeys() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.renewKeys()
}

// Causes of a reload that change what it accepts.
const (
	causeFileChanged = "file changed" // no operator has requested it
	causeApply       = "apply"        // a failure is final, also if its files cannot be taken back
	causeRollback    = "apply rolled back"
)

// loadAgainPauseMax is the longest time between two attempts to load large files during a shortage.
const loadAgainPauseMax = 30 * time.Second

func (r *reloader) filesChanged() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.takeFileOfPeers(); r.ofStart != nil && r.awaitsOrders() {
		return false
	}
	if old := r.current.Load(); r.awaitsPlans != nil && r.tenants.hasMovedOn(old, r.awaitsPlans) {
		r.files.SetOutdated(old.File)
	}
	cfg := r.current.Load()
	dir := &cfg.Tenants.Directory
	return r.files.PollForChange(append(cfg.AllFiles(), r.refusedFiles...), dir.TenantsFile, dir.KeysFile) && !time.Now().Before(r.loadAgainAt)
}

// reload loads the configuration again. On an error, only the passwords, keys of tokens and admin tokens that have left their files end.
func (r *reloader) reload(cause string) error { return r.reloadFor(admin.Requester{}, cause) }

// reloadFor is reload for an operator, whom the event names.
func (r *reloader) reloadFor(by admin.Requester, cause string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkNoUpgrade(); err != nil {
		return err
	}
	return r.reloadLocked(by, cause)
}

// checkNoUpgrade refuses a change that the next process would take back, because it has read the files already.
func (r *reloader) checkNoUpgrade() error {
	if r.isUpgrading() {
		return order.Busy("Jetway is being upgraded;")
	}
	return nil
}

func (r *reloader) reloadLocked(by admin.Requester, cause string) error {
	began, wasShort := time.Now(), !r.loadAgainAt.IsZero()
	losses, err := r.applyLocked(cause, true)
	if err == errSwapped { // only once, so that files which always change still take effect
		losses, err = r.applyLocked(cause, false)
	}
	if r.loadAgainAt = (time.Time{}); files.IsShortage(err) && cause != causeApply { // no file changes when it ends
		r.files.SetOutdated(r.current.Load().File)
		r.loadAgainAt = time.Now().Add(min(savePauseFactor*time.Since(began), loadAgainPauseMax))
	}
	for _, follow := range r.followUsers { // also after a success, which keeps the filters of a file that is as at first again
		follow()
	}
	result := &admin.Reload{Time: began, OK: err == nil, Losses: strings.Join(losses, "; ")}
	if _, ok := errors.AsType[largeChange](err); ok {
		result = &admin.Reload{Time: r.lastResult.Load().Time, OK: true, PendingChange: err.Error()}
		r.log.Warn().Str("file", r.current.Load().File).Str("change", err.Error()).
			Msg("a large change of the configuration is waiting; check the file, then run jetway reload")
	} else if err != nil {
		result.Error = err.Error()
		if restart, ok := errors.AsType[restartNeeded](err); ok {
			result.KeysNeedingRestart = restart.keys
		}
		if isRepeat := wasShort && files.IsShortage(err) && cause == causeFileChanged; !isRepeat {
			r.log.Error().Str("code", "config_not_loaded").EmbedObject(by).Str("cause", cause).Strs("problems", strings.Split(err.Error(), "\n")).
				Msg("configuration not reloaded; still using the previous one")
		}
	} else {
		r.log.Info().Str("code", "config_reloaded").EmbedObject(by).Str("cause", cause).Str("file", r.current.Load().File).Msg("configuration reloaded")
		logWarnings(r.current.Load(), r.log)
		if len(losses) > 0 { // a saved file has no command that could print them
			r.log.Warn().Str("change", result.Losses).Msg("the reload takes something from stored tenants")
		}
		if cause != causeFileChanged { // it can be a large change, which a start after a crash would take back
			r.save(false)
		}
	}
	r.lastResult.Store(result)
	return err
}

// loadNext loads the configuration file again, for a process that runs with old.
// Commands can read it from a pipe, but here a pipe could block all reloads.
// If only its variables are lost, it returns both the configuration and an error.
func loadNext(old *config.Config) (*config.Config, error) {
	if err := config.CheckRegular(old.File); err != nil {
		return nil, fmt.Errorf("%s %w", old.File, err)
	}
	next, err := config.Load(old.File)
	if err != nil {
		return nil, err
	}
	if err := followState(old, next); err != nil {
		return nil, err
	}
	old.WarnOfNewVariables(next)
	return next, old.CheckVariables(next)
}

var errSwapped = errors.New("the files were replaced while they were read")

// applyLocked loads the configuration and puts it into effect in all components, or
// in none. It returns a largeChange instead of applying one that nobody has requested.
func (r *reloader) applyLocked(cause string, mayRepeat bool) (losses []string, err error) {
	defer r.recoverPanic(&err)
	old := r.current.Load()
	ofStart := r.ofStart
	r.awaitsPlans, r.ofStart = nil, nil
	if ofStart == nil { // the file can be another one by now
		clear(r.comparedVersions)
	}
	r.refusedFiles = append(config.FilesNamedIn(old.File), config.VariablesFile(old.File))
	r.files.RecordBeforeLoad(append(old.AllFiles(), r.refusedFiles...))
	next, err := loadNext(old)
	if err == nil && cause == causeApply {
		err = checkAppliedVariables(old, next)
	}
	if err != nil {
		return nil, err
	}
	r.files.Add(next.AllFiles())
	c := &change{old: old, next: next, careful: cause == causeFileChanged && !old.ApplyLargeChanges, undoes: cause == causeRollback, mayRepeat: mayRepeat}
	if c.careful && ofStart != nil && !ofStart.HasFileChanged() {
		c.careful, c.isOfStart = false, true
	}
	if c.undoes {
		c.writtenAt, c.hash = r.committed.writtenAt, r.committed.hash
	} else if cause == causeApply {
		c.preparedAt = r.preparedAt
	}
	if err := r.changeLocked(c, true); err != nil {
		if _, isLarge := errors.AsType[largeChange](err); isLarge && next.Tenants.Directory.Store && c.directory != nil && !c.directory.hasMovedOn {
			r.awaitsPlans = next
		}
		if cause != causeApply { // that takes its files back
			r.tenants.plans.SetAwaited(diff.AwaitedPlans(old, next))
		}
		r.keepFollowingFileLocked(c, err)
		return nil, err
	}
	r.tenants.plans.SetAwaited(nil)
	r.current.Store(next)
	r.refusedFiles, r.comparedVersions = nil, nil
	return c.losses, nil
}

// changeLocked lets all components prepare a change. If all accept it and commits is set, it puts it into
// effect. Dry runs and "jetway apply" use it too, so that they accept exactly what a reload does.
func (r *reloader) changeLocked(c *change, commits bool) (err error) {
	type preparation struct{ commit, abort func() }
	var prepared []preparation // not yet in effect
	defer r.recoverPanic(&err)
	defer func() {
		for _, p := range slices.Backward(prepared) {
			if p.abort != nil {
				p.abort()
			}
		}
	}()
	if keys := c.old.KeysNeedingRestart(c.next); len(keys) > 0 {
		return restartNeeded{c.old.File, keys}
	}
	for _, p := range r.components {
		if p.prepare == nil {
			continue
		}
		commit, abort, err := p.prepare(c)
		if err != nil {
			return explainPortInUse(err)
		}
		prepared = append(prepared, preparation{commit, abort})
	}
	if c.mayRepeat && r.files.Swapped(c.next.AllFiles()) {
		return errSwapped
	}
	if c.directory != nil {
		c.losses = r.tenants.storedLosses(c)
	}
	for commits && len(prepared) > 0 {
		commit := prepared[0].commit
		prepared = prepared[1:]
		if commit != nil {
			commit()
		}
	}
	return nil
}

func (r *reloader) recoverPanic(err *error) {
	if p := recover(); p != nil {
		r.log.Error().Str("panic", fmt.Sprint(p)).Bytes("stack", debug.Stack()).Msg("internal error (panic) while reloading; still using the previous configuration; report this bug")
		*err = fmt.Errorf("panic while reloading: %v", p)
	}
}

// dryRun does all that a reload does, except to put it into effect. It returns what a reload would take away
// from clients or members.
func (r *reloader) dryRun() (changes string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &change{old: r.current.Load()}
	if c.next, err = loadNext(c.old); err != nil {
		return "", err
	}
	if err := r.changeLocked(c, false); err != nil {
		return "", err
	}
	losses, err := r.tenants.allLosses(c)
	return strings.Join(losses, "; "), err
}

// needsNewProcess reports whether the file is valid, and changes keys that a reload cannot change.
func (r *reloader) needsNewProcess() bool {
	old := r.current.Load()
	next, err := loadNext(old)
	return err == nil && len(old.KeysNeedingRestart(next)) > 0
}

// explainPortInUse adds what to do if the port belongs to a socket of this load balancer
// that is still open.
func explainPortInUse(err error) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	if listen, ok := errors.AsType[*net.OpError](err); ok && listen.Net == "udp" {
		return fmt.Errorf("%w; stop that process, or choose another port; only if it is Jetway, after http3 was switched off in an upgrade, wait for timeouts.drain and try again", err)
	}
	return fmt.Errorf("%w; if Jetway itself uses this port with another IP address, restart Jetway", err)
}

// restartNeeded is the error for a valid configuration that takes effect only
// in a new process.
type restartNeeded struct {
	file string
	keys []string
}

func (e restartNeeded) Error() string {
	advice := "run jetway upgrade"
	if slices.Contains(e.keys, "loadbalancer.state_dir") && !slices.Contains(e.keys, "loadbalancer.name") { // an upgrade leaves the usage behind
		advice = "stop Jetway and move its folder"
	}
	return fmt.Sprintf("%s: a reload cannot change %s; %s, or undo the change", e.file, strings.Join(e.keys, ", "), advice)
}

func logWarnings(c *config.Config, log zerolog.Logger) {
	for _, w := range c.Warnings {
		log.Warn().Str("warning", w.String()).Msg("configuration accepted with a warning")
	}
}
