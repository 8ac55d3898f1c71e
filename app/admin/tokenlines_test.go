package admin

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"jetway/test/harness"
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
	f("-- "+ann+"\n--ops "+ann+"\nREM "+ann, "")
	f("//github-actions-deploy-k8s-production "+ann, "")
	f("//"+ann, "still counts", "//"+ann)
	f("; "+ann+"\n;ann "+ann+" read\n//ann "+ann+"\n// "+ann+"\n#"+ann, "")
	f(";"+ann, "still counts", ";"+ann)
	for _, sign := range "-─>%" {
		f(strings.Repeat(string(sign), 20), "line 1 a divider")
	}
	for _, line := range []string{"Ann.Smith2@example.co.uk", "Ann <AnnSmith@example.com>", "ops@k8s.example.com", "Owner: ANN@EXAMPLE.COM,", ann + " #ann.smith@example.com"} {
		f(line, "e-mail address")
	}
	f("view "+ann+",read", "has all rights", ann+",read")
	f("view;"+ann+";READ", "has all rights", "view;"+ann+";READ")
	f(`"view","`+ann+`","read-only",`, "has all rights", `"view","`+ann+`","read-only",`)
	f(ann+" deploy-production", "before its name")
	for _, title := range []string{"[production-operators]", "ProductionOperators:", "github-actions-deploy-k8s-production", "Zugänge_für_Betreiber", "xxxxxxxxxxxxxxxx", "管理者のトークン"} {
		f(title, "plain words", title)
	}
	f("Jetway administrator-tokens", "plain words", "administrator-tokens")
	if _, err := ParseTokens("ann.smith@example.com\n"); !strings.Contains(fmt.Sprint(err), "e-mail address") {
		t.Error(err)
	}
}

// TestRandomTokensCount: none may be ignored, and few get a warning.
func TestRandomTokensCount(t *testing.T) {
	harness.Thorough(t)
	const lower, digits, rounds = "abcdefghijklmnopqrstuvwxyz", "0123456789", 100
	random, letters := rand.New(rand.NewPCG(1, 2)), lower+strings.ToUpper(lower)
	for _, alphabet := range []string{digits + "abcdef", lower + digits, letters + digits, letters + digits + "-_", letters + digits + "!#%&()*+,-./:;<=>?@[]^_{|}~"} {
		warned := 0
		for range rounds {
			token := make([]byte, 32)
			for i := range token {
				token[i] = alphabet[random.IntN(len(alphabet))]
			}
			if line := "ann " + string(token); FirstToken(line) != string(token) {
				t.Errorf("%s is ignored", token)
			} else if TokenNotes(line) != nil {
				warned++
			}
		}
		if warned > rounds/20 {
			t.Errorf("%d tokens of %q get a warning", warned, alphabet)
		}
	}
}
