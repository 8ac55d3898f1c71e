package signup

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// BenchmarkDeadReceiver measures 25 sign-ups a second at a pair. Each tenant uses up its quota at once, which makes two events.
// Use -benchtime 500x.
func BenchmarkDeadReceiver(b *testing.B) {
	for _, receiver := range []string{"none", "refuses", "hangs"} {
		b.Run(receiver, func(b *testing.B) {
			all, address := start(b, 2, options{}), harness.Loopback(harness.FreePort(b))
			if receiver == "hangs" { // the kernel takes the connections, and nobody reads them
				listener, err := net.Listen("tcp", address)
				if err != nil {
					b.Fatal(err)
				}
				defer listener.Close()
			}
			secret := all[0].mustRun(b, "keygen", "webhook")
			for _, lb := range all {
				conf := strings.Replace(lb.conf, "{api_key: {header: X-Api-Key}}, ", "", 1) // else only requests with a key have a quota
				if receiver != "none" {
					conf = strings.Replace(conf, "  timeouts:", fmt.Sprintf("  webhooks: {url: \"http://%s/\", secret_file: webhook.secret}\n  timeouts:", address), 1)
				}
				lb.WriteFile(b, "webhook.secret", secret)
				lb.WriteFile(b, "loadbalancer.conf", conf)
				lb.mustRun(b, "reload")
			}
			var mu sync.Mutex
			var callers sync.WaitGroup
			var calls, requests []float64
			measure := func(into *[]float64, do func()) {
				took := seconds(do)
				mu.Lock()
				defer mu.Unlock()
				*into = append(*into, took)
			}
			cpu, tick := cpuSeconds(b, all), time.Tick(time.Second/25)
			for i := 0; b.Loop(); i++ {
				<-tick
				callers.Go(func() {
					var r result
					measure(&calls, func() { r = all[i%2].call("POST", "/tenants", fmt.Sprintf(`{"name": "new-%d", "plan": "small"}`, i)) })
					if r.status != 201 || len(r.Lacking) > 0 {
						b.Error(r.status, r.text)
					}
					for range 5 {
						measure(&requests, func() {
							if got := all[i%2].get(r.Name+".app.test", ""); !strings.Contains(got, r.Name) {
								b.Error(got)
							}
						})
					}
				})
			}
			callers.Wait()
			b.ReportMetric(1000*(cpuSeconds(b, all)-cpu)/float64(len(calls)), "cpu-ms/tenant")
			for name, list := range map[string][]float64{"sign-up": calls, "request": requests} {
				b.ReportMetric(1000*quantile(list, 0.5), "ms/median-"+name)
				b.ReportMetric(1000*quantile(list, 0.99), "ms/p99-"+name)
			}
			if receiver != "none" {
				harness.Eventually(b, "all events in the queue", func() bool {
					waiting, _ := strconv.ParseFloat(all[0].Metric(fmt.Sprintf("jetway_webhook_waiting{receiver=%q}", address)), 64)
					return int(waiting) >= 2*len(calls)
				})
			}
		})
	}
}
