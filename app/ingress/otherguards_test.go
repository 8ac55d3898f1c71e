package ingress

import "testing"

// TestGuardsWithOtherPrefix: ingress-nginx reads the annotations that its flag --annotations-prefix names.
func TestGuardsWithOtherPrefix(t *testing.T) {
	w := newWorld(t)
	w.ingress("old", "Prefix /old b", "ingress.kubernetes.io/whitelist-source-range", office)
	w.ingress("login", "Prefix /login b", "example.com/auth-url", "http://login.test/")
	w.ingress("snippet", "Prefix /snippet b", "nginx-inner.ingress.kubernetes.io/configuration-snippet", "deny all;")
	w.ingress("both", "Prefix /both b", "ingress.kubernetes.io/whitelist-source-range", "192.0.2.1", "whitelist-source-range", office)
	w.ingress("open", "Prefix / a", "ingress.kubernetes.io/configuration-snippet", "expires 1h;", "haproxy-ingress.github.io/auth-url", "http://login.test/")
	w.want("/old", "500", "/login", "500", "/snippet", "500", "/both", "404", "/both 198.51.100.1", "b", "/", "a")
	w.wrote("its prefix is not")
}
