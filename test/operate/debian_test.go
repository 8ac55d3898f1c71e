package operate

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestDebian follows the packages through their life on a Debian with all its usual services: the last release, an upgrade
// under load, a crash, reboots, the way back, and the removal. TestRelease is its short form.
func TestDebian(t *testing.T) {
	harness.LongOnly(t)
	dir := os.Getenv("JETWAY_TEST_DEBIAN")
	if dir == "" {
		harness.InNamespace(t, "JETWAY_TEST_DEBIAN="+prepareDebian(t))
		return
	}
	d := &debian{t: t, root: filepath.Join(dir, "root"), group: fmt.Sprint("jetway-test", os.Getpid()),
		shared: harness.StartMember(t, "shared", nil), private: harness.StartMember(t, "private", nil)}
	d.boot()
	t.Cleanup(d.removeGroup)
	defer d.shutDown("poweroff")

	d.install("last")
	_, cert, key := harness.Certificate(t, "*.app.test")
	d.write("pair.pem", cert+key)
	d.write("tenants.csv", "name,id\n")
	d.write("loadbalancer.conf", fmt.Sprintf(debianConf, d.shared.Port, d.private.Port))
	d.sh("jetway tenants add acme --plan pro && jetway tenants add bolt --plan pro && runuser -u jetway -- jetway tenants add tiny --plan free")
	d.sh("systemctl enable --now jetway && jetway move acme --to private")
	d.expect("tiny", "200")
	d.check("with the last release")

	d.underLoad("an upgrade", func() { d.replace("this") })
	d.underLoad("a restart and a rotation", func() {
		d.sh("systemctl restart jetway && systemctl reload jetway && logrotate --force /etc/logrotate.conf")
	})
	d.sh("jetway check -W && test -s /var/log/jetway/access.log -a -s /var/log/jetway/access.log.1")
	d.reboot()
	d.check("after a reboot")

	// A broken file stops neither a running Jetway, nor one that starts after an accident.
	const mend = "cp /root/good.conf /etc/jetway/loadbalancer.conf"
	d.sh("cp /etc/jetway/loadbalancer.conf /root/good.conf && systemctl restart jetway") // a crash would lose the last usage
	d.await("grep -qx runs /var/lib/jetway/*/last-start")                                // a moment after the start
	d.sh("echo 'x: {' >> /etc/jetway/loadbalancer.conf && ! systemctl reload jetway")
	d.await("journalctl -u jetway | grep -q 'loadbalancer.conf:.*not closed'")
	d.sh("kill -9 $(systemctl show -P MainPID jetway)")
	d.await("test $(systemctl show -P NRestarts jetway) = 1 && jetway health")
	d.check("after a crash with a broken file")
	d.reboot()
	d.check("after a reboot with a broken file")
	d.sh("! systemctl restart jetway && " + mend)
	d.await("systemctl is-active jetway")

	// A package does not apply a change that waits for the operator.
	d.sh("sed -i '/domain: shared/d' /etc/jetway/loadbalancer.conf")
	d.await("jetway status | grep -q 'not in use yet'")
	if out := d.install("this"); !strings.Contains(out, "waits for you") {
		t.Errorf("the package does not say why the previous version runs:\n%s", out)
	}
	d.check("after an upgrade with a large change")
	d.sh(mend + " && systemctl reload jetway")

	d.underLoad("going back", func() { d.replace("last") })
	d.underLoad("a second upgrade", func() { d.replace("this") })
	d.sh("systemctl stop jetway")
	d.install("last")
	d.sh("systemctl start jetway")
	d.check("after going back while stopped")

	d.replace("this")
	d.sh("apt-get remove -y jetway && ! systemctl is-active jetway && logrotate --force /etc/logrotate.conf")
	d.install("this")
	d.sh("systemctl enable --now jetway")
	d.check("after a removal and an installation")

	d.purge()
	d.install("this")
	d.sh("jetway check -W && runuser -u jetway -- test -w /var/log/jetway && systemctl enable --now jetway")
	d.reboot()
	d.sh("curl -s http://127.0.0.1:8280/ | grep -q 'Jetway is running'")
	d.purge()
}

// debianConf has only keys that the last release knows.
const debianConf = `loadbalancer:
  listeners: [{address: ":80"}, {address: ":443", tls: {certificates: [{cert_file: pair.pem, key_file: pair.pem}]}}]
  access_log: {path: /var/log/jetway/access.log}
membership:
  static:
    - {domain: shared, host: 127.0.0.1, http: %d}
    - {domain: private, host: 127.0.0.1, http: %d}
tenants:
  identify: [{host: "{tenant}.app.test"}]
  directory: {file: tenants.csv}
  plans: {free: {monthly_quota: {requests: 1}}, pro: {}}
services:
  app: {hosts: ["*.app.test"], domains: {shared: {}, private: {tenant_range: "9000"}}}
`

// prepareDebian returns a folder with a Debian in root/, which has the packages in /srv/last and /srv/this.
func prepareDebian(t *testing.T) string {
	if os.Geteuid() != 0 {
		t.Skip("systemd needs root")
	}
	last, dir := harness.LastCommit(t), t.TempDir()
	root, clone := filepath.Join(dir, "root"), filepath.Join(dir, "last")
	mustOutput(t, harness.RequireTool(t, "debootstrap"), "--variant=minbase", "--include=systemd,systemd-sysv,dbus,logrotate,curl", "bookworm", root)
	mustOutput(t, "git", "clone", "--quiet", "--shared", "../..", clone)
	mustOutput(t, "git", "-C", clone, "checkout", "--quiet", last)
	for name, source := range map[string]string{"last": clone, "this": "../.."} {
		mustOutput(t, "go", "-C", source+"/release", "run", ".", "-out", filepath.Join(root, "srv", name), "-only", "linux/"+runtime.GOARCH)
	}
	return dir
}

