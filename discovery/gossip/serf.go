package gossip

import (
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"jetway/discovery/announce"
)

// The versions of the protocols that this node speaks. That of memberlist follows from the other.
const serfVersion, memberlistVersion = 4, 2

// start creates Serf and the goroutine that receives its events.
func (p *serfRunner) start(tags map[string]string) (*serf.Serf, error) {
	conf, err := p.serfConfig(tags)
	if err != nil {
		return nil, err
	}
	// Serf sends events while it holds its locks, so receive them at once. Apart
	// from one query, the content does not matter: each one means that something changed.
	events := make(chan serf.Event, eventsBuffer)
	conf.EventCh = events
	transport, err := p.openTransport(conf.MemberlistConfig)
	if err != nil {
		return nil, err
	}
	hook := &mergeHook{Transport: transport, config: conf.MemberlistConfig, order: keyOrder{since: &p.keyChangesSince, hasBacklog: p.hasBacklog}}
	conf.MemberlistConfig.Transport = hook
	s, err := serf.Create(conf)
	if err != nil {
		transport.Shutdown() // the error of serf.Create is the one to report
		return nil, fmt.Errorf("cannot start gossip on %s: %w", p.settings.bind, err)
	}
	hook.created.Store(true)
	go func() {
		for many := false; ; {
			select {
			case e := <-events:
				if q, is := e.(*serf.Query); is && q.Name == unsavedQuery {
					go p.respondUnsaved(q)
				}
				p.notePruned(e)
				p.requestRefresh()
				if n := len(events); n >= eventsOverload != many {
					if many = !many; many {
						p.overloads.Add(1)
						p.recordProblem("gossip events arrive faster than Jetway handles them")
					}
				}
			case <-s.ShutdownCh():
				return
			}
		}
	}()
	return s, nil
}

// openTransport opens the network for gossip, with a filterTransport in front of
// it.
func (p *serfRunner) openTransport(ml *memberlist.Config) (memberlist.Transport, error) {
	if p.settings.transport != nil {
		return p.settings.transport, nil
	}
	tries := 1
	if ml.BindPort == 0 {
		tries = 10 // a port that is free for TCP can be in use for UDP
	}
	var nt *memberlist.NetTransport
	var err error
	for range tries {
		nt, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{ml.BindAddr}, BindPort: ml.BindPort, Logger: ml.Logger})
		if err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot start gossip on %s: %w", p.settings.bind, err)
	}
	if ml.BindPort == 0 {
		ml.BindPort = nt.GetAutoBindPort()
		ml.AdvertisePort = ml.BindPort
	}
	return savingTransport{newFilterTransport(nt, p.filter, ml.IPAllowed), p}, nil
}

func (p *serfRunner) serfConfig(tags map[string]string) (*serf.Config, error) {
	logger := log.New(&serfLog{log: p.log, onWarning: p.countWarning, beforeKeyList: func() { p.saveKeys() },
		beforeKeyChange: func() { p.keysChangedAt.Store(new(time.Now())) }}, "", 0)
	conf := serf.DefaultConfig()
	conf.NodeName = p.name
	conf.ProtocolVersion = serfVersion
	conf.Tags = tags
	conf.Logger, conf.LogOutput = logger, nil
	conf.DisableCoordinates = true // Jetway does not use them
	// Otherwise Serf shuts itself down if most nodes know another address for its
	// name. Any node with the gossip key could cause that.
	conf.EnableNameConflictResolution = false
	conf.ReconnectTimeout = forgetNodeAfter
	conf.TombstoneTimeout = forgetNodeAfter
	conf.BroadcastTimeout = 2 * time.Second // twice in a leave, which is bounded
	ml := memberlist.DefaultLANConfig()
	if p.settings.loopbackOnly {
		ml.GossipInterval = 100 * time.Millisecond
		ml.ProbeInterval = 500 * time.Millisecond
		ml.ProbeTimeout = 300 * time.Millisecond
		ml.SuspicionMaxTimeoutMult = 3
	}
	if p.settings.pushPullInterval > 0 {
		ml.PushPullInterval = p.settings.pushPullInterval
	}
	for _, d := range []*time.Duration{&ml.GossipInterval, &ml.ProbeInterval, &ml.ProbeTimeout, &ml.PushPullInterval} {
		*d *= max(p.settings.intervalFactor, 1)
	}
	ml.TCPTimeout = joinTimeout
	ml.DeadNodeReclaimTime = time.Millisecond // a restarted member may gossip on another port
	ml.Logger, ml.LogOutput = logger, nil
	ml.Alive = invalidNodeFilter{}
	if p.keys != nil {
		ml.Keyring = p.keys.ring
	}
	ml.BindAddr, ml.BindPort = p.settings.bind.Addr().String(), int(p.settings.bind.Port())
	if a := p.settings.advertise; a.IsValid() {
		ml.AdvertiseAddr, ml.AdvertisePort = a.Addr().String(), int(a.Port())
		if a.Port() == 0 {
			ml.AdvertisePort = ml.BindPort
		}
	}
	var err error
	if ml.CIDRsAllowed, err = p.settings.allowedNetworks(); err != nil {
		return nil, err
	}
	conf.MemberlistConfig = ml
	return conf, nil
}

