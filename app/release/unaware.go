package release

import (
	"encoding/json"
	"maps"
	"slices"

	"jetway/balancer"
	"jetway/internal/store"
)

// This file keeps the result of a finished release when a load balancer that has missed it starts another one. The later
// start replaces the record, so the last finish has a record of its own. All take back a release that does not know it.

const (
	finishKind = "release_finish"
	// knowsMax is how many releases a record remembers.
	knowsMax = 8
)

// lastFinish is the finished release of a service that has begun last, and those of its results that still count.
type lastFinish struct {
	Began    int64             `json:"began"`
	Name     string            `json:"name"`
	Replaced map[string]string `json:"replaced,omitempty"`
}

func (r *Record) began() int64 { return r.Stages[0].Since.UnixMilli() }

// hasMissed reports whether a release was started without knowing of a finish. Records of 0.3.0 do not say what they know.
func (r *Record) hasMissed(f lastFinish) bool {
	return f.Began != 0 && len(r.Knows) > 0 && r.State != balancer.Finished && r.began() != f.Began && !slices.Contains(r.Knows, f.Began)
}

// after returns the record as it counts after a finish.
func (r Record) after(f lastFinish) Record {
	if !r.hasMissed(f) {
		return r
	}
	if r.State == balancer.Running {
		r.State, r.Reason = balancer.Aborted, "it was started at a load balancer that had missed the finish of "+f.Name
	}
	r.Replaced, r.Knows = f.Replaced, append(slices.Clone(r.Knows), f.Began)
	return r
}

// knownOf returns Record.Knows for a new record of a service. It is never empty.
func (k *Keeper) knownOf(service string) []int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	var known []int64
	finished := k.finishes[service].Began
	if last, exists := k.records[service]; exists {
		known = slices.DeleteFunc(append(slices.Clone(last.Knows), last.began()), func(began int64) bool { return began == finished || began == 0 })
	}
	return append(known[max(0, len(known)-knowsMax+1):], finished)
}

func (k *Keeper) useFinish(_, stored store.Record, from store.Origin) {
	var f lastFinish
	if json.Unmarshal([]byte(stored.Value), &f) != nil {
		return
	}
	k.mu.Lock()
	k.finishes[stored.Key] = f
	r, exists := k.records[stored.Key]
	k.mu.Unlock()
	if own, _ := decode(r.stored); exists && (own.hasMissed(f) || len(own.Knows) != len(r.Knows)) {
		k.use(r.stored, r.stored, from)
	}
}

// noteFinishes saves the last finish of each service, if it has changed.
func (k *Keeper) noteFinishes() {
	var changed []store.Record
	k.mu.Lock()
	for service, r := range k.records {
		f, version := k.finishes[service], k.finishTable.Get(service).Version
		switch {
		case r.State == balancer.Finished && r.began() > f.Began:
			f, version = lastFinish{Began: r.began(), Name: r.Name}, store.Version{Number: r.began()}
		case f.Began == 0 || maps.Equal(f.Replaced, r.Replaced) || r.isBefore(f):
			continue
		default:
			version.Step++
		}
		f.Replaced = r.Replaced
		text, _ := json.Marshal(f) // it has only plain values
		changed = append(changed, store.Record{Key: service, Version: version, Value: string(text)})
	}
	k.mu.Unlock()
	if len(changed) > 0 {
		k.finishTable.Update(false, func() ([]store.Record, error) { return changed, nil }) // the store reports a disk that fails
	}
}

// isBefore reports whether a finish has arrived before its record.
func (r *Record) isBefore(f lastFinish) bool {
	return r.began() == f.Began && r.State == balancer.Running || r.began() < f.Began && !slices.Contains(r.Knows, f.Began)
}
