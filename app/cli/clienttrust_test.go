package cli

import "testing"

// TestEmptyTokenFile: an operator who has removed the last token still has the admin socket.
func TestEmptyTokenFile(t *testing.T) {
	t.Setenv("JETWAY_ADMIN_TOKEN", "")
	file := writeConf(t, "# ann 0123456789abcdef\n")
	if cl := (&client{}); cl.findToken(file) != nil || cl.token != "" {
		t.Error("admin.token_file without a token stops the command, or gives it one")
	}
	if cl := (&client{tokenFile: file}); cl.findToken("") == nil {
		t.Error("--token-file without a token is accepted")
	}
}
