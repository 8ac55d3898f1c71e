package tenant

import (
	"strings"
	"testing"
)

func TestHideTokens(t *testing.T) {
	for _, form := range []string{"/?token=@", "/?a=1?token=@&b=@", "/start?rd=http%3A%2F%2Fh%2F%3Ftoken%3D@%26a", "/?rd=%253DBearer%2520@", "/keys/@/x", "/survey.eye?key=eyJwYWdlIjoyLCJzaXplIjo1MH0"} {
		target := strings.ReplaceAll(form, "@", "eyJhbGciOiJIUzI1NiJ9.eyJhIjoxfQ.c2ln-_")
		if got := string(HideParameters([]byte(target), []string{"token"})); got != strings.ReplaceAll(form, "@", "******") {
			t.Errorf("%s is %s", form, got)
		}
		if got := string(HideParameters([]byte(target), nil)); got != target {
			t.Errorf("without parameters, %s is %s", form, got)
		}
	}
}

func TestHideIndentedToken(t *testing.T) {
	if got := string(HideTokens([]byte("/news/ewogICJhbGciOiAiSFMyNTYiCn0.ew0KImEiOjF9.c2ln/e"))); got != "/news/******/e" {
		t.Error(got)
	}
}
