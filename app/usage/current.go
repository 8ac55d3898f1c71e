package usage

import (
	"context"
	"slices"
	"sync"
	"time"

	"jetway/app/standby"
	"jetway/internal/loop"
	"jetway/internal/replica"
	"jetway/tenant/meter"
)

// This file shares meter.Current with the peers, and with the other process of an upgrade.

// reservedAgeMax is how long the reservations of a process count after its last report. It can have crashed.
const reservedAgeMax = 10 * time.Second

type currentReport struct {
	Own    meter.Current
	Others []meter.Current `json:",omitempty"` // of this load balancer's other processes, because a replaced one has no peers
	At     int64           `json:",omitempty"` // makes each report with reservations a new one, so that its age says whether the process runs
}

type currentState struct {
	changed chan struct{} // for keepCurrent

	mu        sync.Mutex       // guards all below
	published map[string]int64 // the own reservations
	held      map[string]int64 // see holdReserved
}

// keepCurrent goes on after an upgrade, as long as this process has requests.
func (k *Keeper) keepCurrent(ctx context.Context) {
	defer context.AfterFunc(k.Replaced, k.publishCurrent)()
	tick := time.NewTicker(spentEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			k.publishCurrent()
		case <-k.current.changed:
		}
		began := time.Now()
		k.takeCurrent()
		loop.Pause(ctx, min(20*time.Since(began), spentEvery)) // many peers must not keep a core busy
	}
}

func (k *Keeper) publishCurrent() {
	k.current.mu.Lock()
	defer k.current.mu.Unlock()
	r := currentReport{Own: k.Meter.Current()}
	r.Others, _ = k.reportedCurrents()
	if len(r.Own.Reserved) > 0 || slices.ContainsFunc(r.Others, func(c meter.Current) bool { return len(c.Reserved) > 0 }) {
		r.At = time.Now().Unix()
	}
	for account, n := range k.current.published {
		if r.Own.Reserved[account] < n && k.Replaced.Err() != nil {
			loop.Signal(k.wake) // the next process learns from the folder what those requests have used
		}
	}
	k.current.published = r.Own.Reserved
	k.Currents.Publish(r)
}

// takeCurrent gives the meter the reports of the others.
func (k *Keeper) takeCurrent() {
	k.current.mu.Lock()
	defer k.current.mu.Unlock()
	sum := k.othersCurrent()
	for account, n := range k.current.held {
		sum.Reserved[account] = max(sum.Reserved[account], n)
	}
	k.Meter.SetPeersCurrent(sum)
}

// holdReserved takes what the others had reserved before they were last asked for their usage. That counts until they are
// asked again. Otherwise a request that has just ended would be in neither number.
func (k *Keeper) holdReserved(reserved map[string]int64) {
	k.current.mu.Lock()
	defer k.current.mu.Unlock()
	k.current.held = reserved
	loop.Signal(k.current.changed)
}

func (k *Keeper) othersCurrent() meter.Current {
	return k.Meter.SumOf(slices.Concat(k.reportedCurrents()))
}

// reportedCurrents returns those of the other processes of this load balancer, and of its peers. The newest report of a
// peer has all of its processes.
func (k *Keeper) reportedCurrents() (here, ofPeers []meter.Current) {
	newest := map[string]replica.Report[currentReport]{}
	for _, r := range k.Currents.OfPeers() {
		node := standby.StableNode(r.Node)
		if node == k.Node {
			here = appendCurrents(here, r.Age, r.Value.Own)
		} else if other, has := newest[node]; !has || r.Age < other.Age {
			newest[node] = r
		}
	}
	for _, r := range newest {
		ofPeers = appendCurrents(ofPeers, r.Age, append(r.Value.Others, r.Value.Own)...)
	}
	return here, ofPeers
}

// appendCurrents appends what still counts of a report.
func appendCurrents(list []meter.Current, age time.Duration, reported ...meter.Current) []meter.Current {
	for _, c := range reported {
		if age > reservedAgeMax {
			c.Reserved = nil
		}
		if len(c.Used)+len(c.Reserved) > 0 {
			list = append(list, c)
		}
	}
	return list
}
