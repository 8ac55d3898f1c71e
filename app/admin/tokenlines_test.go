package admin

import "testing"

func TestNoNameBecomesToken(t *testing.T) {
	for line, isValid := range map[string]bool{"deploy-production \n": false, ">>>>>>> origin/production\n": false,
		"Alice.Smith@example.com\t\n": false, "ci ${JETWAY_ADMIN_TOKEN}\n": false,
		"abcdefghijklmnopqrst\n": true, "0123456789abcdefABCD \n": true, "deploy abcdefghijklmnopqrst \n": true} {
		if _, err := ParseTokens(line); (err == nil) != isValid {
			t.Errorf("%q: %v", line, err)
		}
	}
}
