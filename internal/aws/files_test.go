package aws

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"jetway/test/harness"
)

// savedForms returns the ways in which editors save a text of ASCII.
func savedForms() map[string]func(string) string {
	return map[string]func(string) string{
		"plain":  func(s string) string { return s },
		"CRLF":   func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":     func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"BOM":    func(s string) string { return "\ufeff" + s },
		"joined": func(s string) string { return strings.ReplaceAll(s, "\n[", "\n\ufeff[") },
		"UTF-16": func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
	}
}

func TestFilesAsSaved(t *testing.T) {
	harness.Thorough(t)
	const keys = "[default]\naws_access_key_id = first\naws_secret_access_key = s\n[other]\naws_access_key_id = second\naws_secret_access_key = s\n"
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()
	for name, save := range savedForms() {
		t.Run(name, func(t *testing.T) {
			address, newClient := mock(t, credentialServices)
			dir := t.TempDir()
			f := func(cfg Config, want string) sender {
				t.Helper()
				got, err := newClient(cfg).prepare(t.Context())
				if have := fmt.Sprintf("%s, %s, %s", got.AccessKeyID, got.SecretAccessKey, got.region); err != nil || have != want {
					t.Fatalf("got %q, %v; want %q", have, err, want)
				}
				if problems := cfg.Check(t.Context()); problems != nil {
					t.Error(problems)
				}
				return got
			}
			token := writeFile(t, dir+"/token", save("abc.def\n"))
			t.Setenv("AWS_REGION", "")
			t.Setenv("AWS_CA_BUNDLE", writeFile(t, dir+"/ca", save(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))))
			t.Setenv("AWS_CONFIG_FILE", writeFile(t, dir+"/config", save("[default]\nregion = eu-one-1\n[profile other]\nregion = eu-two-1\n")))
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", address+"/pod")
			t.Setenv(containerTokenVariable, token)
			f(Config{}, "pod, abc.def, eu-one-1")
			t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, dir+"/credentials", save(keys)))
			f(Config{}, "first, s, eu-one-1")
			f(Config{Profile: "other"}, "second, s, eu-two-1")
			t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
			t.Setenv("AWS_ROLE_ARN", "arn")
			got := f(Config{}, "sts, jetway by abc.def, eu-one-1")
			trusting := got.http.Transport.(*http.Transport).Clone()
			trusting.Proxy = nil
			response, err := (&http.Client{Transport: trusting}).Get(secure.URL)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
		})
	}
}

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
	f(credentials, "[default]\naws_access_key_id =\naws_secret_access_key = hidden\n", "", "no value for aws_access_key_id")
	f(credentials, "[default]\n[unused]\naws_access_key_id =\n", "", "[]")
	f(credentials, "[default]\n", "prod", `has the profile "prod"`)
	f(credentials, "\nAccess key ID,Secret access key\nk,hidden\n", "", "line 2 that belongs to no profile")
	f(credentials, "{\\rtf1 hidden", "", "rich text")
	f("AWS_CONFIG_FILE", "[default]\nrole_arn = arn\nweb_identity_token_file = /missing/token\n", "", "no such file")
	f("AWS_WEB_IDENTITY_TOKEN_FILE", "\n", "", "one token")
	f(containerTokenVariable, "hidden\nhidden\n", "", "one token")
	f("AWS_CA_BUNDLE", "text", "", "no certificate")
}
