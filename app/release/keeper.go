// Package release takes the tenants of a service to a new version in steps, compares each with itself before, and
// goes back if they get worse.
//
// Any load balancer takes orders, and all peers have the same records. Only the leader takes steps by itself. Package
// balancer routes by the records, see balancer.Release.
package release

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/standby"
	"jetway/app/usage"
	"jetway/balancer"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/internal/replica"
)

const (
	// file has the records. It is in state_dir.
	file        = "releases.json"
	fileSizeMax = 64 << 20
	// askKnown finds the peers that do not know releases.
	askKnown     = "releases/1"
	peersTimeout = 2 * time.Second
)

// Record is the last release of a service. It stays when that has ended, so that a peer that was away does not
// bring it back.
type Record struct {
	balancer.Release
	Number   int       `json:"number"`   // of the releases of its service
	Revision int       `json:"revision"` // of the changes of this one
	Changed  time.Time `json:"changed"`
	Steps    []float64 `json:"steps,omitempty"`         // percentages; missing: only operators advance it, and take it back
	Every    float64   `json:"every_seconds,omitempty"` // least time of a step
	Stay     float64   `json:"stay_seconds"`            // how long sessions may stay in the old domain
	Reason   string    `json:"reason,omitempty"`        // why it has ended
}

// compare is positive if r is later than other. Going back wins against a step that a peer has made at the same time.
func (r *Record) compare(other *Record) int {
	rank := map[balancer.ReleaseState]int{balancer.Finished: 1, balancer.Aborted: 2}
	return cmp.Or(cmp.Compare(r.Number, other.Number), cmp.Compare(rank[r.State], rank[other.State]), cmp.Compare(r.Revision, other.Revision))
}

func (r *Record) isValid() bool {
	return r.Service != "" && len(r.Stages) > 0 && len(r.Stages) <= stagesMax && slices.Contains([]balancer.ReleaseState{balancer.Running, balancer.Finished, balancer.Aborted}, r.State)
}

// nextStep returns the percentage of the next step; 0: there is none.
func (r *Record) nextStep() float64 {
	if i := slices.IndexFunc(r.Steps, func(p float64) bool { return p > r.Percent() }); i >= 0 {
		return r.Steps[i]
	}
	return 0
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Options connect a Keeper with the rest of the load balancer.
type Options struct {
	Router   *balancer.Router
	Usage    *usage.Keeper
	Peers    *standby.Mesh
	StateDir func() string // empty: there is none
	Site     func() string
	Ready    func() bool // the members are known
	Log      zerolog.Logger
}

// Keeper has the releases. It is safe for concurrent use.
type Keeper struct {
	Options
	Shared  replica.Map                          // the records, by service
	Reports replica.Reports[map[string]Progress] // of the leader

	changed  chan struct{}
	ordering sync.Mutex // one order at a time

	mu       sync.Mutex // guards all below, and keeps the records in step with Shared and the Router
	records  map[string]Record
	routedAt time.Time
	progress map[string]Progress

	saving sync.Mutex // guards saved
	saved  string
}

// New returns a Keeper without releases. The caller shares Shared and Reports.
func New(o Options) *Keeper {
	k := &Keeper{Options: o, changed: make(chan struct{}, 1), records: map[string]Record{}}
	k.Shared.OnPeerChange = k.applyShared
	o.Peers.Handle(askKnown, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	return k
}

func (k *Keeper) record(service string) (Record, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r, ok := k.records[service]
	return r, ok
}

func (k *Keeper) all() []Record {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.records), func(a, b Record) int { return cmp.Compare(a.Service, b.Service) })
}

var errOvertaken = errors.New("the release has changed meanwhile; see jetway release status")

