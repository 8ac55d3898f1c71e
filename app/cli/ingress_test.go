package cli

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestCheckIngress(t *testing.T) {
	object := func(annotations string) string {
		return fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: shop, annotations: {%s}}, spec: {ingressClassName: nginx-public, tls: [{secretName: tls}],
  rules: [{host: a.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}`,
			regexp.MustCompile(`N/`).ReplaceAllString(annotations, "nginx.ingress.kubernetes.io/"))
	}
	f := func(manifests string, wantCode int, want string, flags ...string) {
		t.Helper()
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "all.yaml"), []byte("\ufeff# first\r\n---\r\n"+manifests), 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if code := execute(append([]string{"check-ingress", dir}, flags...), &out, &out); code != wantCode || !regexp.MustCompile("(?s)"+want).MatchString(out.String()) {
			t.Errorf("%s: exit code %d, want %d and %q in\n%s", manifests, code, wantCode, want, &out)
		}
	}
	const settings = "\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {namespace: old, name: ingress-nginx-controller}, data: {block-user-agents: bot}}"
	f(object("N/auth-type: basic, N/auth-secret: users, N/auth-tls-secret: default/ca"), 0, "^same +default/shop\n\n.*same: 1, different: 0, refused: 0\n$")
	f(object("N/proxy-buffer-size: 8k, haproxy.org/auth-type: basic"), 0, "^same .*another controller.*only tunes")
	f("{apiVersion: v1, kind: List, items: ["+object("N/proxy-cookie-path: / /a")+"]}", 0, "^different .*proxy-cookie-path.*way out: let the application")
	f(object("N/enable-modsecurity: 'true'"), 1, `"result": "refused".*modsecurity.*"way_out": "put a firewall`, "-o", "json")
	f(object(`"N/auth-\e[2J": x`), 1, `^refused [^\x1b]*$`)
	f(object("N/ssl-redirect: true"), 1, "^refused .*the annotation nginx.ingress.kubernetes.io/ssl-redirect has the type bool.*need quotes")
	f(object("")+"\n---\n{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: ExternalName}}", 1, "way out: set ingress.external_names")
	f(object("")+settings, 1, "^refused .*block-user-agents")
	f(object("")+settings, 1, "does not serve the class nginx-public.*problem: .*nginx_config_map names none", "-c", writeConf(t, goodConf+"\ningress: {classes: [nginx]}\n"))
	f(object("")+strings.Replace(settings, "block-user-agents: bot", "use-proxy-protocol: 'true'", 1), 1, "^same .*problem: .*behind a proxy")
	f("{apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: old}}", 1, "^refused .*1.22")
	f(object("")+"\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: ingress-nginx-controller}, data: {hsts: true}}", 1, "cannot read the ConfigMap")
	f("a: [", 1, "all.yaml.*document 2")
	f("kind: Pod", 1, "there is no Ingress")
}
