package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/order"
	"jetway/tenant"
	"jetway/tenant/stored"
)

// TestCertificateEndsAfterUnseenTakeover: no load balancer sees the host at bolt before bolt is deleted.
func TestCertificateEndsAfterUnseenTakeover(t *testing.T) {
	const host, row, comment = "shop.acme.test", "#removed bolt,8,HOST\n", "#deleted bolt/8/NOW\n"
	f := func(settings string, stays bool, files ...string) {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			texts := strings.NewReplacer("HOST", host+"=app.test", "NOW", time.Now().Add(time.Second).UTC().Format(time.RFC3339))
			write := func(rows string) {
				os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("name,id,hosts\nother,1,\n"+texts.Replace(rows)), 0o600)
			}
			write("acme,7,HOST\n")
			cfg := hostsConfig(t, dir, settings+"directory: {file: tenants.csv, max_shrink: 100%}")
			lb, err := newOffline(cfg)
			if err != nil {
				t.Fatal(err)
			}
			giveCertificate(t, lb, host, tenant.Who{ID: 7})
			for _, rows := range files {
				time.Sleep(2 * time.Second)
				write(rows)
				if err := lb.reloader.changeLocked(&change{old: cfg, next: cfg}, true); err != nil {
					t.Fatal(err)
				}
				lb.orders.review(nil, false)
			}
			if lb.certificates.WasIssuedOnDemand(host) != stays {
				t.Errorf("%s%q: the certificate stays: %t", settings, files, !stays)
			}
		})
	}
	f("", false, row+comment)
	f("", true, row) // it is only missing
	f("", true, "#removed bolt,8,\n"+comment)
	f("", true, row+"#removed bolt,8,\n"+comment)         // it has come back without the host
	f("", true, row+comment+"core,9,HOST\n", row+comment) // the next tenant is only missing
	f("own_hosts: {proof: true}, ", true, row+comment)
}

func TestCertificateEndsAfterUnseenTakeoverInStore(t *testing.T) {
	const host = "shop.acme.test"
	dir := t.TempDir()
	lb, err := newOffline(hostsConfig(t, dir, "directory: {store: true}"))
	if err != nil {
		t.Fatal(err)
	}
	lb.orders.restore(dir)
	defer lb.orders.folder.Close()
	lb.orders.Store.Accept()
	giveCertificate(t, lb, host, tenant.Who{ID: 7})
	if _, err := lb.tenants.stored.Change(t.Context(), stored.Change{Edit: func(d *stored.Draft) error {
		bolt, err := d.Create("bolt", 8, "")
		if err == nil {
			bolt.SetHost(host, "app.test")
			bolt.Delete()
		}
		return err
	}}); err != nil {
		t.Fatal(err)
	}
	for _, kind := range order.Kinds() {
		if kind.Tidy != nil {
			kind.Tidy(t.Context(), &lb.orders.Env)
		}
	}
	if lb.certificates.WasIssuedOnDemand(host) {
		t.Error("it outlives bolt")
	}
}
