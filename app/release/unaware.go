package release

import (
	"cmp"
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

// lastFinish is the finished release of a service that has come last, and those of its results that still count.
type lastFinish struct {
	Began    int64             `json:"began"`
	Name     string            `json:"name"`
	Replaced map[string]string `json:"replaced,omitempty"`
	// ResultsOf is the resultID.Began under which load balancers note whether their configuration has followed Replaced.
	ResultsOf int64 `json:"results_of"`
}

func (r *Record) began() int64 { return r.Stages[0].Since.UnixMilli() }

func (r *Record) originOfResults() int64 { return cmp.Or(r.resultsOf, r.Stages[0].Since.UnixNano()) }

// hasMissed reports whether a release was started without knowing of a finish. Imported records do not say what they
// know.
func (r *Record) hasMissed(f lastFinish) bool {
	return f.Began != 0 && len(r.Knows) > 0 && r.State != balancer.Finished && r.began() != f.Began && !slices.Contains(r.Knows, f.Began)
}

// afterFinishesLocked returns a record as it counts after the last finish of its service, or of one with the same members.
func (k *Keeper) afterFinishesLocked(r Record) Record {
	f := k.finishes[r.Service]
	for _, service := range r.SharedWith {
		if other := k.finishes[service]; other.Replaced[r.From] != "" && r.hasMissed(other) && (!r.hasMissed(f) || other.Began > f.Began) {
			f = other
		}
	}
	if !r.hasMissed(f) {
		return r
	}
	if r.State == balancer.Running {
		r.State, r.Reason = balancer.Aborted, "it was started at a load balancer that had missed the finish of "+f.Name
	}
	r.Replaced, r.resultsOf, r.Knows = f.Replaced, f.ResultsOf, append(slices.Clone(r.Knows), f.Began)
	return r
}

// AsItCounts returns a stored record as it counts after the last finish.
func (k *Keeper) AsItCounts(r Record) Record {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.afterFinishesLocked(r)
}

// knownOf returns Record.Knows for a new record. It is never empty.
func (k *Keeper) knownOf(next *Record) []int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	finished := []int64{k.finishes[next.Service].Began}
	for _, service := range next.SharedWith {
		if f, exists := k.finishes[service]; exists {
			finished = append(finished, f.Began)
		}
	}
	var known []int64
	if last, exists := k.records[next.Service]; exists {
		known = slices.DeleteFunc(append(slices.Clone(last.Knows), last.began()), func(began int64) bool { return began == 0 || slices.Contains(finished, began) })
	}
	return append(known[max(0, len(known)-knowsMax+1):], finished...)
}

// useFinish changes the records at once, or noteFinishes would take their results for newer ones.
func (k *Keeper) useFinish(_, stored store.Record, _ store.Origin) {
	var f lastFinish
	if json.Unmarshal([]byte(stored.Value), &f) != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.finishes[stored.Key] = f
	for service, r := range k.records {
		if (service == stored.Key || slices.Contains(r.SharedWith, stored.Key)) && (r.hasMissed(f) || r.resultsOf != 0) {
			k.useLocked(r.stored)
		}
	}
}

// noteFinishes saves the last finish of each service, if it has changed.
func (k *Keeper) noteFinishes() {
	var changed []store.Record
	k.mu.Lock()
	for service, r := range k.records {
		f, version := k.finishes[service], k.finishTable.Get(service).Version
		switch {
		case r.State == balancer.Finished && (r.began() > f.Began || r.began() < f.Began && slices.Contains(r.Knows, f.Began)): // a clock can be behind
			f, version = lastFinish{Began: r.began(), Name: r.Name}, store.Version{Number: max(r.began(), version.Number+1)}
		case f.Began == 0 || r.isBefore(f) || maps.Equal(f.Replaced, r.Replaced) && (len(f.Replaced) == 0 || f.ResultsOf == r.originOfResults()):
			continue
		default:
			version.Step++
		}
		f.Replaced, f.ResultsOf = r.Replaced, r.originOfResults()
		text, _ := json.Marshal(f) // it has only plain values
		changed = append(changed, store.Record{Key: service, Version: version, Value: string(text)})
	}
	k.mu.Unlock()
	if len(changed) > 0 {
		k.finishTable.UpdateAnyway(func() ([]store.Record, error) { return changed, nil }) // the store reports a disk that fails
	}
}

// isBefore reports whether a finish has arrived before its record.
func (r *Record) isBefore(f lastFinish) bool {
	return r.began() == f.Began && r.State == balancer.Running || r.began() < f.Began && !slices.Contains(r.Knows, f.Began)
}
