package cli

import (
	"bytes"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestCommandsOfHints: each hint, and each command of the first month, is a valid command line.
func TestCommandsOfHints(t *testing.T) {
	for _, w := range commandWishes() {
		c, args, _ := newRoot().Find(strings.Fields(w.command))
		err := c.ParseFlags(args)
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		if err != nil || c.HasParent() == (w.command == "") || w.command+w.note == "" {
			t.Errorf("jetway %s: %v", w.command, err)
		}
	}
	_, list, _ := strings.Cut(newRoot().Long, "first month:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	lines := strings.Split(list, "\n")
	for _, line := range lines {
		name, _, _ := strings.Cut(strings.TrimSpace(line), "  ")
		if c, _, _ := newRoot().Find(strings.Fields(name)); c.CommandPath() != "jetway "+name {
			t.Errorf("%q is no command", name)
		}
	}
	if len(lines) != 10 {
		t.Errorf("the help begins with %d commands", len(lines))
	}
}

func TestUnknownCommands(t *testing.T) {
	harness.Thorough(t)
	f := func(want string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			var out bytes.Buffer
			if code := execute(strings.Fields(line), &out, &out); code != exitUsage || !strings.Contains(out.String(), want) {
				t.Errorf("jetway %s = %d, want %q in %s", line, code, want, &out)
			}
		}
	}
	f(`"jetway tenants add `, "add tenant acme --plan pro", "tenant add acme", "tenants create acme", "create-customer", "add acme", "signup")
	f(`"jetway tenants remove `, "tenants delete acme", "rm tenant acme", "delete acme")
	f(`"jetway tenants list`, "tenants ls", "list tenants")
	f("--state suspended", "suspend acme", "tenants disable acme", "tenants block acme")
	f(`"jetway check"`, "validate", "-t", "config test", "valdiate")
	f(`"jetway reload"`, "-s reload")
	f(`"jetway run"`, "start", "serve")
	f(`"jetway release abort`, "rollback", "release rollback app", "release cancel")
	f(`"jetway cache purge`, "purge", "cache clear", "flush-cache")
	f(`"jetway members`, "servers", "backends", "list servers")
	f(`"jetway certificates`, "certs", "certificates list")
	f(`"jetway certificates renew`, "renew", "cert renew")
	f("change loadbalancer.conf", "add server", "members add w1")
	f("SIGTERM", "stop")
	f("state_dir", "backup")
	f("unknown command \"colour\"\n", "colour")
}
