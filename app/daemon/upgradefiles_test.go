package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"jetway/app/config"
)

// TestFilesThatChangeAfterTheStart: a new process takes over only with a tenants file that the old one would have loaded.
func TestFilesThatChangeAfterTheStart(t *testing.T) {
	const whole = "name,id,active\na,1,true\nb,2,false\nc,3,true\n"
	conf := strings.Replace(reloadConf, "name: lb1", "name: lb1\n  state_dir: .", 1)
	for _, c := range []struct{ read, confNow, want string }{
		{read: whole + "d,4,true\n"},
		{read: "name,id\na,1\nb,2\nc,3\n", want: "lost its column"},
		{read: "name,id,active\na,1,true\n", want: "max_shrink"},
		{read: whole, confNow: conf + "# later\n", want: "the configuration has changed"},
	} {
		f := newReloadFixture(t)
		f.write("lb.conf", conf)
		f.write("tenants.csv", whole)
		old, err := f.load()
		if err := errors.Join(err, old.current.Load().SaveCopy()); err != nil {
			t.Fatal(err)
		}
		f.write("tenants.csv", c.read)
		next, err := f.load()
		if err != nil {
			t.Fatal(err)
		}
		f.write("tenants.csv", whole+"later,9,true\n")
		f.write("lb.conf", cmp.Or(c.confNow, conf))
		if err := next.checkFilesOfStart(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: %v, want %q", c.read, err, c.want)
		}
	}
}

// load returns the reloader of another process with these files.
func (f *reloadFixture) load() (*reloader, error) {
	cfg, err := config.Load(f.path)
	if err != nil {
		return nil, err
	}
	lb, err := newOffline(cfg)
	if err != nil {
		return nil, err
	}
	return lb.reloader, nil
}
