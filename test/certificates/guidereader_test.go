package certificates

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"time"

	"jetway/test/harness"
)

// reader does what docs/guide.md says, one example after the other. It stands in for systemctl, ssh and scp. Only these things
// differ from the page: the authority, the DNS provider, the customer's zone, the month, the time of a release's step, and the root folder.
type reader struct {
	*internet
	examples      []example // that are still to come
	sections      map[string]string
	tools         string // folder with jetway, and the settings of curl
	roots         *x509.CertPool
	first, second *machine
}

type example struct{ heading, language, text string }

// machine has the package of Jetway.
type machine struct {
	*reader
	root, runtimeDir string
	enter            []string // command that enters its network
	service          *harness.Process
}

func newReader(in *internet) *reader {
	t := in.t
	page, err := os.ReadFile("../../docs/guide.md")
	if err != nil {
		t.Fatal(err)
	}
	r, heading := &reader{internet: in, sections: map[string]string{}, tools: t.TempDir(), roots: in.pebble.Roots()}, ""
	for _, m := range regexp.MustCompile("(?ms)^## ([^\n]*)|^```(\\w*)\n(.*?)^```").FindAllStringSubmatch(string(page), -1) {
		if m[1] != "" {
			heading = m[1]
		} else {
			r.examples = append(r.examples, example{heading, m[2], m[3]})
		}
	}
	if err := os.Symlink(harness.Binary(t), r.tools+"/jetway"); err != nil {
		t.Fatal(err)
	}
	r.write(r.tools+"/pebble.pem", in.pebble.CA)
	r.write(r.tools+"/root.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: in.pebble.Root().Raw})))
	r.write(r.tools+"/.curlrc", "silent\nshow-error\nnoproxy = \"*\"\nconnect-to = \"::10.0.0.4:\"\ncacert = "+r.tools+"/root.pem\n")

	other := fmt.Sprint("jw-guide-", os.Getpid())
	t.Cleanup(func() { exec.Command("ip", "netns", "del", other).Run() })
	for _, args := range []string{"netns add " + other, "link add eth0 type veth peer name eth0 netns " + other, "link set eth0 up",
		"addr add 10.0.0.4/24 dev eth0", "addr add 10.0.0.21/24 dev eth0", "addr add 10.0.0.22/24 dev eth0", "addr add 10.0.0.31/24 dev eth0",
		"-n " + other + " addr add 10.0.0.5/24 dev eth0", "-n " + other + " link set lo up", "-n " + other + " link set eth0 up"} {
		if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v %s", args, err, out)
		}
	}
	r.first, r.second = r.newMachine(), r.newMachine("ip", "netns", "exec", other)
	return r
}

func (r *reader) newMachine(enter ...string) *machine {
	m := &machine{reader: r, root: r.t.TempDir(), runtimeDir: r.t.TempDir(), enter: enter}
	for _, dir := range []string{"/etc/jetway", "/var/lib/jetway", "/root"} {
		if err := os.MkdirAll(m.root+dir, 0o700); err != nil {
			r.t.Fatal(err)
		}
	}
	return m
}

