package config

import "testing"

// TestInheritedKeyWeakensOwn: check warns, unless the level names the inherited key too.
func TestInheritedKeyWeakensOwn(t *testing.T) {
	file := func(defaults, own string) string {
		return `services: {defaults: {` + defaults + `}, a: {hosts: [a.test], members: ["https://10.0.0.1"], ` + own + `}}`
	}
	wantMessage(t, file("member_tls: {insecure: true}", "member_tls: {ca_file: ca.pem}"), `"ca_file" has no effect`)
	for _, own := range []string{"", "member_tls: {ca_file: ca.pem, insecure: false}", "basic_auth: {realm: A}", "basic_auth: {file: admins, users: []}", `basic_auth: {file: "", users: ["root:x"]}`} {
		c := mustParse(t, file(`member_tls: {insecure: true}, basic_auth: {file: staff, users: ["demo:x"]}`, own), nil)
		equal(t, "the warnings of "+own, len(c.Warnings), 0)
	}
}
