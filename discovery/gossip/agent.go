package gossip

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/loop"
)

// AgentConfig configures an Agent: the settings that cannot change while it
// runs, and the first announcement.
type AgentConfig struct {
	Gossip       Config        `key:"gossip"`
	Node         string        `key:"node,optional" is:"name"`         // name of the node, unique in the gossip pool
	Installation string        `key:"installation,optional" is:"name"` // only load balancers of this installation use the member; empty: all
	Announcement Announcement  `key:",inline"`
	DrainWait    time.Duration `key:"drain_wait" default:"5s"` // time between announcing the member as draining and leaving
}

// Announcement is what an Agent tells the load balancers about its member. It
// can change while the agent runs.
type Announcement struct {
	Member  balancer.Member `key:",inline"` // an empty Host means the gossip address, an empty ID the node name; Draining keeps new requests away
	Check   LocalCheck      `key:"check"`
	Signing Signing         `key:"signature"`
}

// Signing says how the member proves that it may serve a domain that requires
// signatures: with the private key of the domain, or with a signature made
// elsewhere.
type Signing struct {
	KeyFile       string        `key:"key_file" is:"file" check:"any"` // private key of the domain
	Lifetime      time.Duration `key:"valid" default:"24h" min:"1m"`   // lifetime of each signature; the agent renews it after two thirds
	Signature     string        `key:"text"`                           // made by `jetway sign`
	SignatureFile string        `key:"file" is:"file" check:"any"`     // file with this signature; read again with every new announcement
}

const (
	signatureLifetimeDefault = 24 * time.Hour
	renewCheckInterval       = time.Minute         // longest time between two checks whether a signature must be renewed
	signatureTagSize         = 1 + 10 + 9 + 3 + 86 // bytes, for the longest lifetime
)

// Agent announces one member to a gossip pool. It runs beside the application.
type Agent struct {
	serf         *serfRunner
	log          zerolog.Logger
	installation string
	drainWait    time.Duration
	wake         chan struct{} // capacity 1: the announcement may have changed

	mu         sync.Mutex // guards what follows
	current    Announcement
	domainKey  *announce.DomainKey // nil: the agent does not sign
	healthy    bool                // result of the local check; true without a check
	announced  bool                // the member was announced at least once
	draining   bool                // Drain was called
	waitLogged bool                // it was logged that the agent waits for the application

	lastCheckGood bool
	sameResults   int // consecutive checks with the result of the last one
	signature     signature
}

// signature is the newest signature and the text that it covers.
type signature struct {
	text            string
	covers          string
	madeAt, renewAt time.Time
}

// NewAgent returns an Agent. It validates the configuration as strictly as load
// balancers validate announcements.
func NewAgent(cfg AgentConfig, log zerolog.Logger) (*Agent, error) {
	s, err := validateGossipConfig(cfg.Gossip, cfg.Node, log)
	if err != nil {
		return nil, err
	}
	a := &Agent{log: log, installation: cfg.Installation, drainWait: cfg.DrainWait, wake: make(chan struct{}, 1)}
	a.serf = newSerfRunner(s, cfg.Node, log)
	return a, a.Announce(cfg.Announcement)
}

