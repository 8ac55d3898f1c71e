package operate

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/app/admin"
	"jetway/test/harness"
)

// TestRelease builds a release, starts its image as an ordinary user, and installs,
// upgrades and removes its packages. They use the usual ports, so this runs in a network
// of its own. In the long form, the packages go to a fresh Debian.
func TestRelease(t *testing.T) {
	harness.Thorough(t)
	release, root := os.Getenv("JETWAY_TEST_RELEASE"), os.Getenv("JETWAY_TEST_ROOT")
	if release == "" {
		t.Parallel()
		release, root = t.TempDir(), "/"
		mustOutput(t, "go", "-C", "../../release", "run", ".", "-out", release, "-only", "linux/"+runtime.GOARCH)
		if harness.Long() {
			root = t.TempDir()
			mustOutput(t, harness.RequireTool(t, "debootstrap"), "--variant=minbase", "--include=systemd,procps,logrotate,rpm", "bookworm", root)
		}
		harness.InNamespace(t, "JETWAY_TEST_RELEASE="+release, "JETWAY_TEST_ROOT="+root)
		return
	}
	t.Run("image", func(t *testing.T) { testImage(t, release) })
	t.Run("deb", func(t *testing.T) {
		left := testPackage(t, root, release, "dpkg --no-triggers --force-unsafe-io -i /run/release/*.deb", "dpkg --no-triggers -r jetway", "dpkg --no-triggers -P jetway")
		if left != "" {
			t.Errorf("a purge leaves %s", left)
		}
	})
	t.Run("rpm", func(t *testing.T) {
		testPackage(t, root, release, "rpm --force-debian --nodeps -U --replacepkgs /run/release/*.rpm", "rpm --force-debian -e jetway", "true")
	})
}

func mustOutput(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", command, err, out)
	}
	return string(out)
}

