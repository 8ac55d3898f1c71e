package edge

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// overTLS does the client's side of a TLS handshake.
func overTLS(conn net.Conn, cfg *tls.Config) (net.Conn, error) {
	c := tls.Client(conn, cfg)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return c, c.HandshakeContext(ctx)
}

// TestLongSlowHTTP attacks Jetway with slowhttptest and 4,000 connections, in
// each of its modes, with the default timeouts. A normal client hardly notices
// this.
func TestLongSlowHTTP(t *testing.T) {
	onlyLong(t)
	tool := harness.RequireTool(t, "slowhttptest")
	port := startAttacked(t)
	keepToCore(t, 1) // only Jetway uses this core
	s, j, _ := edge(t, nil, func(s *site) {
		s.services = "  slow:\n    hosts: [\"127.0.0.1\"]\n    domains: {slow: {}}\n"
		s.static = fmt.Sprintf("    - {id: slow, domain: slow, host: 127.0.0.1, http: %d}\n", port)
	})
	keepToCore(t, 0)
	attack := func(name, path string, args ...string) {
		at := func(address string) *exec.Cmd {
			return elsewhere(slices.Concat([]string{tool, "-c", "4000", "-r", "1000", "-l", "30", "-u", "http://" + address + path}, args)...)
		}
		t.Run(name, func(t *testing.T) {
			measure := func() float64 { return besideAttack(t, s, j, at(s.addr()), at(harness.Loopback(port))) }
			ratios := []float64{measure()}
			if ratios[0] > 2 { // on a virtual machine, even the p99 with the attack past Jetway can differ fourfold between two runs
				ratios = append(ratios, measure(), measure(), measure(), measure())
			}
			if slices.Sort(ratios); ratios[len(ratios)/2] > 2 {
				t.Errorf("the attack multiplies the p99 by %.1f, want a median of at most 2", ratios)
			}
		})
	}
	attack("headers", "/", "-H", "-i", "5", "-x", "24")
	attack("body", "/", "-B", "-i", "5", "-s", "8192", "-x", "10", "-t", "POST")
	attack("read", "/big", "-X", "-w", "10", "-y", "20", "-n", "5", "-z", "32")
}

// attackedPort names the environment variable with which the test starts itself
// again, as the member that the attacks reach. In reality, members have their
// own machine, so this member is not in the process that measures.
const attackedPort = "JETWAY_TEST_EDGE_ATTACKED"

func startAttacked(t *testing.T) (port int) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	port = harness.FreePort(t)
	cmd := elsewhere(exe, "-test.run", "^TestAttacked$")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", attackedPort, port))
	end, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { end.Close(); cmd.Wait() })
	harness.Eventually(t, "the attacked member listens", func() bool { return !refused(harness.Loopback(port)) })
	return port
}

// elsewhere returns a command of the attacker. In reality, an attacker has his
// own machine. Here he gets only CPU time that no other process needs, on the
// core that Jetway does not use.
func elsewhere(command ...string) *exec.Cmd {
	return exec.Command("taskset", append([]string{"-c", "0", "chrt", "--idle", "0"}, command...)...)
}

// keepToCore limits this process, and those that it starts from now on, to one
// core until the test ends.
func keepToCore(t *testing.T, core int) {
	if runtime.NumCPU() < 2 {
		t.Skip("attacker and attacked would share the only core")
	}
	set := func(cores string) {
		if out, err := exec.Command("taskset", "-a", "-p", "-c", cores, fmt.Sprint(os.Getpid())).CombinedOutput(); err != nil {
			t.Fatalf("taskset: %v\n%s", err, out)
		}
	}
	set(fmt.Sprint(core))
	t.Cleanup(func() { set(fmt.Sprintf("0-%d", runtime.NumCPU()-1)) })
}

// TestAttacked is this member. It ends when its standard input closes.
func TestAttacked(t *testing.T) {
	port := os.Getenv(attackedPort)
	if port == "" {
		t.Skip("a part of TestLongSlowHTTP")
	}
	h := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/big" {
			io.Copy(io.Discard, r.Body)
			return
		}
		w.Header().Set("Content-Length", fmt.Sprint(8<<20))
		io.CopyN(w, zeros{}, 8<<20)
	}
	srv := &http.Server{Addr: "127.0.0.1:" + port, Handler: http.HandlerFunc(h), ConnContext: func(ctx context.Context, c net.Conn) context.Context {
		c.(*net.TCPConn).SetWriteBuffer(64 << 10) // data in this buffer belongs to the member's machine, not to Jetway
		return ctx
	}}
	go func() {
		io.Copy(io.Discard, os.Stdin)
		srv.Close()
	}()
	if err := srv.ListenAndServe(); err != http.ErrServerClosed {
		t.Error(err)
	}
}

// besideAttack measures a normal client during an attack, and during the same attack past Jetway. The attacker shares the client's
// core, and that alone can triple the client's p99, so a quiet machine is nothing to compare with. It returns the ratio of the two.
func besideAttack(t *testing.T, s *site, j *harness.Jetway, attack, past *exec.Cmd) float64 {
	l := harness.StartLoad(t, "", s.addr(), get("/"), 8, 4*time.Millisecond)
	measure := func(cmd *exec.Cmd) (ramp, under time.Duration) {
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second) // until all connections are open, because this needs much CPU time of the attacker
		ramp = l.P99()
		sockets, _ := os.ReadFile("/proc/net/sockstat")
		t.Logf("kernel buffers of all sockets here: %s", strings.Join(strings.Fields(string(sockets)), " "))
		cmd.Wait() // its output says whether the service was down
		return ramp, l.P99()
	}
	var out bytes.Buffer
	attack.Stdout = &out
	ramp, under := measure(attack)
	done, rss := l.Done.Load(), j.RSS()
	page, took := adminGet(harness.Loopback(s.admin), "/metrics")
	harness.Eventually(t, "the attack is over", func() bool { return metricOf(metrics(s), "jetway_open_connections") == "8" })
	_, normal := measure(past)
	t.Logf("%d requests beside it, %d failed (%v), p99 %v while connecting, %v under attack, %v with the attack past Jetway; %s connections, RSS %d MiB, admin %v; %s",
		done, l.Failed.Load(), l.FirstFailure(), ramp, under, normal, metricOf(page, "jetway_open_connections"), rss>>20, took, summary(out.String()))
	if l.Failed.Load()*1000 > done {
		t.Errorf("less than 99.9 %% of the requests succeeded")
	}
	l.Stop()
	return float64(under) / float64(normal)
}

func metrics(s *site) string {
	page, _ := adminGet(harness.Loopback(s.admin), "/metrics")
	return page
}

// summary returns the last result of slowhttptest in one line.
func summary(out string) string {
	colours := regexp.MustCompile("\x1b\\[[0-9;]*m")
	var parts []string
	for _, key := range []string{"initializing:", "pending:", "connected:", "error:", "closed:", "service available:"} {
		if i := strings.LastIndex(out, key); i >= 0 {
			line, _, _ := strings.Cut(out[i:], "\n")
			parts = append(parts, strings.Join(strings.Fields(colours.ReplaceAllString(line, "")), " "))
		}
	}
	return strings.Join(parts, ", ")
}