// Announce replaces the announcement. If it returns an error, nothing changes.
func (a *Agent) Announce(next Announcement) error {
	key, err := a.completeAndValidate(&next)
	if err != nil {
		return fmt.Errorf("cannot announce member: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if next.Check.Type == "" {
		a.healthy = true
	}
	if next.Check != a.current.Check {
		a.sameResults = 0
	}
	a.current, a.domainKey = next, key
	loop.Signal(a.wake)
	return nil
}

// Drain announces the member as draining, or ends that.
func (a *Agent) Drain(on bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.draining = on
	loop.Signal(a.wake)
}

// completeAndValidate validates an announcement as load balancers do and reads its keys.
// It also leaves room for the tags that draining and signing add.
func (a *Agent) completeAndValidate(next *Announcement) (key *announce.DomainKey, err error) {
	next.Signing.Lifetime = cmp.Or(max(next.Signing.Lifetime, 0), signatureLifetimeDefault)
	if err := next.Check.completeAndValidate(&next.Member); err != nil {
		return nil, err
	}
	s := &a.serf.settings
	addr := s.bind.Addr()
	if s.advertise.IsValid() {
		addr = s.advertise.Addr()
	}
	if addr.IsUnspecified() { // unknown until gossip is up; any address stands for it here
		addr = netip.AddrFrom4([4]byte{192, 0, 2, 1})
	}
	member := next.Member
	member.Draining = true
	tags := announce.TagsOf(member, a.serf.name, a.installation)
	switch sign := &next.Signing; {
	case sign.KeyFile != "":
		read, exposed, err := announce.ReadDomainKey(sign.KeyFile)
		if err != nil {
			return nil, err
		}
		key = &read
		if exposed {
			a.log.Warn().Str("key_file", sign.KeyFile).Msg("other users can read the domain key; change its mode to 600")
		}
		if sign.Lifetime < announce.SignatureLifetimeMin {
			return nil, fmt.Errorf("signature lifetime %s is too short; expected at least %s", sign.Lifetime, announce.SignatureLifetimeMin)
		}
		tags[announce.TagSignature] = strings.Repeat("x", signatureTagSize)
	case sign.SignatureFile != "":
		text, _, err := announce.ReadFile(sign.SignatureFile, keyFileSizeMax)
		if err != nil {
			return nil, fmt.Errorf("cannot read the signature file of the member: %w", err)
		}
		sign.Signature = strings.TrimSpace(string(text))
	}
	if text := next.Signing.Signature; text != "" {
		valid, _, ok := announce.ParseSignature(text)
		if !ok {
			return nil, fmt.Errorf("cannot use signature %q: expected the output of `jetway sign`", announce.Clip(text))
		}
		if ends := time.Unix(valid.Expiry, 0); time.Until(ends) <= 0 {
			return nil, fmt.Errorf("cannot use signature: it expired at %s; expected a new one from `jetway sign`", ends.UTC().Format(time.RFC3339))
		}
		tags[announce.TagSignature] = text
	}
	// Only the load balancers know the allowed networks.
	p := announce.Policy{AllowLoopback: s.loopbackOnly, Installation: a.installation}
	if _, err := announce.ParseMemberTags(announce.Node{Name: a.serf.name, Addr: addr, Tags: tags}, p); err != nil {
		return nil, err
	}
	if n := announce.EncodedSize(tags); n > announce.TagsSizeMax {
		return nil, fmt.Errorf("its tags need %d bytes, but gossip allows %d: expected fewer or shorter ports, names and mappings", n, announce.TagsSizeMax)
	}
	return key, nil
}

// Run announces the member until ctx ends. Then it announces the member as
// draining, waits for DrainWait and leaves the gossip pool. It returns an error
// only if gossip could not start.
func (a *Agent) Run(ctx context.Context) error {
	background, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for _, job := range []func(context.Context) error{a.announceChanges, a.checkApplication} {
		wg.Go(func() { loop.RunThroughPanics(background, a.log, "member agent", job) })
	}
	tags := map[string]string{} // until the application works
	if a.installation != "" {
		tags[announce.TagInstallation] = a.installation
	}
	return a.serf.run(ctx, tags, func() { wg.Wait(); a.announceDrainAndWait() })
}

// Addr waits until gossip is up and returns the address at which other nodes
// can join.
func (a *Agent) Addr(ctx context.Context) (netip.AddrPort, error) { return a.serf.address(ctx) }

// announceChanges sends every change of the announcement to the gossip pool
// until ctx ends.
func (a *Agent) announceChanges(ctx context.Context) error {
	if _, err := a.serf.address(ctx); err != nil {
		return err
	}
	var announced map[string]string
	for {
		tags, what := a.currentTags(time.Now())
		if tags != nil && !maps.Equal(tags, announced) {
			a.serf.setTags(tags)
			a.log.Info().Str("node", a.serf.name).Msg(what)
			announced = tags
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
		case <-time.After(a.nextSignatureCheck()):
		}
	}
}

// nextSignatureCheck returns when to check the signature again. A signature is
// renewed when a third of its lifetime is left; the agent checks several times
// during this third.
func (a *Agent) nextSignatureCheck() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.domainKey == nil {
		return renewCheckInterval
	}
	return min(renewCheckInterval, a.current.Signing.Lifetime/12)
}

