package certificates

import (
	"strings"
	"testing"

	"jetway/app/hosts"
	"jetway/test/harness"
)

// TestClaimsNeedProof: by default, a host in the store serves only the tenant that its DNS names, whoever has entered
// it first.
func TestClaimsNeedProof(t *testing.T) {
	in := enterInternet(t)
	if in == nil {
		return
	}
	const vouching, usual = "own_hosts: {proof: false}", "# the default"
	text := strings.NewReplacer(", redirect: https", "", "services:\n", `services:
  staff: {hosts: [staff.example.net], domains: [shared]}
  www: {hosts: [www.app.example.com], domains: [shared], identify: []}
`).Replace(in.config(1, "", "directory: {store: true}\n  "+vouching))
	node := harness.NewPeers(t, 1).Nodes[0]
	j, conf := node.Start(text, harness.WithFile("pebble.pem", in.pebble.CA)).Jetway, node.Config(text)
	send := func(request string, want int) {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		if status, body := j.Call(method, "/api/v1/tenants"+path, ""); status != want {
			t.Fatalf("%s: %d %s; want %d", request, status, body, want)
		}
	}
	servedBy := func(host string) string { // the member private has only acme
		status, body, _ := in.visit(1, "http://"+host+"/")
		if status != 200 {
			return "nobody"
		}
		return map[bool]string{true: "acme", false: "bolt"}[strings.Contains(body, "private")]
	}
	await := func(host, name string) {
		t.Helper()
		harness.Eventually(t, host+" serves "+name, func() bool { return servedBy(host) == name })
	}
	reload := func(proof string) {
		j.WriteFile(t, "loadbalancer.conf", strings.Replace(conf, vouching, proof, 1))
		command(t, j, "reload")
	}
	send("POST ?name=acme", 201)
	send("POST ?name=bolt", 201)
	send("PUT /acme/hosts/early.acme.test", 201)
	await("early.acme.test", "acme")
	if _, printed := j.Get("/api/v1/config"); !strings.Contains(printed, "proof: false") {
		t.Errorf("the effective configuration lacks the key: %s", printed)
	}
	reload(usual)
	if name := servedBy("early.acme.test"); name != "acme" {
		t.Errorf("a host from before the proofs serves %s", name)
	}
	send("PUT /bolt/hosts/early.acme.test", 409)

	in.set("shop.acme.test", "CNAME acme.app.example.com.")
	send("PUT /bolt/hosts/shop.acme.test", 201)
	send("POST /bolt/hosts/shop.acme.test/check", 200)
	if name := servedBy("shop.acme.test"); name != "nobody" {
		t.Errorf("the claim of a stranger serves %s", name)
	}
	send("PUT /acme/hosts/shop.acme.test", 201)
	await("shop.acme.test", "acme") // nobody has asked for a check
	awaitState(t, j, "shop.acme.test", hosts.Active, "")
	s, _ := call[hosts.Status](t, j, "POST", "/tenants/bolt/hosts/shop.acme.test/check", "")
	if s.State != hosts.WaitingForProof || s.CertificateUntil != nil {
		t.Errorf("the stranger sees %+v", s)
	}
	send("PUT /bolt/hosts/shop.acme.test", 409)
	send("DELETE /acme/hosts/shop.acme.test", 200)
	if name := servedBy("shop.acme.test"); name != "nobody" {
		t.Errorf("after its removal, the host serves %s", name)
	}

	send("PUT /bolt/hosts/blog.example.com", 422)
	send("PUT /bolt/hosts/example.net", 422)
	send("PUT /bolt/hosts/www.bolt.test?target=staff.example.net", 422)
	send("PUT /bolt/hosts/www.bolt.test?target=www.app.example.com", 422)

	const list = `{"tenants": [{"name": "bolt", "hosts": [{"host": "bolt.test", "target": "bolt.app.example.com"}]}]}`
	if status, body := j.Call("POST", "/api/v1/stored-tenants", list); status != 200 {
		t.Fatalf("the import gives %d %s", status, body)
	}
	await("bolt.test", "bolt") // it has no DNS record; the claim of shop.acme.test stays, as the last step shows

	reload(vouching)
	await("shop.acme.test", "bolt")
}
