package httpcases

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// startGRPC starts Jetway with these gRPC members, and returns the address for clients.
func startGRPC(t testing.TB, health string, members ...string) string {
	t.Helper()
	addr := harness.Loopback(harness.FreePort(t))
	config := fmt.Sprintf(`loadbalancer:
  listeners: [{address: "%s", http2: always}]
  admin: {address: "%s"}
services:
  s:
    hosts: [grpc.test]
    member_protocol: h2
    affinity: {mode: none}
    health: {type: %s}
    domains: {d: {tenant_range: "*"}}
membership:
  static:
`, addr, harness.Loopback(harness.FreePort(t)), health)
	for i, m := range members {
		_, port, _ := strings.Cut(m, ":")
		config += fmt.Sprintf("    - {id: m%d, domain: d, host: 127.0.0.1, http: %s}\n", i, port)
	}
	harness.Start(t, config)
	return addr
}

// TestGRPC: the interop cases of grpc-go, with its client and its server.
func TestGRPC(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	tool, member := harness.GoTool(t, "grpc"), harness.Loopback(harness.FreePort(t))
	harness.StartTool(t, tool, "member", member).AwaitTCP(member)
	out, err := exec.Command(tool, "interop", startGRPC(t, "grpc", member)).CombinedOutput()
	if n := strings.Count(string(out), "passed "); err != nil || n != 14 {
		t.Errorf("%d of 14 cases passed (%v):\n%s", n, err, out)
	}
}

// TestGRPCMembersRestart: no call fails while members leave and return one after the
// other, although the client repeats none.
func TestGRPCMembersRestart(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	tool := harness.GoTool(t, "grpc")
	members := []string{harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))}
	start := func(addr string) *harness.Process {
		p := harness.StartTool(t, tool, "member", addr)
		p.AwaitTCP(addr)
		return p
	}
	running := []*harness.Process{start(members[0]), start(members[1])}
	addr := startGRPC(t, "none", members...)
	client := harness.StartTool(t, tool, "calls", addr, fmt.Sprint(harness.Scale(3000, 10000)))
	for i, ended := 0, false; !ended; i++ {
		running[i%2].Signal(syscall.SIGTERM)
		<-running[i%2].Gone()
		running[i%2] = start(members[i%2])
		select {
		case <-client.Gone():
			ended = true
		case <-time.After(200 * time.Millisecond): // calls go to the new process
		}
	}
	if log := client.Log(); !strings.HasSuffix(log, "\n0 failed\n") && log != "0 failed\n" {
		t.Error(log)
	}
}

// TestGRPCRefusals: a gRPC client gets errors of Jetway as a gRPC status, and its time
// limit ends a call.
func TestGRPCRefusals(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	silent := harness.StartMember(t, "m", func(*harness.MemberConn, *harness.Request) {}) // it does not understand HTTP/2
	c := framed.DialHTTP2(t, startGRPC(t, "none", harness.Loopback(silent.Port)), "")
	id := uint32(1)
	f := func(host, timeout string, complete bool, status string) {
		t.Helper()
		c.Request(id, complete, ":method", "POST", ":scheme", "http", ":authority", host, ":path", "/s/m", "content-type", "application/grpc", "te", "trailers", "grpc-timeout", timeout)
		r, err := c.Await(id, nil)
		if got := strings.Join(harness.Values(r.Fields, "grpc-status"), ""); err != nil || r.Status != 200 || got != status || len(r.Body) > 0 {
			t.Errorf("%s: %v, %+v, want gRPC status %s", host, err, r, status)
		}
		id += 2
	}
	f("nowhere.test", "1H", true, "12")
	f("grpc.test", "50m", true, "4")
	f("grpc.test", "50m", false, "4") // Jetway waits for the client
}
