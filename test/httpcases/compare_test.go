package httpcases

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestLikeDirect: in random scenes, the clients of grpc-go and net/http see the same through Jetway as without it.
// exchange.allow in test/tools/compare lists the differences. JETWAY_SEED and JETWAY_ROUNDS choose the scenes.
func TestLikeDirect(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	addr, grpc, web := harness.Loopback(harness.FreePort(t)), harness.FreePort(t), harness.FreePort(t)
	harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "%s", http2: always}]
  admin: {address: "%s"}
services:
  grpc: {hosts: [grpc.test], member_protocol: h2, affinity: {mode: none}, health: {type: none}, domains: {grpc: {}}}
  h2: {hosts: [h2.test], member_protocol: h2, affinity: {mode: none}, health: {type: none}, domains: {h2: {}}}
  h1: {hosts: [h1.test], affinity: {mode: none}, health: {type: none}, domains: {h1: {}}}
membership:
  static:
    - {id: grpc, domain: grpc, host: 127.0.0.1, http: %d}
    - {id: h2, domain: h2, host: 127.0.0.1, http: %[4]d}
    - {id: h1, domain: h1, host: 127.0.0.1, http: %[4]d}
`, addr, harness.Loopback(harness.FreePort(t)), grpc, web))
	out, err := exec.Command(harness.GoTool(t, "compare"), addr, harness.Loopback(grpc), harness.Loopback(web),
		cmp.Or(os.Getenv("JETWAY_SEED"), "0"), cmp.Or(os.Getenv("JETWAY_ROUNDS"), fmt.Sprint(harness.Scale(16, 6000)))).CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Error(err)
	}
}

// TestNginxAsHTTP2Member: no POST fails although nginx limits streams and ends connections.
func TestNginxAsHTTP2Member(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	for name, limits := range map[string]string{"defaults": "", "small": "http2_max_concurrent_streams 4; keepalive_requests 7; http2_body_preread_size 16k;"} {
		t.Run(name, func(t *testing.T) {
			dir, member := t.TempDir(), harness.Loopback(harness.FreePort(t))
			app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				n, _ := io.Copy(io.Discard, r.Body)
				fmt.Fprint(w, n)
			}))
			defer app.Close()
			write(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(`daemon off; master_process off; pid pid; error_log stderr crit;
events { worker_connections 4000; }
http {
  access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;
  upstream app { server %s; keepalive 100; }
  server { listen %s http2; %s location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; } }
}
`, app.Listener.Addr(), member, limits))
			harness.StartTool(t, harness.RequireTool(t, "nginx"), "-p", dir, "-c", "nginx.conf", "-e", "stderr").AwaitTCP(member)
			postAll(t, startGRPC(t, "none", member), harness.Scale(200, 10000))
		})
	}
}

// postAll sends n bodies of up to 512 KiB, 64 at a time. The member must respond with their length.
func postAll(t *testing.T, addr string, n int) {
	var next, failed atomic.Int64
	var all sync.WaitGroup
	zeros := strings.Repeat("0", 512<<10)
	for worker := range 64 {
		client := &http.Transport{Protocols: new(http.Protocols)}
		client.Protocols.SetHTTP1(worker%2 == 0)
		client.Protocols.SetUnencryptedHTTP2(worker%2 == 1)
		all.Go(func() {
			defer client.CloseIdleConnections()
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				rnd := rand.New(rand.NewPCG(uint64(i), 0))
				size := rnd.IntN(1 << rnd.IntN(20))
				q, _ := http.NewRequest("POST", "http://"+addr+"/", io.NopCloser(strings.NewReader(zeros[:size]))) // the client cannot repeat it
				if q.Host = "grpc.test"; rnd.IntN(2) == 0 {
					q.ContentLength = int64(size)
				}
				var body []byte
				r, err := client.RoundTrip(q)
				if err == nil {
					body, err = io.ReadAll(r.Body)
					r.Body.Close()
				}
				if (err != nil || string(body) != fmt.Sprint(size)) && failed.Add(1) < 10 {
					t.Errorf("request %d with %d bytes: %v, %.200q", i, size, err, body)
				}
			}
		})
	}
	all.Wait()
	t.Logf("%d of %d failed", failed.Load(), n)
}
