package admin

import "testing"

func TestNoNameBecomesToken(t *testing.T) {
	for line, isValid := range map[string]bool{"deploy-production \n": false, ">>>>>>> origin/production\n": false,
		"Alice.Smith@example.com\t\n": false, "ci ${JETWAY_ADMIN_TOKEN}\n": false, "ci '${JETWAY_ADMIN_TOKEN}'\n": false, "ci $JETWAY_ADMIN_TOKEN\n": false, "ci $K7qX_2mP9vR4tW8zB1n\n": true,
		"abcdefghijklmnopqrst\n": true, "0123456789abcdefABCD \n": true, "deploy abcdefghijklmnopqrst \n": true} {
		if _, err := ParseTokens(line); (err == nil) != isValid {
			t.Errorf("%q: %v", line, err)
		}
	}
}