// currentTags returns the current tags and a log message that says what
// changed. It returns nil if the member must not be announced yet.
func (a *Agent) currentTags(now time.Time) (tags map[string]string, what string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.healthy && !a.announced {
		return nil, "" // do not announce an application that does not work yet
	}
	first := !a.announced
	a.announced = true
	member := a.current.Member
	member.Draining = member.Draining || a.draining || !a.healthy
	tags = announce.TagsOf(member, a.serf.name, a.installation)
	switch {
	case first:
		what = "member announced"
	case tags[announce.TagState] == announce.StateDraining:
		what = "member announced as draining"
	default:
		what = "announcement of the member changed"
	}
	switch {
	case a.current.Signing.Signature != "":
		tags[announce.TagSignature] = a.current.Signing.Signature
	case a.domainKey != nil:
		if err := a.renewSignatureLocked(now); err != nil {
			a.log.Error().Err(err).Msg("cannot sign the member; keeping the last signature")
		}
		tags[announce.TagSignature] = a.signature.text
	}
	return tags, what
}

// renewSignatureLocked renews the signature if it is old or if the data that it
// covers has changed.
func (a *Agent) renewSignatureLocked(now time.Time) error {
	m := a.current.Member
	if s := a.serf.current.Load(); m.Host == "" && s != nil {
		m.Host = s.address.Addr().String()
	}
	of := string(announce.SignedText(a.installation, a.serf.name, &m, announce.Validity{})) + string(a.domainKey.Private.Seed())
	now = now.Round(0) // it ends by the time of day, and the monotonic clock stands still while the machine is suspended
	if of == a.signature.covers && !now.Before(a.signature.madeAt) && now.Before(a.signature.renewAt) {
		return nil
	}
	text, err := announce.Sign(*a.domainKey, a.installation, a.serf.name, m, now, a.current.Signing.Lifetime)
	if err != nil {
		return err
	}
	a.signature = signature{text: text, covers: of, madeAt: now, renewAt: now.Add(a.current.Signing.Lifetime * 2 / 3)}
	return nil
}

// announceDrainAndWait announces the member as draining and waits for
// DrainWait.
func (a *Agent) announceDrainAndWait() {
	a.mu.Lock()
	announced := a.announced
	a.draining = true
	a.mu.Unlock()
	if !announced {
		return
	}
	if tags, _ := a.currentTags(time.Now()); tags != nil {
		a.serf.setTags(tags)
	}
	time.Sleep(a.drainWait) // no shorter wait: ctx has ended already, and a second signal ends the process
}

// checkApplication runs the local check, if there is one, until ctx ends.
func (a *Agent) checkApplication(ctx context.Context) error {
	for {
		a.mu.Lock()
		check := a.current.Check
		a.mu.Unlock()
		wait := localCheckConfigPoll
		if check.Type != "" {
			wait = check.Interval
			if err := check.runOnce(ctx); ctx.Err() == nil {
				a.recordCheck(check, err)
			}
		}
		if !loop.Pause(ctx, wait) {
			return nil
		}
	}
}

// recordCheck records the result of a check. A healthy application becomes
// unhealthy after Fall failures in a row, an unhealthy one becomes healthy
// after Rise successes in a row. The first success of all counts at once.
func (a *Agent) recordCheck(check LocalCheck, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current.Check != check {
		return
	}
	if (err == nil) != a.lastCheckGood {
		a.lastCheckGood, a.sameResults = err == nil, 0
	}
	a.sameResults++
	switch {
	case err == nil && !a.healthy && (a.sameResults >= check.Rise || !a.announced):
		a.healthy = true
		a.log.Info().Str("check", check.String()).Msg("application is healthy")
	case err != nil && a.healthy && a.sameResults >= check.Fall:
		a.healthy = false
		a.log.Warn().Str("check", check.String()).Err(err).Msg("application is unhealthy; announcing it as draining")
	case err != nil && !a.healthy && !a.announced && !a.waitLogged:
		a.waitLogged = true
		a.log.Info().Str("check", check.String()).Err(err).Msg("application is not healthy yet; waiting before announcing it")
	}
	loop.Signal(a.wake)
}
