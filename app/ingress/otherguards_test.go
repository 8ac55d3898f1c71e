package ingress

import (
	"fmt"
	"slices"
	"testing"
)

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

func TestGuardsInOtherWords(t *testing.T) {
	const alb, traefik = "alb.ingress.kubernetes.io/", "traefik.ingress.kubernetes.io/"
	w := newWorld(t)
	var pairs []string
	for want, notes := range map[string][]string{
		"500": {alb + "scheme", "internal", alb + "security-groups", "sg-1", alb + "conditions.a", "[]", traefik + "router.entrypoints", "vpn, websecure-internal",
			"appgw.ingress.kubernetes.io/use-private-ip", "true", "zalando.org/skipper-filter", `basicAuth("users")`, "zalando.org/skipper-predicate", `ClientIP("10.0.0.0/8")`,
			"haproxy-ingress.github.io/config-backend", "http-request deny", "konghq.com/methods", "POST", "konghq.com/headers.x-key", "1", "k8s.ngrok.com/traffic-policy", "login",
			"ingress.pomerium.io/policy", "[]", "hub.traefik.io/access-control-policy", "staff"},
		"a": {alb + "scheme", "internet-facing", alb + "manage-backend-security-group-rules", "true", traefik + "router.entrypoints", "vpn, websecure",
			"appgw.ingress.kubernetes.io/use-private-ip", "false", "zalando.org/skipper-filter", `compress() -> setPath("/")`, "zalando.org/skipper-loadbalancer", "random",
			"haproxy.org/cors-allow-methods", "GET", nginxPrefix + "methods", "POST"},
	} {
		for note := range slices.Chunk(notes, 2) {
			name := fmt.Sprint("i", len(pairs))
			path := "/" + name + "/" + note[0]
			w.ingress("jetway:"+name, "Prefix "+path+" a", note...)
			pairs = append(pairs, path, want)
		}
	}
	w.ingress("of-nginx", "Prefix /nginx b", alb+"scheme", "internal")
	w.want(append(pairs, "/nginx", "b")...)
}

// TestGuardsAtServicesAndRoutes: other controllers read annotations there too.
func TestGuardsAtServicesAndRoutes(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	route := func(name, service string) *route {
		return putRoute(t, w.objects, name, `"x.test"`, fmt.Sprintf(`{"matches": [{"path": {"value": "/%s"}}], %s}`, name, to(service)))
	}
	w.Services["ns/a"].Metadata.Annotations = annotations{"konghq.com/protocol": "http", "service.beta.kubernetes.io/load-balancer-source-ranges": office}
	w.Services["ns/b"].Metadata.Annotations = annotations{"haproxy.org/allow-list": office}
	route("service", "b")
	route("plugin", "a").Metadata.Annotations = annotations{"konghq.com/plugins": "key-auth"}
	route("open", "a").Metadata.Annotations = annotations{"konghq.com/strip-path": "false"}
	w.ingress("jetway:own", "Prefix /own b Prefix / a")
	w.ingress("of-nginx", "Prefix /nginx b")
	w.want("/service", "500", "/plugin", "500", "/open", "a", "/own", "500", "/", "a", "/nginx", "b")
	w.wrote("annotation haproxy.org/allow-list can restrict", "annotation konghq.com/plugins can restrict")
}

// TestServiceWithAnnotationsOfAnIngress: they have never kept anybody out there.
func TestServiceWithAnnotationsOfAnIngress(t *testing.T) {
	const alb, traefik = "alb.ingress.kubernetes.io/", "traefik.ingress.kubernetes.io/"
	for want, notes := range map[string][]string{
		"a":   {traefik + "router.entrypoints", "vpn", traefik + "router.middlewares", "redirect@file", alb + "scheme", "internal", alb + "auth-type", "none"},
		"500": {traefik + "service.middlewares", "login@file", alb + "auth-type", "oidc"},
	} {
		for note := range slices.Chunk(notes, 2) {
			w := newWorld(t)
			w.Services["ns/a"].Metadata.Annotations = annotations{note[0]: note[1]}
			w.ingress("jetway:own", "Prefix / a")
			w.want("/"+note[0], want)
		}
	}
}

// TestProxyInSnippet: a range that includes the proxy would let all its clients in.
func TestProxyInSnippet(t *testing.T) {
	const snippet = "set_real_ip_from 10.0.0.0/8; real_ip_header X-Forwarded-For;"
	for trusts, want := range map[bool]string{false: "500", true: "b"} {
		w := newWorld(t)
		w.settings.NginxConfigMap, w.base.Load().TrustsProxies = "ns/settings", trusts
		put(t, &w.NginxSettings, `{"metadata": {"namespace": "ns", "name": "settings"}, "data": {"http-snippet": %q}}`, snippet)
		w.ingress("open", "Prefix / a")
		w.ingress("staff", "Prefix /staff b", "whitelist-source-range", "10.0.0.0/8")
		w.want("/", "a", "/staff 10.0.0.1", want)
	}
	w := newWorld(t)
	w.ingress("open", "Prefix / a", "server-snippet", snippet)
	w.ingress("staff", "Prefix /staff b", "whitelist-source-range", "10.0.0.0/8")
	w.want("/staff 10.0.0.1", "500")
}
