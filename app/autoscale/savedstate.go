package autoscale

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/internal/files"
)

// SavedState is what must survive a restart and what the next leader needs:
// the open orders, failures and settings of operators. The Scaler stores
// it before it sends an order.
type SavedState struct {
	Version int    `json:"version"`
	Serial  uint64 `json:"serial"`
	// FollowsOrders says that the sizes are copies of SizeOrders. Without it, package migrate makes orders of them.
	FollowsOrders bool                     `json:"follows_orders,omitempty"`
	Clusters      map[string]*SavedCluster `json:"clusters"` // by key
}

// SavedCluster is the saved state of one cluster.
type SavedCluster struct {
	LastOrderSequence uint64          `json:"sequence"`
	Starts            []*PendingStart `json:"starts,omitempty"`
	Stops             []*PendingStop  `json:"stops,omitempty"`
	Failures          int             `json:"failures,omitempty"` // failed starts in a row
	FailedAt          time.Time       `json:"failed_at,omitzero"` // time of the newest failure
	RetryAt           time.Time       `json:"retry_at,omitzero"`
	Paused            string          `json:"paused,omitempty"` // why no orders are given; empty: scaling is not paused
	Alarm             bool            `json:"alarm,omitempty"`
	ManualSize        *int            `json:"manual,omitempty"`     // number of members that an operator has set
	SizeOrder         int64           `json:"size_order,omitempty"` // number of the order that has set or ended ManualSize
}

// PendingStart is an order to start members that have not all joined yet.
type PendingStart struct {
	Order        driver.Order `json:"order"`
	OrderedAt    time.Time    `json:"at"`
	Confirmed    bool         `json:"accepted"` // the driver has confirmed the order; otherwise it is sent again
	Joined       []string     `json:"joined,omitempty"`
	OtherMembers []string     `json:"known,omitempty"` // members that do not belong to this start

	tries          int
	retryAt        time.Time
	callInProgress bool
}

func (s *PendingStart) missing() int { return max(s.Order.Count-len(s.Joined), 0) }

// PendingStop is a member that is being stopped, or the rest of a failed start.
type PendingStop struct {
	Member        string        `json:"member,omitempty"`
	Host          string        `json:"host,omitempty"`
	DrainingSince time.Time     `json:"since"`    // when it began to drain
	Deadline      time.Time     `json:"deadline"` // when it is stopped even if it still has requests
	Order         *driver.Order `json:"order,omitempty"`
	OrderedAt     time.Time     `json:"ordered,omitzero"`
	Confirmed     bool          `json:"accepted,omitempty"`
	Lost          bool          `json:"lost,omitempty"` // it was unavailable, so it is not used again
	Tries         int           `json:"tries,omitempty"`
	HasLeft       bool          `json:"left,omitempty"` // its member has, after the order

	retryAt        time.Time
	callInProgress bool
	failures       int // the tries that the driver has refused
}

func (h *SavedState) encode() []byte {
	b, err := json.Marshal(h)
	if err != nil {
		panic("BUG: cannot encode the scaling state as JSON: " + err.Error())
	}
	return b
}

// shiftTimes converts all times to a clock that is d ahead.
func (h *SavedState) shiftTimes(d time.Duration) {
	shift := func(times ...*time.Time) {
		for _, t := range times {
			if !t.IsZero() {
				*t = t.Add(d)
			}
		}
	}
	for _, c := range h.Clusters {
		shift(&c.FailedAt, &c.RetryAt)
		for _, s := range c.Starts {
			shift(&s.OrderedAt)
		}
		for _, s := range c.Stops {
			shift(&s.DrainingSince, &s.Deadline, &s.OrderedAt)
		}
	}
}

const (
	savedStateVersion = 1
	savedStateFile    = "autoscale.json"
)

var (
	errNewerState = errors.New("a newer Jetway has written the scaling state")
	errMayNotSave = errors.New("another process has the state")
)

// stateStore stores the saved state in a file. Without a directory it does
// nothing.
type stateStore struct {
	migrate  func([]byte) []byte // see Options
	dir      string
	maySave  func() bool // nil: always
	damage   error       // why the file cannot be used; it stays until the next save
	isBehind bool        // the last save has written nothing
	saver    files.Saver // the Scaler saves under its lock, which the status and releases need too
}

func (h *stateStore) save(b []byte) error {
	if h.dir == "" {
		h.isBehind = false
		return nil
	}
	err := h.saver.Save(string(b), h.write)
	if h.isBehind = err != nil; err == errMayNotSave {
		return nil
	}
	return err
}

func (h *stateStore) write(text string) error {
	if h.maySave != nil && !h.maySave() {
		return errMayNotSave
	}
	if h.damage != nil {
		files.KeepDamaged(filepath.Join(h.dir, savedStateFile))
		h.damage = nil
	}
	return files.ReplaceText(filepath.Join(h.dir, savedStateFile), 0o600, time.Time{}, text)
}

// load returns the stored state, or nil if there is none or it is damaged.
func (h *stateStore) load() (*SavedState, error) {
	if h.dir == "" {
		return nil, nil
	}
	path := filepath.Join(h.dir, savedStateFile)
	b, err := files.ReadMax(path, driver.SavedStateSizeMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the stored scaling orders: %w", err)
	}
	if h.migrate != nil {
		b = h.migrate(b)
	}
	past, err := parseSavedState(b)
	if errors.Is(err, errNewerState) {
		return nil, fmt.Errorf("cannot use %q: %w; move the file away to start without it", path, err)
	}
	h.damage = err
	return past, nil
}

func parseSavedState(b []byte) (*SavedState, error) {
	if len(b) > driver.SavedStateSizeMax {
		return nil, fmt.Errorf("the scaling state is larger than %d MiB", driver.SavedStateSizeMax>>20)
	}
	var past SavedState
	if err := json.Unmarshal(b, &past); err != nil {
		return nil, err
	}
	if past.Version > savedStateVersion {
		return nil, fmt.Errorf("%w: it has version %d; expected %d", errNewerState, past.Version, savedStateVersion)
	}
	if past.Clusters == nil { // the Scaler adds clusters to it
		past.Clusters = map[string]*SavedCluster{}
	}
	for key, c := range past.Clusters {
		if c == nil {
			return nil, fmt.Errorf("the scaling state of %q is empty", key)
		}
		for _, s := range c.Starts {
			if s == nil {
				return nil, fmt.Errorf("the scaling state of %q has an empty start", key)
			}
		}
		for _, s := range c.Stops {
			if s == nil || s.Confirmed && s.Order == nil {
				return nil, fmt.Errorf("the scaling state of %q has an empty stop", key)
			}
		}
	}
	return &past, nil
}
