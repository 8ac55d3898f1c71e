package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/command"
)

const (
	// connectionPauseMax limits how long new connections are delayed at a time.
	// Clients repeat their first packet after one second (RFC 6298, 2.1). So this
	// delay and the move of the address cost a client one repetition.
	connectionPauseMax = 700 * time.Millisecond
	// Connections with HTTP/3 begin to close so much earlier. With both times, a client that has no TCP gets its response to a
	// first packet that it repeats after 3 seconds.
	http3HeadStart     = 1500 * time.Millisecond
	connectionPauseGap = 1500 * time.Millisecond
	idleBeforeMove     = 40 * time.Millisecond  // without connections for this time: those being opened have arrived
	syncTimeout        = 200 * time.Millisecond // for peers to receive the last changes
	addressMoveTimeout = 3 * time.Second        // for keepalived to move the address
	peerActiveTimeout  = 2 * time.Second        // for the peer to report that it has the address
	retakeAddressDelay = 3 * time.Second        // until this host can hold the address again
	handoverLagMax     = 0.5                    // seconds
	nftablesTable      = "jetway_handover"
	// reconnectTimeout is how long a handover waits for a peer that has just
	// connected or been lost. A peer is warm 3 seconds after it has connected.
	reconnectTimeout = 5 * time.Second
	// warmTimeout is how long a handover waits for a peer that serves requests, but does
	// not have all changes in time. This can be a busy machine.
	warmTimeout = 30 * time.Second
)

// HandoverRequest says how to hand over the virtual address.
type HandoverRequest struct {
	Force              bool    `json:"force"` // also if requests are still running at the end
	DrainSeconds       float64 `json:"drain_seconds"`
	RequestWaitSeconds float64 `json:"wait_seconds"` // for running requests
}

// HandoverResult is the result of a handover.
type HandoverResult struct {
	SchemaVersion   int      `json:"schema_version"`
	Peer            string   `json:"peer"` // the peer that is active now; empty: none has reported this yet
	Took            float64  `json:"took_seconds"`
	ConnectionPause float64  `json:"pause_seconds"` // time in which new connections had to wait
	ConnectionsCut  int      `json:"cut"`           // requests and tunnels that were cut off
	Remarks         []string `json:"remarks"`
}

// ErrHandoverRefused means that a handover is not possible now.
var ErrHandoverRefused = errors.New("refused")

// Handover moves the address and the clients to a warm peer. It waits up to
// requestWait for requests in flight, unless o has another time. If it returns an
// error, this load balancer keeps both. operator is added to its log messages.
func (a *Address) Handover(ctx context.Context, o HandoverRequest, requestWait time.Duration, operator zerolog.LogObjectMarshaler) (r HandoverResult, err error) {
	if !a.handingOver.CompareAndSwap(false, true) {
		return r, fmt.Errorf("%w: a handover is already in progress", ErrHandoverRefused)
	}
	defer a.handingOver.Store(false)
	if err := a.checkActive(); err != nil {
		return r, err
	}
	a.awaitPeers(ctx, warmTimeout)
	if err := a.checkPeers(); err != nil {
		return r, err
	}
	m := clientMove{drain: a.cfg.HandoverDrain, requestWait: requestWait, force: o.Force, operator: operator}
	if o.DrainSeconds > 0 {
		m.drain = time.Duration(o.DrainSeconds * float64(time.Second))
	}
	if o.RequestWaitSeconds > 0 {
		m.requestWait = time.Duration(o.RequestWaitSeconds * float64(time.Second))
	}
	return a.moveClients(ctx, m)
}

