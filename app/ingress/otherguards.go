package ingress

import (
	"slices"
	"strings"

	"jetway/internal/value"
)

// This file finds the guards that were written for another controller. Jetway follows none of them, so it refuses their requests.

// isGuardOfOtherNginx reports whether an annotation restricts access for the controller of nginx.org. Its class is called nginx too,
// and the IngressClass that tells them apart goes with its chart.
func isGuardOfOtherNginx(name, text string) bool {
	prefix, _, _ := strings.Cut(name, "/")
	return containsOneOf(prefix, "nginx.org", "nginx.com", "f5.com") && restrictsAccess(name, text)
}

// isGuardName reports whether an annotation with this name after its prefix is a guard of ingress-nginx.
func isGuardName(short string) bool {
	return slices.Contains([]string{"allowlist-source-range", "whitelist-source-range", "denylist-source-range", "auth-url", "auth-secret", "auth-tls-secret",
		"enable-modsecurity", "configuration-snippet", "server-snippet"}, short)
}

// isGuardWithOtherPrefix reports whether an annotation restricts access for an ingress-nginx with the flag --annotations-prefix.
// No object that Jetway reads has that flag.
func isGuardWithOtherPrefix(name, text string) bool {
	prefix, short, _ := strings.Cut(name, "/")
	return isGuardName(short) && !containsOneOf(prefix, "haproxy", "traefik", "apisix", "higress") && restrictsAccess(name, text) &&
		(!strings.HasSuffix(short, "snippet") || guardsHost(text))
}

// restrictsInOtherWords reports whether an annotation keeps clients out in a way for which ingress-nginx has no name. Its prefix
// and the rest of its name are in lower case.
func restrictsInOtherWords(prefix, short, text string) bool {
	switch text = strings.ToLower(text); {
	case prefix+"/"+short == classAnnotation: // the operator has chosen to serve that class
		return false
	case strings.Contains(prefix, "pomerium"), strings.Contains(prefix, "ngrok") && (short == "modules" || short == "traffic-policy"):
		return true
	case containsOneOf(short, "entrypoints", "entry-points"): // any other can be a port for insiders
		return !slices.ContainsFunc(value.List(text), func(name string) bool {
			return slices.Contains([]string{"web", "websecure", "web-secure", "http", "https"}, name) || containsOneOf(name, "public", "external")
		})
	case short == "skipper-filter": // most change headers or paths
		return containsOneOf(text, "auth", "jwt", "oidc", "opa", "webhook", "redirect", "static(", "secure", "status(", "inlinecontent", "block", "lua(", "tls")
	case asksForInternal(short, text), short == "use-private-ip", short == "methods", short == "snis", strings.HasPrefix(short, "headers."):
		return true
	}
	return containsOneOf(short, "skipper-predicate", "skipper-routes", "config-backend", // any directives
		"conditions.", "header-match", "match-header", "match-method", "http-allow-methods", "http-block-methods", // only some requests have the route
		"security-groups", "prefix-lists", "web-acl", "csrf", "access-control-policy")
}

// guardAt returns the fault for a Service or route with an annotation by which another controller keeps clients from it; nil: it has none.
func guardAt(kind string, h *header, reason string) *fault {
	found := ""
	for name, text := range h.Metadata.Annotations {
		if isReadAt(kind, name, text) && restrictsAccess(name, text) {
			found = max(found, name) // the same one each time
		}
	}
	if found == "" {
		return nil
	}
	return faultf(reason, "the %s %s gets no requests, because its annotation %s can restrict access: %v", kind, h.Key(), found, errNotSupported).
		remedy("if Jetway can do without it, remove it; while another controller needs it, give Jetway a second " + kind)
}

// isReadAt reports whether another controller can take a guard from this annotation of a Service or route.
func isReadAt(kind, name, text string) bool {
	switch prefix, short, _ := strings.Cut(name, "/"); {
	case kind == "Service" && prefix == "traefik.ingress.kubernetes.io":
		return strings.HasPrefix(short, "service.")
	case kind == "Service" && prefix == "alb.ingress.kubernetes.io":
		return containsOneOf(short, "auth", "jwt") && text != "none"
	default:
		return containsOneOf(prefix, "konghq", "haproxy", "traefik", "alb.ingress")
	}
}
