package gossip

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/test/promised"
)

// TestPromisedSamples: the rotated keys, the nodes and the signatures of all releases work, except the signatures
// of 0.1.0, which name no installation.
func TestPromisedSamples(t *testing.T) {
	for _, s := range promised.Samples(t) {
		cfg := Config{Bind: "127.0.0.1:0", KeyFile: filepath.Join(s.Dir, "gossip.key"), StateDir: filepath.Join(s.Dir, "state"),
			SignatureKeyFiles: map[balancer.ClusterID]string{{Domain: "signed", SubDomain: "worker"}: filepath.Join(s.Dir, "domain.pub")}}
		verify := func(port string, now time.Time) error {
			g, err := New(cfg, Identity{Node: "lb"}, nil, zerolog.Nop())
			if err != nil {
				t.Fatal(s.Release, err)
			}
			rotated, _, _ := ReadKeys(filepath.Join(s.Dir, "rotated.key"))
			if g.serf.nodes.load(now); g.serf.nodes.len() != 1 || !bytes.Equal(g.serf.keys.ring.GetPrimaryKey(), rotated[0]) {
				t.Fatalf("%s: %d nodes, or the rotated key is not in use", s.Release, g.serf.nodes.len())
			}
			g.builder.policy.Verifier.Keys = g.changeable.Load().domainKeys
			tags := map[string]string{"role": "member", "domain": "signed", "host": "127.0.0.1", "http": port, "sig": s.Read(t, "signature")}
			_, err = announce.ParseMemberTags(announce.Node{Name: "n1", Tags: tags, Now: now}, g.builder.policy)
			return err
		}
		if err := verify("9763", s.Time); (err != nil) != strings.HasPrefix(s.Read(t, "signature"), "1.") {
			t.Errorf("%s: %v", s.Release, err)
		}
		if verify("9764", s.Time) == nil || verify("9763", s.Time.AddDate(2, 0, 0)) == nil {
			t.Errorf("%s: the signature is valid for another port, or after its end", s.Release)
		}
	}
}
