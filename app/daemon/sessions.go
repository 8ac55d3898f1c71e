package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/internal/files"
	"jetway/internal/replica"
	"jetway/internal/sharedkey"
	"jetway/internal/text"
	"jetway/proxy"
)

// cookieKeyFile is the file in state_dir with the cookie key that is used if
// there is no affinity.key_file.
const cookieKeyFile = "cookie.key"

// sessionStorage provides the keys that protect session cookies, and stores the
// learned sessions in a file.
type sessionStorage struct {
	log   zerolog.Logger
	store *session.Store
	node  string
	// earlierKeysOfAll has the cookie key that each load balancer used before it
	// had peers.
	earlierKeysOfAll replica.Reports[string]

	mu            sync.Mutex            // guards all below
	generatedKeys *session.Keyring      // key without a key file; made once
	secret        string                // of generatedKeys, if it is only in memory
	keyFile       string                // for secret; empty: it stays in memory
	owner         session.SnapshotOwner // installation and keys, which the saved file must match
	file          string                // for learned sessions; empty: they are not saved
	anyLearns     bool                  // a cluster uses affinity mode learn
	earlierKey    []byte                // content of cookieKeyFile if another key is in use now; nil: none
	peerKeys      []*session.Keyring    // earlier keys of the peers
	http3Secret   [32]byte              // zero: no listener has had http3
}

const (
	savedSessionsFile = "sessions"
	// saveEvery is the pause between two saves of learned sessions. It becomes
	// longer if a save takes long: at least savePauseFactor times as long as the
	// save.
	saveEvery       = time.Minute
	savePauseFactor = 20
	// earlierKeyLifetime is how long the earlier cookie key of an absent peer
	// stays valid.
	earlierKeyLifetime = 7 * 24 * time.Hour
)

func newSessions(cfg *config.Config, node string, log zerolog.Logger) (*sessionStorage, error) {
	store, err := session.New(session.Options{Max: cfg.SessionsMax, Node: session.NodeID(node), Replicated: true})
	if err != nil {
		return nil, err
	}
	s := &sessionStorage{log: log, store: store, node: node}
	s.earlierKeysOfAll.Lifetime = earlierKeyLifetime
	return s, nil
}

// prepare sets the cookie keys of every cluster of a routing configuration. commit
// makes the session file match them.
func (s *sessionStorage) prepare(cfg *config.Config, routing *balancer.Config) (commit func(), err error) {
	rings := map[string]*session.Keyring{}
	earlier := s.earlierKeys(cfg)
	learns := false
	for i := range routing.Clusters {
		c := &routing.Clusters[i]
		a := &c.Affinity
		if a.Mode != balancer.AffinityCookie && a.Mode != balancer.AffinityLearn {
			continue
		}
		ring := rings[a.KeyFile]
		if ring == nil {
			if ring, err = s.keyring(a.KeyFile, cfg); err != nil {
				return nil, err
			}
			ring = ring.WithOldKeys(earlier...)
			rings[a.KeyFile] = ring
		}
		a.Keyring = ring.ForCluster(c.Key.String())
		if a.Cookie.Path != "/" {
			a.Keyring = a.Keyring.ForPath(a.Cookie.Path)
		}
		if cfg.Proxy.SiteLink != nil {
			a.Keyring = a.Keyring.ForSite(cfg.Proxy.Site)
		}
		learns = learns || a.Mode == balancer.AffinityLearn
	}
	owner := session.SnapshotOwner{Installation: cfg.Installation}
	for _, ring := range rings {
		owner.KeyFingerprints = append(owner.KeyFingerprints, ring.Fingerprints()...)
	}
	http3Secret, err := s.deriveHTTP3Secret(cfg)
	if err != nil {
		return nil, err
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.http3Secret = cmp.Or(http3Secret, s.http3Secret)
		s.anyLearns, s.owner = learns, owner
		if cfg.StateDir != "" {
			s.file, s.keyFile = filepath.Join(cfg.StateDir, savedSessionsFile), filepath.Join(cfg.StateDir, cookieKeyFile)
		}
	}, nil
}

