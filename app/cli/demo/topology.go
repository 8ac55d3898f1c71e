package demo

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"
)

const (
	sharedDomain = "as.shared.domain"
	jetDomain    = "as.jet.domain"
	workerHost   = "as.example.com"
	wildcardHost = "shop.as.example.com" // under *.as.example.com
	mgtHost      = "mgt.as.example.com"

	mappedPort = 8281 // public port that is mapped to another port of each member

	sharedTenant, sharedTenantID = "acme.com", 7
	jetTenant, jetTenantID       = "jet.com", 42
	noisyTenant, noisyTenantID   = "noisy.com", 8
)

// balancer is one "jetway run".
type balancer struct {
	Name                        string
	HTTP, Mapped, Admin, Gossip int
	Standby                     int // port for the other one
	Join                        int // gossip port of the other one
}

// member is one sample application and its agent.
type member struct {
	name, domain, subDomain string
	http, mapped, gossip    int
}

// topology describes the processes of the demo.
type topology struct {
	dir         string
	exe         string // path of this program; the load balancers start members with it
	ports       *ports
	balancers   []balancer
	members     []member // started at once
	spare       member   // started by the check
	api         api
	jetRange    string
	capacity    int    // member_capacity of the shared workers; 0: Jetway measures it
	tenantsFile string // path of the tenants file
	peerKeyFile string // path of the shared secret of the load balancers
}

// newTopology finds ports and writes the files. With broken, the tenant of the
// private jet goes to the shared domain.
func newTopology(dir string, broken bool) (*topology, error) {
	t := &topology{
		dir: dir, ports: newPorts(), jetRange: strconv.Itoa(jetTenantID),
		tenantsFile: filepath.Join(dir, "tenants.csv"),
		peerKeyFile: filepath.Join(dir, "peer.key"),
		balancers:   []balancer{{Name: "lb1"}, {Name: "lb2"}},
		members: []member{
			{name: "worker1", domain: sharedDomain, subDomain: "worker"},
			{name: "worker2", domain: sharedDomain, subDomain: "worker"},
			{name: "mgt1", domain: sharedDomain, subDomain: "mgt"},
			{name: "jet1", domain: jetDomain, subDomain: "worker"},
		},
		spare: member{name: "worker3", domain: sharedDomain, subDomain: "worker"},
	}
	var err error
	if t.exe, err = os.Executable(); err != nil {
		return nil, fmt.Errorf("cannot find the path of this program: %w", err)
	}
	if broken {
		t.jetRange = strconv.Itoa(jetTenantID + 1)
	}
	if err := t.takePorts(); err != nil {
		t.ports.releaseAll()
		return nil, err
	}
	var key [32]byte
	rand.Read(key[:]) // never fails, says its documentation
	if err := os.WriteFile(t.peerKeyFile, []byte(base64.StdEncoding.EncodeToString(key[:])+"\n"), 0o600); err != nil {
		t.ports.releaseAll()
		return nil, fmt.Errorf("cannot write the shared secret of the peers: %w", err)
	}
	list := fmt.Sprintf("%s,%d\n%s,%d\n%s,%d\n", sharedTenant, sharedTenantID, jetTenant, jetTenantID, noisyTenant, noisyTenantID)
	if err := os.WriteFile(t.tenantsFile, []byte(list), 0o600); err != nil {
		t.ports.releaseAll()
		return nil, fmt.Errorf("cannot write the tenants file: %w", err)
	}
	if err := t.api.writeFiles(dir); err != nil {
		t.ports.releaseAll()
		return nil, fmt.Errorf("cannot write the keys of the API: %w", err)
	}
	return t, nil
}

func (t *topology) takePorts() error {
	for i := range t.balancers {
		b := &t.balancers[i]
		if err := t.ports.reserveAll(map[*int]int{
			&b.HTTP: 8280 + 10*i, &b.Mapped: mappedPort + 10*i, &b.Admin: 9280 + 10*i, &b.Gossip: 7946 + 10*i,
			&b.Standby: 7947 + 10*i,
		}); err != nil {
			return err
		}
	}
	t.balancers[0].Join, t.balancers[1].Join = t.balancers[1].Gossip, t.balancers[0].Gossip
	for i := range len(t.members) + 1 {
		m := &t.spare
		if i < len(t.members) {
			m = &t.members[i]
		}
		if err := t.ports.reserveAll(map[*int]int{
			&m.http: 9763 + 10*i, &m.mapped: 9768 + 10*i, &m.gossip: 7966 + 10*i,
		}); err != nil {
			return err
		}
	}
	return t.ports.reserveAll(map[*int]int{&t.api.port: 9863})
}

