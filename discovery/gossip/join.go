package gossip

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/serf/serf"

	"jetway/discovery/announce"
	"jetway/internal/loop"
)

const (
	joinTimeout      = 5 * time.Second  // for one address
	rejoinEvery      = 30 * time.Second // heals long partitions
	reachTimeout     = 3 * time.Second  // for a TCP connection to each of them
	frozenDelay      = 2 * time.Second  // see awaitClose
	reachConcurrency = 32               // connections at a time
	seedAddressesMax = 16               // addresses used of one host name
)

// keepJoining connects to the configured join addresses until another node is in the
// gossip pool. Then it repeats this every 30 seconds until ctx ends, so that a
// pool that was split comes together again. It logs only changes, because it never
// ends.
func (p *serfRunner) keepJoining(ctx context.Context, s *serf.Serf) {
	retry := loop.Backoff{First: 250 * time.Millisecond, Max: 30 * time.Second}
	joined := true
	for first := true; ; first = false {
		err := p.joinOnce(ctx, s)
		if ctx.Err() != nil || s.State() != serf.SerfAlive {
			return
		}
		joinedBefore := joined
		joined = anyOtherAlive(nodesOf(s), p.name)
		wait := loop.Jitter(rejoinEvery)
		if joined {
			if first || !joinedBefore {
				p.log.Info().Str("node", p.name).Msg("joined the gossip pool")
			}
			p.lastError.Store(nil)
			retry.Reset()
		} else {
			if joinedBefore && err != nil {
				p.log.Warn().Err(err).Msg("cannot join the gossip pool through any join address; retrying")
			}
			if err != nil {
				p.recordError(err)
			}
			wait = retry.Next()
		}
		select {
		case <-time.After(wait):
		case <-p.joinRequested:
			retry.Reset()
		case <-ctx.Done():
			return
		}
	}
}

// setSeeds replaces the join addresses and tries the new ones at once. The node
// does not leave the gossip pool for this.
func (p *serfRunner) setSeeds(join []string) {
	if !slices.Equal(*p.seeds.Swap(&join), join) {
		loop.Signal(p.joinRequested)
	}
}

// joinOnce tries all join addresses that are not in the gossip pool already,
// the nodes that multicast finds, and some nodes that were lost. It returns the
// error of a join address; errors of lost nodes are ignored.
func (p *serfRunner) joinOnce(ctx context.Context, s *serf.Serf) error {
	seeds, failed := p.resolveSeeds(ctx)
	for _, a := range p.nodes.randomLostNodes(lostNodesTried) {
		seeds[a] = ""
	}
	alive := map[netip.AddrPort]bool{}
	for _, n := range nodesOf(s) {
		if n.Status == serf.StatusAlive { // ourselves too
			alive[gossipAddress(n)] = true
			delete(seeds, gossipAddress(n))
		}
	}
	addrs := slices.Collect(maps.Keys(seeds)) // in random order, to spread the load
	if p.multicast != nil {
		found, err := p.multicast.find(ctx)
		if err != nil {
			failed = err
		}
		joins := len(addrs) + multicastJoinsMax
		for _, a := range found { // after the others, because strangers can make these slow
			if _, known := seeds[a]; !known && !alive[a] && len(addrs) < joins {
				seeds[a] = a.String()
				addrs = append(addrs, a)
			}
		}
	}
	for i, err := range p.checkReachable(ctx, addrs) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			_, err = s.Join([]string{addrs[i].String()}, true)
		}
		if text := seeds[addrs[i]]; err != nil && text != "" {
			failed = fmt.Errorf("cannot join gossip at %q: %w", text, unwrapSingleError(err))
		}
	}
	return failed
}

// unwrapSingleError returns the error of a single address without the heading
// and the line breaks that Serf puts around a list of errors.
func unwrapSingleError(err error) error {
	var list interface{ WrappedErrors() []error }
	if errors.As(err, &list) && len(list.WrappedErrors()) == 1 {
		return list.WrappedErrors()[0]
	}
	return err
}

// resolveSeeds resolves the host names of the configured join addresses. It returns
// each address with its text in the configuration.
func (p *serfRunner) resolveSeeds(ctx context.Context) (seeds map[netip.AddrPort]string, failed error) {
	seeds = map[netip.AddrPort]string{}
	for _, text := range *p.seeds.Load() {
		host, port, _ := net.SplitHostPort(text) // checked
		number, _ := announce.ParseNumber(port, 1, 65535)
		var addrs []netip.Addr
		if a, err := netip.ParseAddr(host); err == nil {
			addrs = append(addrs, a.Unmap())
		} else if addrs, err = p.settings.resolver.Addresses(ctx, host); err != nil {
			failed = fmt.Errorf("cannot join gossip at %q: %w", text, err)
		}
		for _, a := range addrs[:min(len(addrs), seedAddressesMax)] {
			seeds[netip.AddrPortFrom(a, uint16(number))] = text
		}
	}
	return seeds, failed
}

// checkReachable connects to all addresses at the same time, and yields the index and the error of each as soon as it is
// known. Serf joins one address after the other and waits long for each, so dead addresses would delay the good ones.
func (p *serfRunner) checkReachable(ctx context.Context, addrs []netip.AddrPort) iter.Seq2[int, error] {
	if len(addrs) < 2 || p.settings.transport != nil {
		return slices.All(make([]error, len(addrs))) // the join itself returns the error
	}
	return func(yield func(int, error) bool) {
		ctx, cancel := context.WithTimeout(ctx, reachTimeout)
		var checks sync.WaitGroup
		defer checks.Wait()
		defer cancel()
		errs, known := make([]error, len(addrs)), make(chan int, len(addrs))
		checks.Go(func() {
			defer close(known)
			loop.InParallel(len(addrs), reachConcurrency, func(i int) {
				var d net.Dialer
				conn, err := d.DialContext(ctx, "tcp", addrs[i].String())
				if err == nil {
					awaitClose(ctx, conn.(*net.TCPConn))
				}
				errs[i] = err
				known <- i
			})
		})
		for i := range known {
			if !yield(i, errs[i]) {
				return
			}
		}
	}
}

// anyOtherAlive reports whether any other node is alive.
func anyOtherAlive(nodes []serf.Member, self string) bool {
	return slices.ContainsFunc(nodes, func(n serf.Member) bool { return n.Name != self && n.Status == serf.StatusAlive })
}

// awaitClose ends a connection, and waits a moment for the other process to do so too. The kernel also accepts connections
// for a frozen one, which must come after the others.
func awaitClose(ctx context.Context, conn *net.TCPConn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.CloseWrite() // the join reports any error
	conn.SetReadDeadline(time.Now().Add(frozenDelay))
	conn.Read(make([]byte, 1))
}
