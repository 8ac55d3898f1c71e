package aws

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestCheck(t *testing.T) {
	harness.Thorough(t)
	f := func(variable, content, profile, want string) {
		t.Run(want, func(t *testing.T) {
			mock(t, func(_ http.ResponseWriter, r *http.Request) bool { t.Errorf("a request for %s", r.URL); return true })
			t.Setenv(variable, writeFile(t, t.TempDir()+"/f", content))
			got := fmt.Sprint((&Config{Profile: profile}).Check(t.Context()))
			if !strings.Contains(got, want) || strings.Contains(got, "hidden") {
				t.Errorf("got %s", got)
			}
		})
	}
	const credentials = "AWS_SHARED_CREDENTIALS_FILE"
	f(credentials, "", "prod", "[]")
	f("AWS_CONFIG_FILE", "# ours\n[default]\ndefaults_mode = auto\n", "", "[]")
	f(credentials, "[default]\naws_secret_access_key = hidden\n", "", "partial credentials")
	f(credentials, "[default]\naws_access_key_id =\naws_secret_access_key = hidden\n", "", "line 2")
	f(credentials, "[default]\n", "prod", "prod")
	f(credentials, "\nAccess key ID,Secret access key\nk,hidden\n", "", "line 2")
	f(credentials, "[default]\r\naws_access_key_id = k\r\naws_secret_access_key = hidden\r\n", "", "[]")
	f(credentials, "\ufeff[default]\n", "", "line 1")
	f(credentials, "[default]\n\ufeff[other]\n", "", "line 2")
	f(credentials, "\xff\xfe[\x00d\x00", "", "line 1")
	f("AWS_CA_BUNDLE", "text", "", "no certificate")
}