// confText is the configuration of both load balancers, which differ only in
// their ports and names.
const confText = `loadbalancer:
  name: {{.B.Name}}
  installation: demo
  state_dir: "{{.StateDir}}"
  listeners:
    - {name: http, address: "127.0.0.1:{{.B.HTTP}}", public_port: 8280}
    - {name: mapped, address: "127.0.0.1:{{.B.Mapped}}", public_port: {{.MappedPort}}}
  admin: {address: "127.0.0.1:{{.B.Admin}}"}
  timeouts: {drain: 2s}
membership:
  gossip: {bind: "127.0.0.1:{{.B.Gossip}}", join: ["127.0.0.1:{{.B.Join}}"]}
  static: [{id: ` + apiMember + `, domain: ` + apiDomain + `, host: 127.0.0.1, http: {{.APIPort}}}]
standby: {listen: "127.0.0.1:{{.B.Standby}}", key_file: "{{.PeerKey}}"}
tenants:
  identify: [{path: "**/t/{tenant}/"}, {query: tenantDomain}]
  super: carbon.super
  directory: {file: "{{.Tenants}}"}
  headers: {id: X-Tenant-Id, name: X-Tenant-Name}
services:
  defaults:
    affinity: {mode: none}
    balance: least_requests
  appserver:
    domains:
      {{.Shared}}:
        tenant_range: "*"
        sub_domains:
          mgt:
            hosts: [{{.MgtHost}}]
            listeners: [http]
            allow_from: [127.0.0.1/32]
          worker:
            hosts: [{{.WorkerHost}}, "*.{{.WorkerHost}}"]
            affinity: {mode: learn}
{{- if .Capacity}}
            member_capacity: {{.Capacity}}
{{- end}}
      {{.Jet}}:
        tenant_range: "{{.JetRange}}"
        sub_domains:
          worker:
            hosts: [{{.WorkerHost}}, "*.{{.WorkerHost}}"]
`

func (t *topology) confPath(b *balancer) string { return filepath.Join(t.dir, b.Name+".conf") }

func (t *topology) writeConf(b *balancer) error {
	text := confText + apiConf
	if supportsScaling() {
		text += elasticConf
	}
	tpl, err := template.New("conf").Parse(text)
	if err != nil {
		return fmt.Errorf("BUG: the demo's configuration does not parse: %w", err)
	}
	worker, err := t.workerCommand()
	if err != nil {
		return fmt.Errorf("BUG: cannot encode the member command as JSON: %w", err)
	}
	f, err := os.OpenFile(t.confPath(b), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("cannot write the configuration of %s: %w", b.Name, err)
	}
	err = tpl.Execute(f, map[string]any{
		"B": b, "MappedPort": mappedPort, "Tenants": filepath.ToSlash(t.tenantsFile), "PeerKey": filepath.ToSlash(t.peerKeyFile), "Shared": sharedDomain, "Jet": jetDomain,
		"MgtHost": mgtHost, "WorkerHost": workerHost, "JetRange": t.jetRange, "Capacity": t.capacity,
		"StateDir": filepath.ToSlash(filepath.Join(t.dir, b.Name)), "Elastic": elasticDomain, "ElasticHost": elasticHost,
		"ElasticMax": elasticMembersMax, "ElasticTarget": elasticInFlightPerMember, "WorkerCommand": worker, "APIPort": t.api.port, "APIRate": apiRate,
	})
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return fmt.Errorf("cannot write the configuration of %s: %w", b.Name, err)
	}
	return nil
}

func (t *topology) startBalancer(ps *processes, b *balancer) error {
	if err := t.writeConf(b); err != nil {
		return err
	}
	t.ports.release(b.HTTP, b.Mapped, b.Admin, b.Gossip, b.Standby)
	_, err := ps.start(b.Name, "run", "-c", t.confPath(b))
	return err
}

// startMember starts the application of m and its agent.
func (t *topology) startMember(ps *processes, m *member) error {
	t.ports.release(m.http, m.mapped, m.gossip)
	if _, err := ps.start(m.name, "demo", "app", "--name", m.name, "--domain", m.domain, "--sub-domain", m.subDomain,
		"--port", strconv.Itoa(m.http), "--port", strconv.Itoa(m.mapped)); err != nil {
		return err
	}
	_, err := ps.start(m.agentName(), t.agentArgs(m)...)
	return err
}

// agentName returns the name of the agent process of m.
func (m *member) agentName() string { return m.name + "-agent" }

func (t *topology) memberNames() []string {
	names := make([]string, 0, len(t.members))
	for i := range t.members {
		names = append(names, t.members[i].name)
	}
	return append(names, apiMember)
}

