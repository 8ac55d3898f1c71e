package standby

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/problem"
)

// Address is the virtual address, which keepalived moves between the hosts. It
// knows whether this host has it, and moves it and the clients to a peer.
type Address struct {
	cfg       Config
	trackFile string // in which "jetway guard" reports the health to keepalived
	mesh      *Mesh
	traffic   Traffic
	oldEnded  <-chan struct{} // closed when no process from before an upgrade has clients
	log       zerolog.Logger

	active           atomic.Int32 // activeUnknown, activeNo or activeYes
	handingOver      atomic.Bool  // a handover is in progress
	keptUntilStopped atomic.Bool  // Jetway stops and no peer is ready: the address stays until the last response
	released         atomic.Bool  // keepalived must move the address away
	unfitSince       atomic.Int64 // when keepalived has reported FAULT or its end, in Unix nanoseconds; 0: it has not
}

// Traffic is what Address needs from the part of Jetway that serves clients.
type Traffic interface {
	Addresses() []net.Addr // of the listeners
	ConnectionCounts() (connections, tunnels int)
	DisableKeepAlives(disable bool)
	LeaveHTTP3Clients(ctx context.Context)
	CloseIdleClientConnections()
	CloseClientConnections(to netip.Addr)
	PauseNewConnections(to netip.Addr) error
	ResumeNewConnections()
}

const (
	activeUnknown int32 = iota
	activeNo
	activeYes
)

// NewAddress returns the virtual address of a load balancer with this Mesh.
// trackFile is the path of the track file. Close oldEnded when t has all clients of this host.
func NewAddress(cfg Config, trackFile string, m *Mesh, t Traffic, oldEnded <-chan struct{}, log zerolog.Logger) *Address {
	return &Address{cfg: cfg, trackFile: trackFile, mesh: m, traffic: t, oldEnded: oldEnded, log: log}
}

// AddressState is the state of the virtual address on this host.
type AddressState struct {
	Active, ActiveKnown bool // this host has it; whether it does is known
	HandingOver         bool // a handover is in progress
	Released            bool // keepalived must move it away
	KeptUntilStopped    bool // it stays here until Jetway has stopped, because no peer took over
}

// State returns the current state.
func (a *Address) State() AddressState {
	active := a.active.Load()
	return AddressState{Active: active == activeYes, ActiveKnown: active != activeUnknown, HandingOver: a.handingOver.Load(),
		Released: a.released.Load(), KeptUntilStopped: a.keptUntilStopped.Load()}
}

// HandleKeepalivedState processes a state change of keepalived.
func (a *Address) HandleKeepalivedState(state string) error {
	switch strings.ToUpper(state) {
	case "MASTER", "BACKUP":
		a.unfitSince.Store(0)
		a.setActive(strings.EqualFold(state, "MASTER"))
	case "FAULT", "STOP", "DELETED":
		a.unfitSince.CompareAndSwap(0, time.Now().UnixNano())
		a.setActive(false)
	default:
		return fmt.Errorf("unknown state %q; expected MASTER, BACKUP, FAULT or STOP", state)
	}
	return nil
}

// unfitPatience is longer than keepalived needs to notice the end of a start or handover.
const unfitPatience = 10 * time.Second

// Warnings says if keepalived cannot take the address.
func (a *Address) Warnings() []problem.Problem {
	since, s := a.unfitSince.Load(), a.State()
	if since == 0 || time.Since(time.Unix(0, since)) < unfitPatience || s.Active || s.Released {
		return nil
	}
	return []problem.Problem{problem.Keepalived.Say(`keepalived has stopped or reports FAULT, so this host cannot take the virtual address; check it and the link, then restart "jetway guard"`)}
}

// Check checks whether this host has the address. keepalived may have moved it
// while Jetway did not run.
func (a *Address) Check() {
	if a.cfg.VirtualAddress.IsValid() {
		a.setActive(a.isHere())
	}
}

func (a *Address) setActive(active bool) {
	next, code, what := activeNo, "address_left", "this host does not have the virtual address"
	if active {
		next, code, what = activeYes, "address_here", "this host has the virtual address"
	}
	if a.active.Swap(next) != next {
		a.log.Info().Str("code", code).Msg(what)
		a.mesh.SendStatusNow()
	}
}

// isHere reports whether a network interface of this host has the address.
func (a *Address) isHere() bool {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, here := range addrs {
		if n, ok := here.(*net.IPNet); ok && n.IP.Equal(a.cfg.VirtualAddress.Addr().AsSlice()) {
			return true
		}
	}
	return false
}

// GiveUp makes keepalived move the address away before Jetway stops, and waits
// up to one second for that.
func (a *Address) GiveUp() {
	a.released.Store(true)
	if _, err := os.Stat(a.trackFile); err != nil {
		return // no "jetway guard" uses it
	}
	if err := WriteTrackFile(a.trackFile, TrackNotReady); err != nil {
		a.log.Warn().Err(err).Msg("cannot write the keepalived track file; stopping while this host may still have the virtual address")
		return
	}
	if a.active.Load() == activeYes {
		a.awaitGone(giveUpTimeout)
	}
}

// giveUpTimeout limits how long a stop waits for the address to move.
const giveUpTimeout = time.Second

// awaitGone waits until this host does not have the address any more. It returns
// false after most.
func (a *Address) awaitGone(most time.Duration) bool {
	for deadline := time.Now().Add(most); a.cfg.VirtualAddress.IsValid() && a.isHere(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// HandOverBeforeStop moves the clients and the address to a peer before Jetway
// stops, which takes up to total. If no peer is ready, this host keeps the
// address until the last response is sent.
func (a *Address) HandOverBeforeStop(total time.Duration) {
	if a.active.Load() != activeYes {
		a.GiveUp()
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), total+addressMoveTimeout+peerActiveTimeout)
	defer cancel()
	for !a.handingOver.CompareAndSwap(false, true) { // an operator has started a handover
		if !pause(ctx, 20*time.Millisecond) {
			return
		}
	}
	defer a.handingOver.Store(false)
	if a.active.Load() != activeYes {
		return
	}
	if !a.anyPeerReady() {
		a.awaitPeers(ctx, reconnectTimeout)
	}
	if a.anyPeerReady() {
		if err := a.checkPeers(); err != nil {
			a.log.Warn().Err(err).Msg("no peer is an exact replacement; handing over because Jetway stops")
		}
		drain := min(a.cfg.HandoverDrain, total/2)
		if _, err := a.moveClients(ctx, clientMove{drain: drain, requestWait: total - drain, force: true, stopsAfter: true}); err == nil {
			return
		}
	}
	a.keptUntilStopped.Store(true)
	a.log.Warn().Msg("no peer took over; keeping the virtual address until the last response is sent")
}
