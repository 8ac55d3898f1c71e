package admin

import "testing"

func TestNoNameBecomesToken(t *testing.T) {
	for line, isValid := range map[string]bool{"deploy-production \n": false, ">>>>>>> origin/production\n": false,
		"abcdefghijklmnopqrst\n": true, "0123456789abcdefABCD \n": true, "deploy abcdefghijklmnopqrst \n": true} {
		if _, err := ParseTokens(line); (err == nil) != isValid {
			t.Errorf("%q: %v", line, err)
		}
	}
}