// deriveHTTP3Secret returns the secret with which Jetway tells clients that their connection is gone; zero: it needs none.
// The secret outlives a restart. Peers have the same one only if just one of them gets packets at a time (RFC 9000, 21.11).
func (s *sessionStorage) deriveHTTP3Secret(cfg *config.Config) (secret [32]byte, err error) {
	if !slices.ContainsFunc(cfg.Proxy.Listeners, func(l proxy.ListenerConfig) bool { return l.HTTP3 }) {
		return secret, nil
	}
	ring, err := s.keyring("", cfg)
	if err != nil {
		return secret, err
	}
	if cfg.Standby != nil && cfg.Standby.VirtualAddress.IsValid() {
		return ring.Derive("http3 at " + cfg.Standby.VirtualAddress.Addr().String()), nil
	}
	return ring.Derive("http3 of " + s.node), nil
}

func (s *sessionStorage) currentHTTP3Secret() [32]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.http3Secret
}

func (s *sessionStorage) learns() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.anyLearns
}

// restore loads the learned sessions that the previous process has saved. Call
// it before the first request.
//
// If the file is invalid, Jetway starts without sessions. It renames the file,
// because the next save would overwrite it. The reason may be a mistake in the
// configuration or an older version, and the file may still be useful.
func (s *sessionStorage) restore() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.anyLearns || s.file == "" {
		return
	}
	n, err := s.store.Restore(s.file, s.owner, time.Now())
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		e := s.log.Error().Err(err)
		if kept := files.KeepDamaged(s.file); kept != "" {
			e = e.Str("kept_as", kept)
		}
		e.Msg("cannot use the saved sessions; starting without them")
	default:
		s.log.Info().Int("sessions", n).Msg("saved sessions restored")
	}
}

// saveKey saves the generated cookie key, so that sessions survive a restart.
func (s *sessionStorage) saveKey() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generatedKeys == nil || s.secret == "" || s.keyFile == "" {
		return
	}
	files.KeepDamaged(s.keyFile) // if it is there at all
	if err := files.ReplaceText(s.keyFile, 0o600, time.Time{}, s.secret+"\n"); err != nil {
		s.log.Warn().Err(err).Msg("cannot save the cookie key; a restart ends all sessions; trying again later")
		return
	}
	s.secret = ""
}

// Run removes expired sessions and saves the others regularly. It saves them a
// last time when ctx ends; by then there are no more requests.
func (s *sessionStorage) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.store.Run(ctx) })
	defer wg.Wait()
	timer := time.NewTimer(saveEvery)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			s.saveKey() // a reload may have made one
			s.save()
			return nil
		case <-timer.C:
			s.saveKey()
			timer.Reset(max(saveEvery, savePauseFactor*s.save()))
		}
	}
}

// save saves the learned sessions and returns how long it took.
func (s *sessionStorage) save() (took time.Duration) {
	s.mu.Lock()
	learns, file, owner := s.anyLearns, s.file, s.owner
	s.mu.Unlock() // before the disk, because the exchange with the peers needs it, too
	if !learns || file == "" {
		return 0
	}
	began := time.Now()
	n, err := s.store.Save(file, owner, began)
	took = time.Since(began)
	if err != nil {
		s.log.Error().Err(err).Msg("cannot save the learned sessions; trying again later")
	} else {
		s.log.Debug().Int("sessions", n).Dur("took", took).Msg("sessions saved")
	}
	return took
}

