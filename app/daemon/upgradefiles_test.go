package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestCatchUpBeforeTakeover: a new process takes over with the files as they are, or not at all.
func TestCatchUpBeforeTakeover(t *testing.T) {
	harness.Thorough(t)
	const whole = "name,id,active\nacme.com,7,true\nb,2,false\nc,3,true\nd,4,true\n"
	for _, c := range []struct{ read, now, confNow, want string }{
		{read: whole, now: whole + "e,5,true\n"},
		{read: whole, now: strings.Replace(whole, "acme.com,7,true", "acme.com,7,false", 1)},
		{read: "name,id\nacme.com,7\nb,2\nc,3\nd,4\n", now: whole},
		{read: "name,id,active\nacme.com,7,true\n", now: whole},
		{read: whole, now: "name,id,active\nacme.com,7,true\n", want: "max_shrink"},
		{read: whole, now: whole, confNow: reloadConf + "# later\n", want: "the configuration has changed"},
	} {
		f := newReloadFixture(t)
		f.write("tenants.csv", c.read)
		if err := f.reload("SIGHUP"); err != nil {
			t.Fatal(err)
		}
		hash := f.current.Load().TenantsFileHash()
		f.write("tenants.csv", c.now)
		os.Chtimes(filepath.Join(filepath.Dir(f.path), "tenants.csv"), time.Time{}, time.Now().Add(-restTime))
		if c.confNow != "" {
			f.write("lb.conf", c.confNow)
		}
		err := f.catchUpBeforeTakeover()
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: %v, want %q", c.now, err, c.want)
		}
		if err == nil && f.current.Load().TenantsFileHash() == hash {
			t.Errorf("it takes over with %q, not with %q", c.read, c.now)
		}
	}
}
