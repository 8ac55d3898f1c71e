package config

import (
	"strings"
	"testing"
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
