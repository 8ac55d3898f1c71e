package admin

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
)

func TestNoNameBecomesToken(t *testing.T) {
	for line, isValid := range map[string]bool{"deploy-production \n": false, ">>>>>>> origin/production\n": false,
		"Alice.Smith@example.com\t\n": false, "ci ${JETWAY_ADMIN_TOKEN}\n": false, "ci '${JETWAY_ADMIN_TOKEN}'\n": false, "ci $JETWAY_ADMIN_TOKEN\n": false, "ci $K7qX_2mP9vR4tW8zB1n\n": true,
		"abcdefghijklmnopqrst\n": true, "0123456789abcdefABCD \n": true, "deploy abcdefghijklmnopqrst \n": true} {
		if _, err := ParseTokens(line); (err == nil) != isValid {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestTextBesideTokens(t *testing.T) {
	const ann, bob = "q3Zr0mT8xKfV2b+Yw9LdN5uHc7Ej1PaGs4Ri6OkXvAo=", "//Xv7Ej1PaGs4Ri6Okq3Zr0mT8xKfV2b+Yw9LdN5uHc="
	f := func(lines, wantNote string, want ...string) {
		t.Helper()
		text := lines + "\n" + bob + "\n"
		all, err := ParseTokens(text)
		if want = append(want, bob); err != nil || len(all) != len(want) || FirstToken(text) != want[0] {
			t.Fatalf("%q: %d tokens, %v", lines, len(all), err)
		}
		for i := range all {
			if all[i].token != sha256.Sum256([]byte(want[i])) {
				t.Errorf("%q: token %d is another", lines, i)
			}
		}
		if notes := TokenNotes(text); (notes == nil) != (wantNote == "") || !strings.Contains(fmt.Sprint(notes), wantNote) {
			t.Errorf("%q: %v", lines, notes)
		}
	}
	f("ann.smith@example.com "+ann, "", ann)
	f("ann.smith@example.com #k7Qx2mP9vR4tW8zB1n", "", "#k7Qx2mP9vR4tW8zB1n")
	f("ann.smith@platform.operations.example.com #k7Qx2mP9vR4tW8zB1n", "", "#k7Qx2mP9vR4tW8zB1n")
	f(ann+" #ann.smith@example.com", "", ann)
	f(ann+" # of Ann, since May", "", ann)
	f("; "+ann+"\n;ann "+ann+" read\n//ann "+ann+"\n// "+ann+"\n#"+ann, "")
	f(";"+ann, "still counts", ";"+ann)
	f("--------------------", "line 1 a divider")
	f("Ann.Smith2@example.co.uk", "e-mail address")
	f("Owner: ann.smith@example.com", "e-mail address")
	f(ann+" deploy-production", "before its name")
	f("Jetway administrator-tokens", "plain words", "administrator-tokens")
	if _, err := ParseTokens("ann.smith@example.com\n"); !strings.Contains(fmt.Sprint(err), "e-mail address") {
		t.Error(err)
	}
}
