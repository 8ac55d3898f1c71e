package database

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

func (p *pod) upgradeTo(conf string) {
	p.t.Helper()
	p.WriteFile(p.t, "loadbalancer.conf", conf)
	if out, err := p.Upgrade(p.t); err != nil {
		p.t.Fatal(out, err)
	}
}

// TestLeavingAfterUpgrade: the heir also gets the requests that the old process still has.
func TestLeavingAfterUpgrade(t *testing.T) {
	harness.Thorough(t)
	f, arrived := newFleet(t, ""), make(chan struct{}, 1)
	f.member = harness.StartMember(t, "silent", func(*harness.MemberConn, *harness.Request) {
		arrived <- struct{}{}
		<-t.Context().Done()
	}).Port
	a := f.launch()
	settle(a)
	b := f.launch()
	settle(b, a)
	_, key := a.signUp("acme", "")
	go b.get("acme", key)
	<-arrived
	b.awaitReady().upgradeTo(b.conf)
	b.Stop()
	a.expectBill("acme", 1)
}

// TestUpgradeToOtherNameAndFolder: no bill waits for the old name, and none is too low without a word.
func TestUpgradeToOtherNameAndFolder(t *testing.T) {
	harness.Thorough(t)
	a := newFleet(t, "").start()
	settle(a)
	_, key := a.signUp("acme", "")
	folder := t.TempDir()
	conf := func(name string) string {
		return strings.Replace(a.conf, "name: pod1", fmt.Sprintf("name: %s\n  state_dir: %q", name, folder), 1)
	}
	a.upgradeTo(conf("pod1"))
	a.expect(2, "acme", key, 200)
	if r := a.expectBill("acme", 2); !strings.Contains(r.text, "can lack usage") {
		t.Errorf("the bill has no warning: %s", r.text)
	}
	a.upgradeTo(conf("other"))
	harness.EventuallyNil(t, "the bill is whole", func() error {
		if r := a.must("GET", "/usage?from=2020-01", ""); len(r.Missing) > 0 || r.Total.Requests != 2 {
			return fmt.Errorf("%s", r.text)
		}
		return nil
	})
}