// testImage starts the container image as a container engine does.
func testImage(t *testing.T, release string) {
	layout, root := t.TempDir(), t.TempDir()
	mustOutput(t, "sh", "-c", `tar -xf "$1"/*-image.tar -C "$2"`, "sh", release, layout)
	read := func(name string, into any) {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(layout, name))
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var images []struct {
		Config string
		Layers []string
	}
	read("manifest.json", &images)
	var image struct {
		Config struct {
			User            string
			Env, Entrypoint []string
			Healthcheck     struct{ Test []string }
		}
	}
	read(images[0].Config, &image)
	mustOutput(t, "tar", "-xpzf", filepath.Join(layout, images[0].Layers[0]), "-C", root)
	command := func(args ...string) []string {
		return append(append(append([]string{"-i"}, image.Config.Env...), "/usr/sbin/chroot", "--userspec="+image.Config.User, root), args...)
	}
	start := time.Now()
	p := harness.StartTool(t, "env", command(image.Config.Entrypoint...)...)
	p.AwaitTCP("127.0.0.1:8280")
	took := time.Since(start)
	t.Logf("the image accepts clients %v after its start", took)
	if harness.Long() && took > time.Second {
		t.Error("this is longer than a second")
	}
	harness.EventuallyNil(t, "the probe of the image succeeds", func() error {
		out, err := exec.Command("env", command(image.Config.Healthcheck.Test[1:]...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if code := p.Stop(); code != 0 {
		t.Errorf("the image exits with %d", code)
	}
}

// packageScript starts systemd in a copy of the root folder $1, with the release $2 in
// /run/release. It starts no other services.
const packageScript = `mount --make-rprivate /
mount -t tmpfs tmpfs /mnt
mkdir /mnt/new /mnt/work /mnt/root
mount -t overlay overlay -o lowerdir="$1",upperdir=/mnt/new,workdir=/mnt/work /mnt/root
cd /mnt/root
rm -rf etc/jetway var/lib/jetway var/lib/jetway-member var/log/jetway
mount --rbind /dev dev
mount --rbind /sys sys
mount -t proc proc proc
mount -t tmpfs -o mode=755 tmpfs run
mkdir run/lock run/release run/units
mount --bind "$2" run/release
units run/units
pivot_root . mnt
umount -l /mnt
export container=test SYSTEMD_UNIT_PATH=/run/units:/etc/systemd/system:/usr/lib/systemd/system
exec /lib/systemd/systemd --system --unit=test.target --show-status=no --log-target=console`

// testPackage installs a package, uses it as an operator would, and removes it. It
// returns what is left in the end.
func testPackage(t *testing.T, root, release, install, remove, purge string) string {
	s := bootSystemd(t, packageScript, root, release)
	sh := func(command string) string { // without the environment of the test
		t.Helper()
		return s.mustRun("env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-c", command)
	}
	await := func(status int) {
		t.Helper()
		harness.EventuallyNil(t, fmt.Sprint("status ", status), func() error {
			req, _ := http.NewRequest("GET", "http://127.0.0.1:8280/", nil)
			req.Host, req.Close = "as.example.com", true
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			res.Body.Close()
			if res.StatusCode != status {
				return fmt.Errorf("status %d", res.StatusCode)
			}
			return nil
		})
	}
	sh(install)
	sh("systemd-analyze verify --man=no jetway.service jetway-member@shop.service")
	sh("cd /usr/lib/systemd/system && systemd-analyze security --no-pager --offline=true --threshold=30 jetway.service jetway-member@.service") // at most 3.0
	if version := sh("jetway version"); !strings.HasPrefix(version, "jetway "+admin.Release+"\n") || strings.Contains(version, "unknown") {
		t.Errorf("the program does not know its version or commit:\n%s", version)
	}
	sh("systemctl enable --now jetway") // with the configuration of the package
	await(http.StatusNotFound)
	sh("jetway check -W && test -s /usr/share/doc/jetway/docs/configuration.md")
	sh(`cd /usr/share/doc/jetway/docs && ls $(grep -oh '](\.\./[^)#]*' *.md | cut -c3-)`) // the links that leave this folder
	conf, err := os.ReadFile("../../loadbalancer.conf")                                   // it has gossip, and names tenants.csv
	if err != nil {
		t.Fatal(err)
	}
	sh("cat > /etc/jetway/loadbalancer.conf <<'END'\n" + string(conf) + "END\nsystemctl reload jetway && jetway tenants add acme.com")
	await(http.StatusServiceUnavailable)
	member := fmt.Sprintf(`{domain: as.shared.domain, http: %d, gossip: {join: ["127.0.0.1:7946"]}}`, harness.StartMember(t, "m", nil).Port)
	sh("echo '" + member + "' > /etc/jetway/members/shop.conf; systemctl enable --now jetway-member@shop")
	await(http.StatusOK)

	// Jetway can use what root adds, and can change its configuration. An upgrade keeps
	// both, and refuses no client.
	sh(`cd /etc/jetway && jetway keygen gossip --out gossip.key && test $(stat -c %U gossip.key) = jetway`)
	sh(`sed 's|^loadbalancer:|&\n  access_log: {path: /var/log/jetway/access.log}|' /etc/jetway/loadbalancer.conf > /run/new.conf && jetway apply -c /run/new.conf`)
	load := []*harness.Load{harness.StartLoad(t, "", "127.0.0.1:8280", "GET / HTTP/1.1\r\nHost: as.example.com\r\n\r\n", 4, 10*time.Millisecond),
		harness.StartLoad(t, "", "127.0.0.1:8280", "GET / HTTP/1.1\r\nHost: as.example.com\r\nConnection: close\r\n\r\n", 4, 10*time.Millisecond)}
	before := sh("systemctl show -P MainPID jetway")
	sh(install)
	if after := sh("systemctl show -P MainPID jetway"); after == before {
		t.Error("the old program still runs after an upgrade")
	}
	sh("grep -q acme.com /etc/jetway/tenants.csv && grep -q access.log /etc/jetway/loadbalancer.conf")
	sh("logrotate --force /etc/logrotate.d/jetway")
	for _, l := range load {
		l.Reach(t, l.Done.Load()+50)
		l.StopGood(t, "client during an upgrade")
	}
	harness.EventuallyNil(t, "Jetway writes a new log file after a rotation", func() error {
		_, err := s.run("sh", "-c", "test -s /var/log/jetway/access.log -a -s /var/log/jetway/access.log.1")
		return err
	})

	const find = "find /etc /usr/bin /usr/lib/systemd /usr/share /var/lib/jetway /var/lib/jetway-member /var/log -name '*jetway*' 2>/dev/null || true"
	const state = "cd /var/lib/jetway && cat lb1/node lb1/cookie.key"
	stored := sh(state)
	sh(remove)
	if sh(state) != stored {
		t.Error("the removal has changed the state")
	}
	for line := range strings.Lines(sh(find)) {
		if !strings.HasPrefix(line, "/etc/jetway") && !strings.HasPrefix(line, "/etc/logrotate.d/") && !strings.HasPrefix(line, "/var/log/") && !strings.HasPrefix(line, "/var/lib/jetway") {
			t.Errorf("after the removal there is still %s", line)
		}
	}
	if out := sh("ls /etc/jetway"); !strings.Contains(out, "gossip.key") || !strings.Contains(out, "loadbalancer.conf") {
		t.Errorf("the removal leaves only %s", out)
	}
	sh(purge)
	return sh(find + "; getent passwd jetway || true")
}
