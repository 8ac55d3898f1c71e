package daemon

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/internal/problem"
	"jetway/internal/sharedkey"
)

// peerKeys notices that a reload has found other keys in standby.key_file. The Mesh keeps those of the start, so it still
// accepts a removed key, and refuses a peer that restarts with a new one.
type peerKeys struct {
	inUse    [][]byte // nil: peers use certificates
	log      zerolog.Logger
	outdated atomic.Bool
}

const peerKeysOutdated = "standby.key_file has changed, but this process still uses and accepts its earlier keys for peers; run jetway upgrade, or restart"

func readPeerKeys(cfg *config.Config) [][]byte {
	if cfg.Standby == nil || cfg.Standby.KeyFile == "" {
		return nil
	}
	keys, _ := sharedkey.Peers.Read(cfg.Standby.KeyFile, "standby.key_file") // the configuration has checked the file
	return keys
}

func (k *peerKeys) prepareChange(c *change) (commit, abort func(), err error) {
	outdated := !slices.EqualFunc(k.inUse, readPeerKeys(c.next), bytes.Equal)
	return func() {
		if was := k.outdated.Swap(outdated); outdated && !was {
			k.log.Warn().Msg(peerKeysOutdated)
		}
	}, nil, nil
}

func (k *peerKeys) warnings() []problem.Problem {
	if !k.outdated.Load() {
		return nil
	}
	return []problem.Problem{problem.SharedState.Say(peerKeysOutdated)}
}
