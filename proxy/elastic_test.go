package proxy

import (
	"bytes"
	"net"
	"strconv"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// elasticRound returns a function that sends a plain request to an elastic
// cluster with one member, and reads the response.
func elasticRound(t testing.TB) func() {
	cluster := balancer.ClusterConfig{Elastic: true, Queue: balancer.QueueLimits{MaxWait: time.Minute, Requests: 1000, MemberInFlight: 50}}
	host, port, err := net.SplitHostPort(startMember(t, echoMember(plainAnswer)))
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	p := startCluster(t, nil, cluster, []balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
	c := dial(t, p.address)
	c.SetDeadline(time.Time{})
	request, buf := []byte(plainRequest), make([]byte, 4096)
	return func() {
		if _, err := c.Write(request); err != nil {
			t.Fatal(err)
		}
		for n := 0; !bytes.HasSuffix(buf[:n], []byte("0123456789")); {
			m, err := c.Read(buf[n:])
			if err != nil {
				t.Fatal(err)
			}
			n += m
		}
	}
}

// TestElasticPathAllocatesNothing: requests of an elastic cluster need no more
// allocations than others.
func TestElasticPathAllocatesNothing(t *testing.T) {
	harness.Thorough(t)
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	round := elasticRound(t)
	for range 100 {
		round()
	}
	if n := testing.AllocsPerRun(2000, round); n != 0 {
		t.Fatalf("%v allocations per request", n)
	}
}

// BenchmarkElastic is BenchmarkPlain to an elastic cluster.
func BenchmarkElastic(b *testing.B) {
	round := elasticRound(b)
	b.ReportAllocs()
	for b.Loop() {
		round()
	}
}