func (r *reader) write(path, content string) {
	r.t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// take returns the next example, which must be of this kind.
func (r *reader) take(heading, language string) string {
	r.t.Helper()
	if len(r.examples) == 0 || r.examples[0].heading != heading || r.examples[0].language != language {
		r.t.Fatalf("the test expects %s under %q, but the page goes on with %.80q", language, heading, r.examples)
	}
	text := r.examples[0].text
	r.examples = r.examples[1:]
	return text
}

// edit puts the sections of the next example into the file of the first machine, and returns the example.
func (r *reader) edit(heading string) string {
	r.t.Helper()
	text := r.take(heading, "yaml")
	r.save(text)
	return text
}

func (r *reader) save(sections string) {
	for _, m := range regexp.MustCompile(`(?m)^(\w+):\n(?: .*\n)+`).FindAllStringSubmatch(sections, -1) {
		r.sections[m[1]] = m[0]
	}
	file := strings.Replace(r.file(), "dns: {route53: {}}}", fmt.Sprintf("directory: %q, ca_file: %s/pebble.pem, dns: {rfc2136: {server: %s, key_name: jetway, key: %q}}}\n  resolvers: [%q]",
		r.pebble.Directory, r.tools, nameServer, tsigKey, r.resolver), 1)
	r.write(r.first.root+"/etc/jetway/loadbalancer.conf", file)
}

// file returns the configuration as a reader of the page has it now.
func (r *reader) file() string {
	return r.sections["loadbalancer"] + r.sections["standby"] + r.sections["tenants"] + r.sections["services"]
}

// run runs the commands of the next example on the first machine. Their output must match all patterns.
func (r *reader) run(heading string, patterns ...string) string {
	r.t.Helper()
	return r.first.run(r.take(heading, "sh"), patterns...)
}

func (m *machine) run(commands string, patterns ...string) (out string) {
	m.t.Helper()
	for line := range strings.Lines(strings.ReplaceAll(commands, "\\\n", "")) {
		out += m.runLine(strings.TrimSpace(line))
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			m.t.Fatalf("%s\nprints nothing like %q:\n%s", commands, pattern, out)
		}
	}
	return out
}

func (m *machine) runLine(line string) string {
	m.t.Helper()
	if command, isRemote := strings.CutPrefix(line, "ssh 10.0.0.5 "); isRemote {
		return m.second.runLine(strings.Trim(command, "'"))
	}
	switch line {
	case "systemctl enable --now jetway", "systemctl start jetway":
		m.start()
		return ""
	case "systemctl stop jetway":
		m.stop()
		return ""
	case "systemctl reload jetway":
		line = "jetway upgrade --if-needed" // as in the unit
	}
	ok, out := m.try(line)
	if !ok {
		m.t.Fatalf("%s fails:\n%s", line, out)
	}
	return out
}

// try runs a line in the shell.
func (m *machine) try(line string) (ok bool, output string) {
	args := m.inside("sh", "-c", strings.NewReplacer("scp ", "cp ", "10.0.0.5:/", m.second.root+"/", "chown jetway", "chown root", " /", " "+m.root+"/",
		"acme.com", "acme.test", "--every 10m", "--every 1s", "--from 2026-03", "--from "+month(-time.Hour), "--to 2026-03", "--to "+month(0)).
		Replace(line))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = m.root + "/etc/jetway"
	out, err := harness.Output(cmd)
	return err == nil, string(out)
}

func month(fromNow time.Duration) string { return time.Now().Add(fromNow).UTC().Format("2006-01") }

// inside returns a command that runs args on the machine.
func (m *machine) inside(args ...string) []string {
	return slices.Concat(m.enter, []string{"env", "PATH=" + m.tools + ":" + os.Getenv("PATH"), "CURL_HOME=" + m.tools,
		"STATE_DIRECTORY=" + m.root + "/var/lib/jetway", "RUNTIME_DIRECTORY=" + m.runtimeDir}, args)
}

func (m *machine) start() {
	m.t.Helper()
	variables, _ := os.ReadFile(filepath.Join(m.root, "etc/jetway/environment")) // it is optional
	args := m.inside(append(strings.Fields(string(variables)), "jetway", "run")...)
	m.service = harness.StartToolIn(m.t, m.root+"/etc/jetway", args[0], args[1:]...)
	harness.Eventually(m.t, "the service is ready", func() bool {
		select {
		case <-m.service.Gone():
			m.t.Fatal("the service has ended")
		default:
		}
		return strings.Contains(m.service.Log(), `"message":"ready"`)
	})
}

func (m *machine) stop() {
	m.t.Helper()
	if code := m.service.Stop(); code != 0 {
		m.t.Fatalf("the service has ended with %d", code)
	}
}