// awaitHolder waits until a peer has the address, or this host can take it back.
func (a *Address) awaitHolder(r *HandoverResult) error {
	for began := time.Now(); r.Peer == "" && a.cfg.VirtualAddress.IsValid(); r.Peer = a.activePeer() {
		if time.Since(began) >= retakeAddressDelay {
			return fmt.Errorf("no peer reports that it has %s, so this host can take it back; check that keepalived runs at the peers", a.cfg.VirtualAddress)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// clientMove says how the clients and the address move to a peer.
type clientMove struct {
	drain       time.Duration // how long clients are told to reconnect, before new connections are delayed
	requestWait time.Duration // then, for requests in flight
	force       bool          // cut off the connections that are left after requestWait
	stopsAfter  bool          // Jetway stops afterwards: delay new connections until all requests have ended
	operator    zerolog.LogObjectMarshaler
}

// moveClients is a handover that has been checked.
func (a *Address) moveClients(ctx context.Context, m clientMove) (r HandoverResult, err error) {
	start := time.Now()
	a.log.Info().EmbedObject(m.operator).Dur("drain", m.drain).Msg("moving clients and the virtual address to a peer")
	a.mesh.SendStatusNow()
	a.traffic.DisableKeepAlives(true)
	defer a.traffic.DisableKeepAlives(false)
	if !pause(ctx, m.drain) {
		return r, ctx.Err()
	}
	if err = a.drainForPeer(ctx, m, &r); err == nil {
		// Without the address, clients would wait for the end of these connections in vain.
		a.traffic.CloseClientConnections(a.cfg.VirtualAddress.Addr())
		err = a.move(&r)
	}
	if a.ResumeNewConnections(); err == nil && !m.stopsAfter {
		err = a.awaitHolder(&r)
	}
	if err != nil {
		a.log.Error().Err(err).Msg("handover failed; this host keeps the virtual address")
		return r, err
	}
	r.Took = time.Since(start).Seconds()
	a.log.Info().Str("code", "address_handed_over").EmbedObject(m.operator).Str("peer", r.Peer).Dur("took", time.Since(start)).Int("cut", r.ConnectionsCut).Msg("virtual address handed over")
	return r, nil
}

// awaitPeers waits until a peer can take over, if one is reconnecting or catching
// up. A connection can be replaced at any time, for example if both peers have
// dialled, and a busy peer is cold for a few seconds if changes reach it late.
func (a *Address) awaitPeers(ctx context.Context, limit time.Duration) {
	start := time.Now()
	soonWarm := func(v PeerView) bool { return v.isCatchingUp(start) }
	for time.Since(start) < limit && a.checkPeers() != nil && slices.ContainsFunc(a.mesh.Peers(), soonWarm) {
		if !pause(ctx, 20*time.Millisecond) {
			return
		}
	}
}

// isCatchingUp reports whether a wait that began at start should go on. After a short partition, a peer is warm, but behind.
func (v *PeerView) isCatchingUp(start time.Time) bool {
	if v.Connected && v.Ready && !v.Draining {
		return !v.Warm || v.SendLag >= handoverLagMax
	}
	return start.Sub(v.Since) < reconnectTimeout && time.Since(start) < reconnectTimeout
}

// anyPeerReady reports whether a peer serves requests.
func (a *Address) anyPeerReady() bool {
	return slices.ContainsFunc(a.mesh.Peers(), func(v PeerView) bool { return v.Connected && v.Ready && !v.Draining })
}

// checkActive returns an error if another host has the virtual address. If no
// host is known to have it, a tool that Jetway does not know may move the
// clients according to "jetway health". Then a handover makes sense.
func (a *Address) checkActive() error {
	a.Check()
	if a.active.Load() == activeYes {
		return nil
	}
	if name := a.activePeer(); name != "" {
		return fmt.Errorf("%w: this host does not have the virtual address; %s has it", ErrHandoverRefused, name)
	}
	if a.active.Load() == activeNo {
		return fmt.Errorf("%w: this host does not have the virtual address, and no connected load balancer has it", ErrHandoverRefused)
	}
	return nil
}

// activePeer returns the name of the peer that has the address; empty: none has
// reported it.
func (a *Address) activePeer() string {
	for _, v := range a.mesh.Peers() {
		if v.Active {
			return v.Name
		}
	}
	return ""
}

// checkPeers returns an error if no peer can take over now.
func (a *Address) checkPeers() error {
	var why []string
	for _, v := range a.mesh.Peers() {
		switch {
		case !v.Connected:
			why = append(why, v.Name+" is not connected")
		case !v.Ready || v.Draining:
			why = append(why, v.Name+" is not ready")
		case !v.Warm:
			why = append(why, v.Name+" is not warm")
		case !v.SameConfig:
			why = append(why, fmt.Sprintf("%s has a different configuration (%s); make it the same with jetway apply, or stop Jetway here, which also moves the address", v.Name, v.configDifference()))
		case v.SendLag >= handoverLagMax:
			why = append(why, fmt.Sprintf("%s is %.1f s behind", v.Name, v.SendLag))
		default:
			return nil
		}
	}
	if len(why) == 0 {
		why = []string{"there is no peer"}
	}
	return fmt.Errorf("%w: no peer can take over: %s", ErrHandoverRefused, strings.Join(why, "; "))
}

// drainForPeer is drainConnections that succeeds only if a peer can still take over at its end, unless Jetway stops anyway.
func (a *Address) drainForPeer(ctx context.Context, m clientMove, r *HandoverResult) error {
	for began := time.Now(); ; {
		if err := a.drainConnections(ctx, m, r); err != nil || m.stopsAfter || a.hasMoved() {
			return err
		}
		err := a.checkPeers()
		if err == nil || time.Since(began) > m.requestWait+warmTimeout {
			return err
		}
		a.ResumeNewConnections()
		a.traffic.DisableKeepAlives(false)
		a.traffic.DisableKeepAlives(true)
		a.awaitPeers(ctx, warmTimeout)
		if err := a.checkPeers(); err != nil {
			return err
		}
	}
}

// hasMoved reports whether keepalived has already given the address to a peer, so that the connections here cannot finish.
func (a *Address) hasMoved() bool { return a.active.Load() == activeNo && a.activePeer() != "" }

// drainConnections waits until no client connection is left. It delays new
// connections for a moment at a time. If some connections stay in use, it
// accepts the new ones and tries again, until requestWait is over.
func (a *Address) drainConnections(ctx context.Context, m clientMove, r *HandoverResult) error {
	deadline := time.Now().Add(m.requestWait)
	for !m.stopsAfter && a.oldProcessRuns() && time.Now().Before(deadline) { // it gets no new connections, so they need not wait
		if !pause(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
	for try := 0; ; try++ {
		first, cancel := context.WithTimeout(ctx, http3HeadStart)
		a.traffic.LeaveHTTP3Clients(first)
		cancel()
		a.traffic.CloseIdleClientConnections()
		began := time.Now()
		until := began.Add(connectionPauseMax)
		if m.stopsAfter && try > 0 {
			until = deadline // there is always a request in flight, so wait for all of them
		}
		if how := a.pauseNewConnections(ctx); how != "" && len(r.Remarks) == 0 {
			r.Remarks = append(r.Remarks, how)
		}
		busy, tunnels := a.waitIdle(ctx, until)
		late := time.Now().After(deadline)
		inUse := fmt.Sprintf("%d connections were still in use after %v", busy, m.requestWait)
		if a.oldProcessRuns() {
			inUse = fmt.Sprintf("the process from before the upgrade still had connections after %v", m.requestWait)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case busy == 0 || late && m.force || a.hasMoved():
			if busy > 0 {
				r.Remarks = append(r.Remarks, inUse)
			} else if tunnels > 0 {
				r.Remarks = append(r.Remarks, fmt.Sprintf("%d upgraded connections (such as WebSocket) were cut off", tunnels))
			}
			r.ConnectionPause, r.ConnectionsCut = time.Since(began).Seconds(), busy+tunnels
			return nil
		case late:
			return fmt.Errorf("%w: %s; use --force to cut them off", ErrHandoverRefused, strings.Join(append([]string{inUse}, r.Remarks...), "; "))
		}
		a.ResumeNewConnections()
		a.traffic.DisableKeepAlives(false)
		a.traffic.DisableKeepAlives(true)
		if !pause(ctx, connectionPauseGap) {
			return ctx.Err()
		}
	}
}

// oldProcessRuns reports whether a process from before an upgrade still has clients.
func (a *Address) oldProcessRuns() bool {
	select {
	case <-a.oldEnded:
		return false
	default:
		return true
	}
}

// waitIdle waits until there has been no connection except tunnels for a
// moment. It returns the numbers of connections that are left. Those of old processes count as one.
func (a *Address) waitIdle(ctx context.Context, until time.Time) (busy, tunnels int) {
	var since time.Time
	for {
		open, t := a.traffic.ConnectionCounts()
		busy, tunnels = max(0, open-t), t
		if a.oldProcessRuns() {
			busy++
		}
		now := time.Now()
		switch {
		case busy > 0:
			since = time.Time{}
		case since.IsZero():
			since = now
		case now.Sub(since) >= idleBeforeMove:
			return 0, tunnels
		}
		if now.After(until) || !pause(ctx, 2*time.Millisecond) {
			return max(1, busy), tunnels
		}
	}
}

// move makes keepalived give up the address and waits until it has moved.
func (a *Address) move(r *HandoverResult) error {
	a.mesh.AwaitPeers(syncTimeout)
	a.released.Store(true)
	if err := WriteTrackFile(a.trackFile, TrackNotReady); err != nil { // "jetway guard" would do this a moment later
		r.Remarks = append(r.Remarks, fmt.Sprintf("cannot write the track file: %v", err))
	}
	if !a.awaitGone(addressMoveTimeout) {
		a.released.Store(false)
		WriteTrackFile(a.trackFile, TrackReady) // if this fails, "jetway guard" writes the file
		return fmt.Errorf("this host still has %s after %v; check that keepalived runs with the output of \"jetway keepalived\"", a.cfg.VirtualAddress, addressMoveTimeout)
	}
	a.Check()
	for deadline := time.Now().Add(peerActiveTimeout); r.Peer == "" && time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		r.Peer = a.activePeer()
	}
	time.AfterFunc(retakeAddressDelay, func() { a.released.Store(false) })
	return nil
}

// pauseNewConnections delays new connections until ResumeNewConnections. If it
// cannot use nftables, it fills the accept queues of the listening sockets
// instead, which works less well. Then it returns a remark.
func (a *Address) pauseNewConnections(ctx context.Context) (remark string) {
	err := a.addDropRule(ctx)
	if err == nil {
		return ""
	}
	if failed := a.traffic.PauseNewConnections(a.cfg.VirtualAddress.Addr()); failed != nil {
		return fmt.Sprintf("could not delay new connections, so some may be reset: %v; %v", err, failed)
	}
	return fmt.Sprintf("could not change nftables; delayed new connections by full accept queues instead, so some may be reset: %v", err)
}

// ports returns the ports at which clients reach the address.
func (a *Address) ports() []string {
	var ports []string
	for _, l := range a.traffic.Addresses() {
		ap, err := netip.ParseAddrPort(l.String())
		if err != nil || !ap.Addr().IsUnspecified() && ap.Addr().Unmap() != a.cfg.VirtualAddress.Addr() {
			continue
		}
		if port := fmt.Sprint(ap.Port()); !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

// addDropRule adds an nftables rule that drops the first packet of new
// connections to the address.
func (a *Address) addDropRule(ctx context.Context) error {
	ports := a.ports()
	if !a.cfg.VirtualAddress.IsValid() || len(ports) == 0 {
		return errors.New("no listener has the virtual address")
	}
	family := "ip"
	if a.cfg.VirtualAddress.Addr().Is6() {
		family = "ip6"
	}
	return runNFT(ctx, fmt.Sprintf(`table inet %[1]s
delete table inet %[1]s
table inet %[1]s {
	chain input {
		type filter hook input priority -150; policy accept;
		%[2]s daddr %[3]s tcp dport { %[4]s } tcp flags & (fin|syn|rst|ack) == syn counter drop
	}
}
`, nftablesTable, family, a.cfg.VirtualAddress.Addr(), strings.Join(ports, ", ")))
}

// ResumeNewConnections ends pauseNewConnections. It also removes a rule that is
// left from a crash.
func (a *Address) ResumeNewConnections() {
	a.traffic.ResumeNewConnections()
	if !a.cfg.VirtualAddress.IsValid() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	runNFT(ctx, fmt.Sprintf("table inet %[1]s\ndelete table inet %[1]s\n", nftablesTable)) // without the permission, there is no rule
}

// runNFT runs a script of nftables.
func runNFT(ctx context.Context, script string) error {
	path, err := exec.LookPath("nft")
	if err != nil {
		path = "/usr/sbin/nft"
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c := exec.CommandContext(ctx, path, "-f", "-")
	c.Stdin, c.Env = strings.NewReader(script), []string{} // it needs nothing of Jetway's environment
	command.PassCapabilities(c)
	out, err := c.CombinedOutput()
	if err != nil {
		line, _, _ := bytes.Cut(bytes.TrimSpace(out), []byte("\n"))
		return fmt.Errorf("nft: %w %s", err, line)
	}
	return nil
}