// print shows the processes, grouped by domain.
func (t *topology) print(out io.Writer, ps *processes) {
	fmt.Fprintf(out, "load balancers (both know all members and share their sessions):\n")
	for i := range t.balancers {
		b := &t.balancers[i]
		fmt.Fprintf(out, "  %-8s pid %-7d http %s:%d, port %d mapped at %s:%d, admin %s:%d\n",
			b.Name, ps.pid(b.Name), loopback, b.HTTP, mappedPort, loopback, b.Mapped, loopback, b.Admin)
	}
	last := ""
	for i := range t.members {
		m := &t.members[i]
		if m.domain != last {
			last = m.domain
			tenants := "tenants *"
			if m.domain == jetDomain {
				tenants = fmt.Sprintf("tenant %s (%s), a private jet", t.jetRange, jetTenant)
			}
			fmt.Fprintf(out, "domain %s, %s:\n", m.domain, tenants)
		}
		fmt.Fprintf(out, "  %-8s pid %-7d agent pid %-7d %-6s %s:%d, mapped port %d\n",
			m.name, ps.pid(m.name), ps.pid(m.agentName()), m.subDomain, loopback, m.http, m.mapped)
	}
	t.printAPI(out, ps)
	t.printElastic(out)
	fmt.Fprintf(out, "configuration and logs: %s\n\n", t.dir)
}

// printDashboard shows the address of the dashboard, with a login if that works.
func (t *topology) printDashboard(out io.Writer, c *client) {
	b := &t.balancers[0]
	link, err := c.runCommand(b, "dashboard")
	if err != nil { // for example, this system has no place for the admin socket
		link = fmt.Sprintf("http://%s:%d/", loopback, b.Admin)
	}
	fmt.Fprintf(out, "Open the dashboard in a browser:\n  %s\n", strings.TrimSpace(link))
	if err == nil {
		fmt.Fprintf(out, "The link works once and for 5 minutes. For another one: %s dashboard --admin %s:%d\n", t.command(), loopback, b.Admin)
	}
	fmt.Fprintln(out)
}

// command returns how to start this program.
func (t *topology) command() string {
	if startedByGoRun(t.exe) {
		return "go run ."
	}
	return t.exe
}

func (t *topology) printCurl(out io.Writer, ps *processes) {
	b := &t.balancers[0]
	line := func(what string, port int, host, path string) {
		fmt.Fprintf(out, "  curl -H 'Host: %s' 'http://%s:%d%s'   # %s\n", host, loopback, port, path, what)
	}
	fmt.Fprintln(out, "try, in another terminal:")
	fmt.Fprintf(out, "  %s demo flood --port %d   # %s floods the workers for %d s, and %s goes first\n",
		t.command(), b.HTTP, noisyTenant, floodSeconds, sharedTenant)
	fmt.Fprintf(out, "  %s demo release --dir %s   # a bad version is released, and taken back\n", t.command(), t.dir)
	fmt.Fprintf(out, "  %s demo signup   # a customer signs up, uses up its quota, and leaves\n", t.command())
	line("a worker", b.HTTP, workerHost, "/")
	line("shared tenant", b.HTTP, workerHost, "/t/"+sharedTenant+"/")
	line("private jet", b.HTTP, workerHost, "/t/"+jetTenant+"/")
	line("management", b.HTTP, mgtHost, "/")
	line("mapped port", b.Mapped, workerHost, "/")
	line("unknown host: 404", b.HTTP, "nobody.example.com", "/")
	if supportsScaling() {
		line("queued until its first member is available", b.HTTP, elasticHost, "/")
		fmt.Fprintf(out, "  for i in $(seq 200); do curl -s -H 'Host: %s' 'http://%s:%d/?delay=5s' >/dev/null & sleep 0.2; done   # its members grow and shrink\n",
			elasticHost, loopback, b.HTTP)
	}
	line("the second load balancer", t.balancers[1].HTTP, workerHost, "/")
	fmt.Fprintf(out, "  %s explain GET http://%s/t/%s/ -c %s   # why the request goes there\n",
		t.command(), workerHost, jetTenant, t.confPath(b))
	t.printAPICommands(out)
	m := &t.members[0]
	fmt.Fprintf(out, "  kill -9 %d %d   # kill %s and its agent: the others take over\n\n", ps.pid(m.name), ps.pid(m.agentName()), m.name)
}

// agentArgs returns the arguments of the agent of m.
func (t *topology) agentArgs(m *member) []string {
	return []string{"member",
		"--id", m.name, "--installation", "demo", "--domain", m.domain, "--sub-domain", m.subDomain,
		"--http", strconv.Itoa(m.http), "--map", fmt.Sprintf("%d=%d", mappedPort, m.mapped),
		"--bind", fmt.Sprintf("%s:%d", loopback, m.gossip),
		"--join", fmt.Sprintf("%s:%d", loopback, t.balancers[0].Gossip), "--join", fmt.Sprintf("%s:%d", loopback, t.balancers[1].Gossip),
		"--drain-wait", "500ms"}
}