// put stores the next revision of a record, here and on the peers.
func (k *Keeper) put(r *Record) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now, ok := k.records[r.Service]; ok && (now.Number > r.Number || now.Number == r.Number && now.Revision != r.Revision) {
		return errOvertaken
	}
	r.Revision, r.Changed = r.Revision+1, time.Now().UTC()
	text := encode(r)
	if len(text) > replica.ValueSizeMax {
		return errors.New("the release lists too many tenants; give them a plan, and name that")
	}
	k.Shared.Put(r.Service, text)
	k.useLocked(*r)
	return nil
}

func encode(r *Record) string {
	text, err := json.Marshal(r)
	if err != nil {
		panic("BUG: cannot encode a release: " + err.Error())
	}
	return string(text)
}

func (k *Keeper) useLocked(r Record) {
	k.records[r.Service] = r
	k.routeLocked()
	loop.Signal(k.changed)
}

func (k *Keeper) routeLocked() {
	var all []balancer.Release
	for _, r := range k.records {
		all = append(all, r.Release)
	}
	k.routedAt = time.Now()
	k.Router.SetReleases(all)
}

// endStays lets routing forget the finished releases whose sessions may not stay any longer.
func (k *Keeper) endStays() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.records {
		if r.HasTwoVersions(k.routedAt) && !r.HasTwoVersions(time.Now()) {
			k.routeLocked()
		}
	}
}

// applyShared applies a record that a peer has changed, or that was restored.
func (k *Keeper) applyShared(service string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var r Record
	if text, ok := k.Shared.Get(service); !ok || json.Unmarshal([]byte(text), &r) != nil || r.Service != service || !r.isValid() {
		return
	}
	if own, ok := k.records[service]; ok && own.compare(&r) > 0 {
		k.Shared.Put(service, encode(&own))
		return
	}
	k.useLocked(r)
}

// stored is the content of file.
type stored struct {
	Version  int      `json:"version"`
	Releases []Record `json:"releases"`
}

// Restore continues with the records from before a restart. Later ones of peers replace them.
func (k *Keeper) Restore() {
	if k.StateDir() == "" {
		return
	}
	var v stored
	path := filepath.Join(k.StateDir(), file)
	text, err := files.ReadMax(path, fileSizeMax)
	if err == nil {
		err = json.Unmarshal(text, &v)
	}
	if err == nil && slices.ContainsFunc(v.Releases, func(r Record) bool { return !r.isValid() }) {
		err = errors.New("a release is incomplete")
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.Log.Warn().Err(err).Str("kept_as", files.KeepDamaged(path)).Msg("cannot read the releases; tenants go where the configuration says, unless a peer knows better")
		return
	}
	k.saved = string(text)
	for _, r := range v.Releases {
		k.Shared.Restore(r.Service, encode(&r), r.Changed)
		k.applyShared(r.Service)
	}
}

// save saves the records if they have changed.
func (k *Keeper) save() error {
	k.saving.Lock()
	defer k.saving.Unlock()
	list := k.all()
	if len(list) == 0 || k.StateDir() == "" {
		return nil
	}
	text, err := json.Marshal(stored{1, list})
	if err != nil || string(text) == k.saved {
		return err
	}
	if err = files.ReplaceText(filepath.Join(k.StateDir(), file), 0o600, time.Time{}, string(text)); err == nil {
		k.saved = string(text)
	}
	return err
}

// Run saves the records, and watches the releases until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	watches := map[string]*watch{}
	for failed, pause := false, lookEvery; ; {
		select {
		case <-ctx.Done():
		case <-k.changed:
		case <-time.After(pause):
		}
		began := time.Now()
		if k.endStays(); ctx.Err() == nil {
			k.look(ctx, watches)
		}
		pause = max(lookEvery, min(4*time.Since(began), 5*lookEvery)) // many tenants must not cost a core
		err := k.save()
		if err != nil && !failed {
			k.Log.Warn().Err(err).Msg("cannot save the releases; until this works, a restart forgets their last change")
		}
		if failed = err != nil; ctx.Err() != nil {
			return nil
		}
	}
}