// debianScript boots the root folder $1 in the new control group $2. All its services start, so they get neither the devices of
// this machine nor the right to change settings of its kernel. test.target stands for the whole boot.
const debianScript = `mount --make-rprivate /
mount --bind "$1" "$1"
cd "$1"
printf '[Unit]\nRequires=multi-user.target\nAfter=multi-user.target\n' > etc/systemd/system/test.target
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t cgroup2 cgroup2 sys/fs/cgroup
mkdir sys/fs/cgroup/$2
echo $$ > sys/fs/cgroup/$2/cgroup.procs
umount sys/fs/cgroup
pivot_root . mnt
umount -l /mnt
exec env -i container=test /usr/bin/unshare --cgroup /bin/sh -c \
  'mount -t cgroup2 cgroup2 /sys/fs/cgroup && exec /lib/systemd/systemd --unit=test.target'`

// debian is a container with Debian, and the members of its Jetway.
type debian struct {
	*systemd
	t               *testing.T
	root, group     string
	shared, private *harness.TestMember
}

func (d *debian) boot() { d.systemd = bootSystemd(d.t, debianScript, d.root, d.group) }

// shutDown ends the container by the command poweroff or reboot.
func (d *debian) shutDown(command string) {
	d.run("systemctl", command) // the shutdown can end the command too
	harness.Eventually(d.t, "the end of the container", func() bool {
		select {
		case <-d.off:
			return true
		default:
			return false
		}
	})
}

func (d *debian) removeGroup() {
	mustOutput(d.t, "unshare", "--mount", "--cgroup", "sh", "-c", `mount -t cgroup2 cgroup2 "$0" && find "$0/$1" -depth -type d -delete`, d.root+"/mnt", d.group)
}

func (d *debian) reboot() {
	d.shutDown("reboot")
	d.removeGroup()
	d.boot()
	d.sh("systemctl is-active jetway")
}

// shell returns the arguments that run a command without the environment of the test.
func shell(command string) []string {
	return []string{"env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-c", command}
}

func (d *debian) sh(command string) string {
	d.t.Helper()
	return d.mustRun(shell(command)...)
}

func (d *debian) await(command string) {
	d.t.Helper()
	harness.EventuallyNil(d.t, command, func() error {
		_, err := d.run(shell(command)...)
		return err
	})
}

func (d *debian) write(name, text string) {
	d.sh("cd /etc/jetway && cat > " + name + " <<'END'\n" + text + "END\nchown jetway " + name)
}

func (d *debian) install(release string) string {
	d.t.Helper()
	return d.sh("apt-get install -y --reinstall --allow-downgrades /srv/" + release + "/*.deb")
}

// replace installs a package, whose program must take over from the running one.
func (d *debian) replace(release string) {
	d.t.Helper()
	d.install(release)
	d.sh("test /proc/$(systemctl show -P MainPID jetway)/exe -ef /usr/bin/jetway")
}

func (d *debian) purge() {
	d.t.Helper()
	d.sh("apt-get purge -y jetway")
	if left := d.sh("find /etc /run /usr /var -name '*jetway*'; grep jetway /etc/passwd /etc/group; systemctl --failed --no-legend"); left != "" {
		d.t.Errorf("a purge leaves %s", left)
	}
}

// expect sends a request of a tenant with HTTPS.
func (d *debian) expect(tenant, status string) {
	d.t.Helper()
	if got := d.sh("curl -sk -o /dev/null -w '%{http_code}' --connect-to ::127.0.0.1: https://" + tenant + ".app.test/"); got != status {
		d.t.Fatalf("%s gets status %s, want %s", tenant, got, status)
	}
}

// underLoad makes a change in which no request may fail.
func (d *debian) underLoad(what string, change func()) {
	d.t.Helper()
	loads := []*harness.Load{
		harness.StartLoad(d.t, "", "127.0.0.1:80", "GET / HTTP/1.1\r\nHost: acme.app.test\r\n\r\n", 4, 20*time.Millisecond),
		harness.StartLoad(d.t, "", "127.0.0.1:80", "GET / HTTP/1.1\r\nHost: bolt.app.test\r\nConnection: close\r\n\r\n", 1, 0)}
	for _, l := range loads {
		l.Reach(d.t, 50)
	}
	change()
	for _, l := range loads {
		l.Reach(d.t, l.Done.Load()+50)
		l.StopClean(d.t)
	}
	d.t.Logf("%s: %d requests", what, loads[0].Done.Load()+loads[1].Done.Load())
	d.check("after " + what)
}

// check fails unless the move and the used quota still count, and the bill has exactly the requests that the members have got.
func (d *debian) check(when string) {
	d.t.Helper()
	d.expect("acme", "200")
	d.expect("bolt", "200")
	d.expect("tiny", "429")
	served := map[string]int{}
	for _, r := range append(d.shared.Requests(), d.private.Requests()...) {
		tenant := strings.Join(harness.Values(r.Fields, "X-Tenant-Name"), ",")
		if (tenant == "acme") != (r.Member == "private") {
			d.t.Fatalf("%s, %q has reached the member %s", when, tenant, r.Member)
		}
		served[tenant]++
	}
	harness.EventuallyNil(d.t, "the bill "+when, func() error {
		if bill := servedIn(d.t, d.sh("jetway usage --from "+lastMonth()+" -o csv 2>/dev/null")); !maps.Equal(bill, served) {
			return fmt.Errorf("it has %v, and the members have got %v", bill, served)
		}
		return nil
	})
}
