package daemon

import (
	"os"
	"testing"

	"jetway/app/config"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/stored"
)

// TestHeldPlanFollowsStore: a peer that was away gets the file with a renamed plan first, and the tenants later.
func TestHeldPlanFollowsStore(t *testing.T) {
	file := t.TempDir() + "/lb.conf"
	write := func(plan string) {
		os.WriteFile(file, []byte(`{loadbalancer: {state_dir: state}, tenants: {identify: [{host: "{tenant}.app.test"}], directory: {store: true},
plans: {`+plan+`: {allow_from: [192.0.2.0/24], tenants: [core]}}}, services: {app: {hosts: ["*.app.test"], domains: {d: {}}}}}`), 0o600)
	}
	write("vip")
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	folder, r := &store.Folder{Path: t.TempDir()}, lb.reloader
	defer folder.Close()
	lb.orders.Store.Read(folder)
	r.components = []component{{prepare: lb.tenants.prepareChange}}
	write("gold")
	lb.tenants.awaitPlansOfFile(cfg)
	isRefused := func(name string) bool {
		tenants := lb.router.Table().Tenants()
		f := tenants.Peek(name)
		return tenants.AwaitsPlan(&f)
	}
	for i, step := range [][3]string{{"acme", "vip", "vip"}, {"bolt", "gold", "vip"}, {"acme", "gold", "gold"}} {
		_, err := lb.tenants.stored.Change(t.Context(), stored.Change{Edit: func(d *stored.Draft) (err error) {
			one := d.Named(step[0])
			if !one.Exists() {
				if one, err = d.Create(step[0], tenant.ID(i+1), ""); err != nil {
					return err
				}
			}
			one.SetPlan(step[1])
			return nil
		}})
		if isRefused(step[0]) != (step[1] == "gold") {
			t.Errorf("%s with plan %s is refused: %v", step[0], step[1], isRefused(step[0]))
		}
		if r.filesChanged(); r.filesChanged() {
			r.reload(causeFileChanged)
		}
		if got := r.current.Load().Tenants.Plans[0].Name; got != step[2] || err != nil || r.filesChanged() {
			t.Errorf("after %s has got %s, the plan is %s: %v, %+v", step[0], step[1], got, err, r.lastResult.Load())
		}
	}
	if isRefused("bolt") {
		t.Error("bolt is still refused")
	}
}
