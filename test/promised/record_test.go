package promised

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

const certificateLife = 25 * 365 * 24 * time.Hour

const sampleConfig = `loadbalancer:
  state_dir: state
  admin: {address: "127.0.0.1:%d"}
  listeners:
    - {address: "127.0.0.1:%d", public_port: 80}
%smembership:
  gossip: {bind: "127.0.0.1:%d", key_file: gossip.key}
  static:
    - {id: w1, domain: shop, host: 127.0.0.1, http: %d}
    - {id: w2, domain: shop, host: 127.0.0.1, http: %d}
    - {id: w1, domain: learn, host: 127.0.0.1, http: %[5]d}
    - {id: w2, domain: learn, host: 127.0.0.1, http: %[6]d}
    - {id: w1, domain: jet, host: 127.0.0.1, http: %[5]d}
    - {id: w1, domain: next2, host: 127.0.0.1, http: %[5]d}
  exec:
    - {name: cloud, command: [echo, '[{"id": "e1", "domain": "signed", "host": "127.0.0.1", "http": %[5]d, "weight": 3, "zone": "a", "port_mapping": {"8281": 9768}}]']}
tenants:
  directory: {file: tenants.csv}
  plans: {gold: {tenant_rate: 100}, basic: {}}
services:
  shop: {hosts: [shop.test], domains: {shop: {}, jet: {tenant_range: "42"}}}
  learn: {hosts: ["*.learn.test"], affinity: {mode: learn, timeout: 1h}, domains: {learn: {}}}
  signed: {hosts: ["*.signed.test"], require_signature: {public_key_file: domain.pub}, domains: {signed: {}}}
  next: {hosts: ["*.next.test"], domains: {next: {}, next2: {tenant_range: "99"}}}
  sized: {hosts: ["*.sized.test"], domains: {sized: {autoscale: {scale_down_delay: 7m, driver: {process: {command: [sleep, "240"]}}}}}}
  paused: {hosts: ["*.paused.test"], domains: {paused: {autoscale: {driver: {exec: {start: ["false"], stop: ["true"]}}}}}}
`

// TestRecord makes the sample of a release with its own program. It needs three minutes, in which five
// starts of members fail.
//
//	JETWAY_RECORD=1.2.0 JETWAY_BINARY=$PWD/jetway go test -run Record -parallel 8 ./test/promised
func TestRecord(t *testing.T) {
	release := os.Getenv("JETWAY_RECORD")
	if release == "" {
		t.Skip("JETWAY_RECORD is not set")
	}
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	try := func(args string) (string, error) {
		c := exec.Command(harness.Binary(t), strings.Fields(args)...)
		c.Dir = dir
		out, err := c.CombinedOutput()
		return string(out), err
	}
	run := func(args string) string {
		t.Helper()
		out, err := try(args)
		if err != nil {
			t.Fatalf("jetway %s: %v\n%s", args, err, out)
		}
		return out
	}
	await := func(args, want string) {
		t.Helper()
		for end := time.Now().Add(4 * time.Minute); ; time.Sleep(time.Second) {
			if out, _ := try(args); strings.Contains(out, want) {
				return
			} else if time.Now().After(end) {
				t.Fatalf("jetway %s lacks %q:\n%s", args, want, out)
			}
		}
	}
	app := func(name string) int {
		return harness.StartMember(t, name, func(c *harness.MemberConn, _ *harness.Request) {
			c.Send("HTTP/1.1 200 OK\r\nSet-Cookie: JSESSIONID=0123456789abcdef0123456789abcdef\r\nContent-Length: 2\r\n\r\n" + name)
		}).Port
	}
	port, pool := harness.FreePort(t), harness.FreePort(t)
	secure := harness.FreePort(t)
	ca := harness.StartPebbleWithLife(t, certificateLife, port, secure)
	write("ca.pem", ca.CA)
	https := fmt.Sprintf("    - {address: \"127.0.0.1:%d\", public_port: 443, tls: {}}\n  acme: {directory: %q, ca_file: ca.pem}\n", secure, ca.Directory)
	write("loadbalancer.conf", fmt.Sprintf(sampleConfig, harness.FreePort(t), port, https, pool, app("w1"), app("w2")))
	for _, args := range []string{"keygen gossip --out gossip.key", "keygen gossip --out rotated.key", "keygen domain --out domain.key",
		"tenants add acme.com --plan gold", "tenants add jet.com --id 42 --plan basic", "tenants add off.com --inactive --plan basic", "tenants add gone.com --plan basic", "tenants remove gone.com"} {
		run(args)
	}
	const member = " --domain signed --node n1 --host 127.0.0.1 --http 9763"
	write("signature", run("sign --key-file domain.key"+member))
	lb := harness.StartToolIn(t, dir, harness.Binary(t), "run")
	harness.StartToolIn(t, dir, harness.Binary(t), strings.Fields("member --drain-wait 0s --signature-file signature --key-file gossip.key --join "+harness.Loopback(pool)+member)...)
	await("members", "n1")
	for _, args := range []string{"gossip keys install rotated.key", "gossip keys use rotated.key", "scale sized 2"} {
		run(args)
	}
	run("move acme.com --to jet")
	await("certificates", "valid")
	for _, args := range []string{"tenants add cut.com --id 50 --plan basic", "tenants add held.com --plan basic", "reload", "move cut.com --to jet --cutover -- true", "tenants state cut.com suspended --service learn --status 402",
		"tenants pause held.com", "maintenance on signed --message Soon. --allow-from 10.0.0.0/8", "release start next --to next2 --percent 10 --tenants acme.com", "weight learn/w2 7",
		"tenants key revoke " + strings.Repeat("ab", 32)} {
		run(args)
	}
	await("scale -o json", `"alarm": true`)
	run("drain shop/w1")
	run("drain learn/w1")
	for file, host := range map[string]string{"cookie": "shop.test", "learned": "a.learn.test"} { // both are on w2
		c := harness.Dial(t, harness.Loopback(port))
		c.Send("GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n")
		r, err := c.Await("GET", harness.ClientTimeout)
		if err != nil {
			t.Fatal(err)
		}
		var cookies []string
		for _, header := range harness.Values(r.Fields, "Set-Cookie") {
			cookies = append(cookies, strings.Split(header, ";")[0])
		}
		write(file, strings.Join(cookies, "; ")+"\n")
	}
	record, _ := os.ReadFile(filepath.Join(dir, "state/last-start")) // after the stop, it has the ID of this boot
	if lb.Stop(); record != nil {
		write("state/last-start", strings.ReplaceAll(string(record), dir, "/etc/jetway"))
	}
	write("time", time.Now().UTC().Format(time.RFC3339)+"\n")
	keepSample(t, dir, release)
}

// keepSample copies a folder to testdata.
func keepSample(t *testing.T, dir, name string) {
	filepath.WalkDir(dir, func(file string, _ fs.DirEntry, _ error) error {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), os.TempDir()) {
			t.Errorf("%s has a path of this machine", file)
		}
		return nil
	})
	if err := os.CopyFS(filepath.Join("testdata", name), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
}