// earlierKeys returns the keys that this load balancer and its peers generated
// before they had a common one. Cookies and sessions with these keys stay valid.
func (s *sessionStorage) earlierKeys(cfg *config.Config) []*session.Keyring {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.earlierKey = nil
	if cfg.StateDir == "" {
		return s.peerKeys
	}
	data, err := os.ReadFile(filepath.Join(cfg.StateDir, cookieKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return s.peerKeys
	}
	var own *session.Keyring
	if err == nil {
		own, err = session.ParseKeyring(data)
	}
	if err != nil {
		s.log.Warn().Err(err).Str("file", cookieKeyFile).Msg("cannot read the earlier cookie key in state_dir; sessions that began with it are lost")
		return s.peerKeys
	}
	s.earlierKey = data
	return append([]*session.Keyring{own}, s.peerKeys...)
}

// syncEarlierKeys sends our earlier cookie key to the peers and accepts theirs. So
// all of them know the members of sessions that began earlier. It sends to changed
// if prepare must be called again.
func (s *sessionStorage) syncEarlierKeys(changed chan<- struct{}) {
	var rings []*session.Keyring
	for _, p := range s.earlierKeysOfAll.OfPeers() {
		if ring, err := session.ParseKeyring([]byte(p.Value)); err == nil {
			rings = append(rings, ring)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.earlierKeysOfAll.Publish(string(s.earlierKey))
	if slices.EqualFunc(s.peerKeys, rings, (*session.Keyring).Equal) {
		return
	}
	s.peerKeys = rings
	select {
	case changed <- struct{}{}:
	default:
	}
}

// keyring returns the cookie keys. Without a key file, it derives a key from
// the secret of the sites or peers, so that all of them have the same one, or uses the key
// in state_dir. If it cannot read that one, it makes a new one, which saveKey saves.
func (s *sessionStorage) keyring(file string, cfg *config.Config) (*session.Keyring, error) {
	if file != "" {
		return readKeyring(file)
	}
	if link := cfg.Proxy.SiteLink; link != nil {
		ring, err := keyringFromSharedKey(sharedkey.Sites, link.KeyFile, "site_link.key_file")
		if err == nil && cfg.Standby != nil && cfg.Standby.KeyFile != "" { // cookies from before there were sites
			before, err := keyringFromSharedKey(sharedkey.Peers, cfg.Standby.KeyFile, "standby.key_file")
			if err != nil {
				return nil, err
			}
			ring = ring.WithOldKeys(before)
		}
		return ring, err
	}
	if cfg.Standby != nil && cfg.Standby.KeyFile != "" {
		return keyringFromSharedKey(sharedkey.Peers, cfg.Standby.KeyFile, "standby.key_file")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.generatedKeys != nil {
		return s.generatedKeys, nil
	}
	if cfg.StateDir != "" {
		if ring, err := readKeyring(filepath.Join(cfg.StateDir, cookieKeyFile)); err == nil {
			s.generatedKeys, s.secret = ring, ""
			return ring, nil
		} // earlierKeys has logged the error
	}
	s.secret = cmp.Or(s.secret, session.NewSecret())
	ring, err := session.ParseKeyring([]byte(s.secret))
	s.generatedKeys = ring
	return ring, err
}

// keyringFromSharedKey derives cookie keys from the secrets of the peers or sites. name is the
// key of the file in the configuration.
func keyringFromSharedKey(use sharedkey.Use, file, name string) (*session.Keyring, error) {
	secrets, err := use.Read(file, name)
	if err != nil {
		return nil, err
	}
	var derived [][]byte
	for _, secret := range secrets {
		key, err := use.Derive(secret, "cookies")
		if err != nil {
			return nil, err
		}
		derived = append(derived, key[:])
	}
	return session.KeyringOf(derived...), nil
}

// secretInMemory returns the secret of the cookie key; empty: it is in a file.
func (s *sessionStorage) secretInMemory() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.secret
}

func readKeyring(file string) (*session.Keyring, error) {
	data, err := text.Read(file, text.SmallFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read cookie keys: %w", err)
	}
	ring, err := session.ParseKeyring(data)
	if err != nil {
		return nil, fmt.Errorf("cannot use cookie keys %q: %w", file, err)
	}
	return ring, nil
}
