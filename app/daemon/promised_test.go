package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/internal/compat"
	"jetway/internal/metrics"
	"jetway/proxy/filter"
	"jetway/tenant/orders"
	"jetway/test/promised"
)

func loadOffline(t *testing.T, dir string) (*config.Config, *loadBalancer) {
	t.Helper()
	cfg, err := config.Load(filepath.Join(dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return cfg, lb
}

func TestPromisedMetrics(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"peer.key": strings.Repeat("A", 43) + "=\n", "loadbalancer.conf": everything} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, lb := loadOffline(t, dir)
	var names, reasons []string
	for _, c := range lb.admin.Metrics() {
		for _, d := range c.Describe() {
			names = append(names, d.Name)
			for _, label := range d.Labels {
				names = append(names, d.Name+"{"+label+"}")
			}
		}
	}
	for _, m := range regexp.MustCompile(`# TYPE (go_\w+)`).FindAllSubmatch(compat.First.Metrics(nil), -1) {
		names = append(names, string(m[1]))
	}
	text := lb.server.Metrics().AppendTo(nil, metrics.Filter{})
	for _, m := range regexp.MustCompile(`jetway_requests_refused_total\{reason="(\w+)"`).FindAllSubmatch(text, -1) {
		reasons = append(reasons, string(m[1]))
	}
	promised.Names(t, "metric", names)
	promised.Names(t, "reason", append(reasons, filter.LoginReasons()...))
}

func TestPromisedFiles(t *testing.T) {
	promised.Stored(t, "moves.json", decodeMoves)
	promised.Names(t, "maintenance.json", promised.Fields("", reflect.TypeFor[savedMaintenance]()))
	promised.Names(t, "issuer-keys.json", promised.Fields("", reflect.TypeFor[savedIssuers]()))
	promised.Names(t, "revoked-keys.json", promised.Fields("", reflect.TypeFor[savedRevoked]()))
	promised.Names(t, "orders.json", promised.Fields("tenants.", reflect.TypeFor[orders.Record]()))
	promised.Names(t, "overrides.json", promised.Fields("", reflect.TypeFor[savedOverrides]()))
}

// TestPromisedSamples: a load balancer that starts a moment after a release has stopped knows all
// that this one has stored.
func TestPromisedSamples(t *testing.T) {
	for _, s := range promised.Samples(t) {
		t.Run(s.Release, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(s.Time) + time.Second)
				testSample(t, s)
			})
		})
	}
}

func testSample(t *testing.T, s promised.Sample) {
	want := func(what string, got, want any) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	cfg, lb := loadOffline(t, s.Dir)
	want("newer files", compat.CheckStored(cfg.StateDir), nil)
	want("node", nodeName("lb1", cfg.StateDir, ""), "lb1-"+s.Read(t, "state/node"))
	lb.restoreOverrides(cfg.StateDir)
	lb.members.SetStatic(cfg.AllStaticMembers())
	lb.sessions.restore()
	lb.certificates.Restore()
	lb.restoreMoves(cfg.StateDir)
	for file, url := range map[string]string{"cookie": "http://shop.test/", "learned": "http://a.learn.test/"} {
		v, err := lb.findSession(admin.ExplainRequest{URL: url, Headers: [][2]string{{"Cookie", s.Read(t, file)}}})
		if err != nil || v.Result != "kept" || v.Member.ID != "w2" {
			t.Errorf("session of %s: %+v, %v", file, v, err)
		}
	}
	for name, facts := range map[string]string{"acme.com": "known 1 gold", "jet.com": "known 42 ", "off.com": "inactive 43 ", "gone.com": "unknown 0 "} {
		v, _ := lb.tenant(t.Context(), name)
		want(name, fmt.Sprint(v.State, " ", v.ID, " ", v.Plan), facts)
	}
	scaled := lb.scaler.Status()
	want("pause", scaled[0].Domain == "paused" && scaled[0].Paused != "" && scaled[0].Alarm, true)
	want("size", scaled[1].ManualSize != nil && *scaled[1].ManualSize == 2, true)
	if s.Release == string(compat.First) {
		return
	}
	want("last start", s.Read(t, "state/"+lastStart)+"\n", startRecord("/etc/jetway/loadbalancer.conf", false))
	want("moves", len(lb.router.Moves()), 1)
	for _, c := range lb.certificates.List() {
		if c.Hosts[0] == "shop.test" {
			want("certificate", c.State, "valid")
			return
		}
	}
	t.Error("there is no certificate")
}