// prunedMax is how many pruned nodes wait for the next list. Further ones count as failed.
const prunedMax = 256

// notePruned keeps the nodes of "serf force-leave -prune". Serf forgets them before anybody can see that they have left.
func (p *serfRunner) notePruned(e serf.Event) {
	reap, _ := e.(serf.MemberEvent)
	for _, n := range reap.Members {
		if reap.Type == serf.EventMemberReap && n.Status == serf.StatusLeft {
			select {
			case p.pruned <- n:
			default:
			}
		}
	}
}

// withPruned adds them once, unless they are back. Only one goroutine may call it.
func (p *serfRunner) withPruned(nodes []serf.Member) []serf.Member {
	for range len(p.pruned) {
		if gone := <-p.pruned; !slices.ContainsFunc(nodes, func(n serf.Member) bool { return n.Name == gone.Name }) {
			nodes = append(nodes, gone)
		}
	}
	return nodes
}

// nodesOf lists the nodes that Serf knows. A node that is leaving counts as
// alive until it has left. Serf also lists a node as leaving if it came back and
// another node then repeats the old leave message, and never corrects that.
func nodesOf(s *serf.Serf) []serf.Member {
	nodes := s.Members()
	for i := range nodes {
		if nodes[i].Status == serf.StatusLeaving {
			nodes[i].Status = serf.StatusAlive
		}
	}
	return nodes
}

// invalidNodeFilter refuses single nodes with values that no real Serf node sends. The
// merge delegate of Serf could only refuse a whole join, so that one malicious
// node could keep this one out of the gossip pool.
type invalidNodeFilter struct{}

// NotifyAlive is called by memberlist for each announcement of a node.
func (invalidNodeFilter) NotifyAlive(n *memberlist.Node) error {
	switch {
	case n.Name == "" || len(n.Name) > announce.NameSizeMax:
		return fmt.Errorf("its name has %d bytes, expected 1..%d", len(n.Name), announce.NameSizeMax)
	case len(n.Addr) != 4 && len(n.Addr) != 16:
		return fmt.Errorf("its address has %d bytes, expected 4 or 16", len(n.Addr))
	case len(n.Meta) > announce.TagsSizeMax:
		return fmt.Errorf("its tags have %d bytes, expected at most %d", len(n.Meta), announce.TagsSizeMax)
	case n.PMin > memberlistVersion || n.PMax < memberlistVersion || n.PCur < memberlist.ProtocolVersionMin || n.PCur > memberlist.ProtocolVersionMax,
		n.DMin > serfVersion || n.DMax < serfVersion || n.DCur < serf.ProtocolVersionMin || n.DCur > serf.ProtocolVersionMax:
		return errors.New("it does not speak the protocol of Serf") // with it, memberlist would refuse all joins
	}
	return nil
}

// savingTransport saves changed keys before it sends a packet, which can be the response that confirms the change.
type savingTransport struct {
	*filterTransport
	runner *serfRunner
}

// WriteTo implements memberlist.Transport.
func (t savingTransport) WriteTo(b []byte, address string) (time.Time, error) {
	if at := t.runner.keysChangedAt.Load(); at != nil && time.Since(*at) < saveKeysInterval {
		t.runner.saveKeys()
	}
	return t.filterTransport.WriteTo(b, address)
}
