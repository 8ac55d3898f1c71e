package ingress

import (
	"slices"
	"strings"
)

// This file finds the guards that were written for another controller. Jetway follows none of them, so it refuses their requests.

// isGuardOfOtherNginx reports whether an annotation restricts access for the controller of nginx.org. Its class is called nginx too,
// and the IngressClass that tells them apart goes with its chart.
func isGuardOfOtherNginx(name, value string) bool {
	prefix, _, _ := strings.Cut(name, "/")
	return containsOneOf(prefix, "nginx.org", "nginx.com", "f5.com") && restrictsAccess(name, value)
}

// isGuardName reports whether an annotation with this name after its prefix is a guard of ingress-nginx.
func isGuardName(short string) bool {
	return slices.Contains([]string{"allowlist-source-range", "whitelist-source-range", "denylist-source-range", "auth-url", "auth-secret", "auth-tls-secret",
		"enable-modsecurity", "configuration-snippet", "server-snippet"}, short)
}

// isGuardWithOtherPrefix reports whether an annotation restricts access for an ingress-nginx with the flag --annotations-prefix.
// No object that Jetway reads has that flag.
func isGuardWithOtherPrefix(name, value string) bool {
	prefix, short, _ := strings.Cut(name, "/")
	return isGuardName(short) && !containsOneOf(prefix, "haproxy", "traefik", "apisix", "higress") && restrictsAccess(name, value) &&
		(!strings.HasSuffix(short, "snippet") || guardsHost(value))
}
