package tenants

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// cpuTime returns how many nanoseconds the threads of a process have run.
func cpuTime(t *testing.T, pid int) (sum float64) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if len(files) == 0 {
		t.Skip("needs Linux")
	}
	for _, file := range files {
		var n float64
		text, _ := os.ReadFile(file)
		fmt.Sscan(string(text), &n)
		sum += n
	}
	return sum
}

// TestCostOfPlaces reports the CPU time of a request with a million tenants that the directory places, divided by that with
// ranges. Each client uses both load balancers in turn, so that a busy machine slows both alike.
func TestCostOfPlaces(t *testing.T) {
	longOnly(t)
	const tenants, rounds, clients, requests = 1_000_000, 15, 16, 500
	var file strings.Builder
	file.WriteString("name,id,cell\n")
	for i := range tenants {
		fmt.Fprintf(&file, "t%d,%d,%s\n", i, i+1, []string{"low", "high"}[2*i/tenants])
	}
	members := ""
	for _, domain := range []string{"low", "high"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, domain) }))
		members += fmt.Sprintf("{domain: %s, host: 127.0.0.1, http: %d}, ", domain, l.Addr().(*net.TCPAddr).Port)
	}
	var lbs [2]*harness.Jetway
	var addrs [2]string
	for i, keys := range [][3]string{{"ignore_columns: [cell]", `"1-500000"`, `"500001-1000000"`}, {"domain_column: cell", "none", "none"}} {
		addrs[i] = harness.Loopback(harness.FreePort(t))
		lbs[i] = harness.Start(t, fmt.Sprintf("loadbalancer:\n  listeners: [{address: %q}]\n  admin: {address: %q}\nmembership: {static: [%s]}\ntenants: {directory: {file: tenants.csv, %s}}\n"+
			"services: {app: {hosts: [app.test], domains: {low: {tenant_range: %s}, high: {tenant_range: %s}}}}\n", addrs[i], harness.Loopback(harness.FreePort(t)), members, keys[0], keys[1], keys[2]),
			harness.WithFile("tenants.csv", file.String()))
	}
	var ratios []float64
	for round := range rounds + 3 {
		before := [2]float64{cpuTime(t, lbs[0].PID()), cpuTime(t, lbs[1].PID())}
		var all sync.WaitGroup
		for client := range clients {
			conns := [2]net.Conn{harness.Dial(t, addrs[0]).Conn, harness.Dial(t, addrs[1]).Conn}
			in := [2]*bufio.Reader{bufio.NewReader(conns[0]), bufio.NewReader(conns[1])}
			all.Go(func() {
				defer conns[0].Close()
				defer conns[1].Close()
				for i := range 2 * requests {
					n, lb := rand.IntN(tenants), (i+client)%2
					fmt.Fprintf(conns[lb], "GET /t/t%d/ HTTP/1.1\r\nHost: app.test\r\n\r\n", n)
					res, err := http.ReadResponse(in[lb], nil)
					if err != nil {
						t.Error(err)
						return
					}
					if body, _ := io.ReadAll(res.Body); string(body) != []string{"low", "high"}[2*n/tenants] {
						t.Errorf("t%d goes to %q", n, body)
						return
					}
				}
			})
		}
		if all.Wait(); round >= 3 { // the first ones have work of the start
			ratios = append(ratios, (cpuTime(t, lbs[1].PID())-before[1])/(cpuTime(t, lbs[0].PID())-before[0]))
		}
	}
	slices.Sort(ratios)
	t.Logf("directory / ranges: median %.3f, half of the rounds %.3f..%.3f", ratios[rounds/2], ratios[rounds/4], ratios[3*rounds/4])
}
