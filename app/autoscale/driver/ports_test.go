package driver

import (
	"syscall"
	"testing"

	"jetway/balancer"
	"jetway/test/harness"
)

// TestPortOfEndedProcess: an announcement that outlives its application must not lead to the process of another cluster.
func TestPortOfEndedProcess(t *testing.T) {
	t.Parallel()
	f := func(script string, isListed bool) {
		t.Helper()
		d := processOf(t, t.TempDir(), "/bin/sh", "-c", script)
		d.table.isListed = func(domain, _ string) bool { return isListed && domain == testKey().Domain }
		if _, err := d.Start(t.Context(), startOrder(ownOrders(), 1)); err != nil {
			t.Fatal(err)
		}
		first := d.table.all()[0]
		<-first.ended
		if !isListed {
			defer syscall.Kill(-first.PID, syscall.SIGKILL)
			harness.Eventually(t, "the rest of the group runs", func() bool { has, _ := first.hasLeftProcesses(); return has })
		}
		d.cfg.Command = []string{"true"}
		portFor := func(domain, subDomain string) uint16 {
			o := NewOrder(balancer.ClusterID{Domain: domain, SubDomain: subDomain}, ActionStart, ownOrders())
			o.Count = 1
			if _, err := d.Start(t.Context(), o); err != nil {
				return 0
			}
			all := d.table.all()
			<-all[len(all)-1].ended
			return all[len(all)-1].Port
		}
		d.cfg.Ports.First = first.Port
		if port := portFor(first.Domain, first.SubDomain); port <= first.Port {
			t.Errorf("port %d, although others than %d are free", port, first.Port)
		}
		d.cfg.Ports.Last = first.Port
		if other, mgt := portFor("other", first.SubDomain), portFor(first.Domain, "mgt"); other != 0 || mgt != 0 {
			t.Errorf("other clusters got the ports %d and %d", other, mgt)
		}
		if port := portFor(first.Domain, first.SubDomain); port != first.Port {
			t.Errorf("its own cluster got %d, and not the last port", port)
		}
	}
	f("sleep 60 &", false) // the agent has survived
	f("true", true)        // the agent was killed too, and gossip still has the member
}

func TestListedProcessIsRemembered(t *testing.T) {
	table := &processTable{isListed: func(_, member string) bool { return member == "listed" }, children: []*child{{Member: "listed", Dead: true}}}
	for range deadChildrenMax + 1 {
		table.children = append(table.children, &child{Dead: true})
	}
	if table.saveLocked(); len(table.children) != deadChildrenMax || table.children[0].Member != "listed" {
		t.Errorf("%d are left, the first is %q", len(table.children), table.children[0].Member)
	}
}
