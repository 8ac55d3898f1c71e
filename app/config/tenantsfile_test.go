package config

import (
	"fmt"
	"strings"
	"testing"

	"jetway/tenant"
)

func TestWholeListInEachEncoding(t *testing.T) {
	const list = `[{"name": "acme", "id": 1}]`
	utf16 := func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	for saved, want := range map[string]bool{list: true, "\ufeff" + list: true, "\n" + list + " ": true, utf16(list): true,
		"- {name: acme, hosts: [a.test]}": false, utf16("- name: acme\n  hosts: [a.test]"): false} {
		if isWholeList(saved) != want {
			t.Errorf("%q: want %v", saved, want)
		}
	}
}

func TestUnknownFieldNamesConfiguredOnes(t *testing.T) {
	for field, want := range map[string]string{"colour": "one of name, id, active, plan, hosts, cell, terms", "termss": `"terms"`} {
		_, err := parseTenantsYAML("t.yaml", []byte("- {name: acme, id: 1, cell: a, "+field+": x}"), &tenant.Columns{Domain: "cell", Settings: "terms"})
		if got := fmt.Sprint(err); !strings.HasSuffix(got, "expected "+want) || strings.Contains(got, "\n") {
			t.Errorf("%s: %s, want %s", field, got, want)
		}
	}
}
