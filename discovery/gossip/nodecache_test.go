package gossip

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/internal/files"
)

func pooledAll(texts ...string) (nodes []serf.Member) {
	for _, text := range texts {
		nodes = append(nodes, pooled(text))
	}
	return nodes
}

// The addresses of the pool survive a restart, a broken file, and days apart.
func TestPeers(t *testing.T) {
	dir := t.TempDir()
	now := time.Now()
	p := newNodeCache(dir, zerolog.Nop())
	p.load(now)
	if err := p.save(now, true); err != nil {
		t.Fatal(err)
	}
	p.update(nil, "lb1", now)
	nodes := pooledAll("lb1 10.0.0.9 alive", "a 10.0.0.1 alive", "b 10.0.0.2 failed", "c 10.0.0.3 alive")
	p.update(nodes, "lb1", now)
	if err := p.save(now, false); err != nil || len(p.randomLostNodes(9)) != 0 {
		t.Fatal(err, p.randomLostNodes(9))
	}
	p.update(pooledAll("a 10.0.0.1 failed", "c 10.0.0.3 left"), "lb1", now)
	if l := p.randomLostNodes(9); len(l) != 1 || l[0].String() != "10.0.0.1:7946" {
		t.Fatalf("lost %v", l)
	}
	again := newNodeCache(dir, zerolog.Nop())
	again.load(now)
	if l := again.randomLostNodes(9); len(l) != 2 { // as it was when last written
		t.Fatalf("after a restart %v", l)
	}
	if err := p.save(now, true); err != nil {
		t.Fatal(err)
	}
	again = newNodeCache(dir, zerolog.Nop())
	again.load(now)
	if l := again.randomLostNodes(9); len(l) != 1 {
		t.Fatalf("after a restart %v", l)
	}
	p.update(nil, "lb1", now.Add(25*time.Hour))
	if len(p.randomLostNodes(9)) != 1 {
		t.Fatal("forgotten after a day")
	}
	p.update(nil, "lb1", now.Add(lostNodeTTL+time.Minute))
	if len(p.randomLostNodes(9)) != 0 {
		t.Fatal("never forgotten")
	}
	if err := files.ReplaceText(dir+"/"+nodesFile, 0o600, time.Time{}, "\x00\xff\n10.0.0.7:1\n:0\n"+strings.Repeat("x", 1<<17)); err != nil {
		t.Fatal(err)
	}
	again.load(now)
	if l := again.randomLostNodes(9); len(l) != 2 {
		t.Fatalf("of a broken file %v", l)
	}
	bad := newNodeCache("/dev/null/x", zerolog.Nop())
	bad.update(nodes, "lb1", now)
	if err := bad.save(now, true); err == nil {
		t.Fatal("written to nowhere")
	}
}

// A process that stood still does not believe that the others died.
func TestSteadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stallDetector
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		noted := ""
		go func() {
			defer close(done)
			s.watch(ctx, zerolog.Nop(), func(what string) { noted = what })
		}()
		synctest.Sleep(time.Minute)
		if s.stalls.Load() != 0 || s.recentlyStalled(time.Now()) {
			t.Fatal("a stall out of nothing")
		}
		stop()
		<-done
		if noted != "" {
			t.Fatal(noted)
		}
	})
}

func TestFewNodesAreSavedSoon(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	p := newNodeCache(dir, zerolog.Nop())
	for i, node := range []string{"10.0.0.1:7946", "10.0.0.2:7946"} {
		p.suggest(netip.MustParseAddrPort(node), now)
		p.save(now.Add(time.Duration(i)*time.Second), false)
		p.saver.Wait()
	}
	next := newNodeCache(dir, zerolog.Nop())
	if next.load(now); next.len() != 2 {
		t.Errorf("the file has %v", next.addresses())
	}
}
