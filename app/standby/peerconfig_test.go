package standby

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestConfigState: the hashes decide whether two configurations differ, and the
// epochs which one is newer.
func TestConfigState(t *testing.T) {
	a, b := "1", "2"
	f := func(theirs string, own, epoch uint64, want string) {
		t.Helper()
		if got := configState(&Status{ConfigVersion: a, ConfigEpoch: own}, &Status{ConfigVersion: theirs, ConfigEpoch: epoch}); got != want {
			t.Errorf("epochs %d and %d: %q, want %q", own, epoch, got, want)
		}
	}
	f(a, 1, 2, ConfigSame) // written again, or copied
	f(b, 1, 2, ConfigNewer)
	f(b, 2, 1, ConfigOlder)
	f(b, 2, 2, ConfigOther)
	f(b, 2, 0, ConfigOther) // a version of Jetway that does not send it
	f("", 2, 1, ConfigUnknown)
}

// TestDifferingConfigs: each load balancer names the peers with another
// configuration.
func TestDifferingConfigs(t *testing.T) {
	view := func(name, version, state string) PeerView {
		return PeerView{Name: name, Connected: true, Status: Status{Version: "v1", ConfigVersion: version}, SameConfig: state == ConfigSame, ConfigState: state}
	}
	all := []PeerView{view("lb2", "aa", ConfigSame), view("lb3", "bb", ConfigNewer), view("lb4", "cc", ConfigNewer), {Name: "lb5", Connected: true}}
	all[2].Connected = false
	if list := WithOtherConfig(all); len(list) != 1 || list[0] != "lb3 has version bb (newer)" {
		t.Errorf("%q", list)
	}
	if got := WithNewerConfig(all); got != "lb3 has a newer configuration" {
		t.Errorf("%q", got)
	}
}

func TestPartsThatDiffer(t *testing.T) {
	own := map[string]string{"listener http": "a", "listener https": "b", "tenants file": "c", "loadbalancer.limits": "d", "loadbalancer.timeouts": ""}
	f := func(theirs map[string]string, want ...string) {
		t.Helper()
		if got := partsThatDiffer("lb1", "lb2", own, theirs); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(own)
	f(map[string]string{"listener http": "a", "tenants file": "d", "service app": "e", "loadbalancer.limits": "d", "loadbalancer.timeouts": "x"},
		"listener https exists only on lb1", "loadbalancer.timeouts differs", "service app exists only on lb2", "tenants file differs")
	other := maps.Clone(own) // of a version that does not know the limits, but has a new key
	delete(other, "loadbalancer.limits")
	other["loadbalancer.new"] = "x"
	f(other)
	own["membership.static"], other["membership.static"] = "a", "b"
	f(other, "members or membership.static differs")
}

// TestFullWarning: the warning about a full state ends some time after the state was full.
func TestFullWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Mesh{cfg: Config{Listen: "127.0.0.1:7947"}}
		m.noteFull("overrides")
		if len(m.Warnings()) != 1 {
			t.Error("no warning")
		}
		time.Sleep(fullWarningTime)
		if list := m.Warnings(); len(list) != 0 {
			t.Errorf("still warns: %q", list)
		}
	})
}
