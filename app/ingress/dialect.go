package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/internal/kubernetes"
	"jetway/internal/value"
	"jetway/proxy/filter"
)

// Beside the paths (nginxpaths.go) and the guards of hosts (hosts.go), the classes of ingress-nginx differ from others in this:
//   - Requests that no path of a host has go to the redirect, rewrite or defaultBackend of its oldest Ingress. Otherwise they get
//     404, unless the host is also one of another class. In other classes they go to any defaultBackend.
//   - tls and use-regex count for the host in all namespaces, and not only in their own.
//   - A younger server-snippet or auth-tls-* for a host is ignored. In other classes it refuses its Ingress there, if it is
//     another guard than the older one.
//   - limit-rps and limit-rpm have a burst of five times the value, limit-burst-multiplier and limit-allowlist. In other classes
//     they are an average of 10 s.
//   - Pods also get X-Scheme, X-Forwarded-Scheme, X-Original-Forwarded-For and -Host, and the client's X-Request-Id.
//   - A challenge of cert-manager passes the guards only if it is a GET and its Service has no other paths.

const (
	nginxClass      = "nginx"
	nginxController = "k8s.io/ingress-nginx"
)

// isOfNginx reports whether a class is one of ingress-nginx, of which a cluster can have several under other names. Without an
// IngressClass, controller is empty. nginx.org is another product, with guards of its own.
func isOfNginx(class, controller string) bool {
	return (class == nginxClass || strings.Contains(cmp.Or(controller, class), nginxClass)) && !strings.Contains(controller, "nginx.org")
}

// dialect is how the objects in the classes of ingress-nginx are read. It has what the ConfigMap of that controller says. A nil
// dialect is that of all other classes.
type dialect struct {
	defaults, login  map[string]string // annotations for objects that have none with this name, and for those without auth-url
	blocked          []netip.Prefix
	forbidden        []string // annotations that objects must not use
	location, server *snippet
	behindProxy      string   // the key that says so, if Jetway does not know it; empty: none
	refusal          string   // why no object is served; empty: they are
	wayOut           string   // of refusal; empty: the usual one
	notes            []string // about the keys that Jetway cannot follow
	counts           *balancer.SourceCounts
	// ifUnsure is for a class that may be one of ingress-nginx. It refuses all objects; nil: the ConfigMap has no guard to lose.
	ifUnsure *dialect
}

// readDialect returns the last one if it is the same, so that no object is read again.
func (t *translation) readDialect() *dialect {
	d := &dialect{defaults: map[string]string{}, login: map[string]string{}, location: new(snippet), server: new(snippet), counts: t.counts}
	if t.settings.NginxConfigMap != "" {
		d.read(t)
	}
	if reflect.DeepEqual(d, t.knownDialect) {
		return t.knownDialect
	}
	return d
}

// settingsMap returns the data of a ConfigMap in the namespace of that of ingress-nginx.
func (t *translation) settingsMap(name string) (map[string]string, error) {
	own, _ := kubernetes.SplitName(t.settings.NginxConfigMap, t.namespace)
	namespace, name := kubernetes.SplitName(name, own)
	if m := t.find("Settings", t.NginxSettings, namespace+"/"+name); m != nil && namespace == own {
		return m.Data, nil
	}
	return nil, fmt.Errorf("there is no ConfigMap %s in the namespace %s", name, own)
}

func (d *dialect) read(t *translation) {
	data, err := t.settingsMap(t.settings.NginxConfigMap)
	if err != nil {
		d.refusal = fmt.Sprintf("%v, which is ingress.nginx_config_map", err)
	}
	for _, key := range slices.Sorted(maps.Keys(data)) {
		text := strings.TrimSpace(data[key])
		if text == "" {
			continue
		}
		switch err := d.readKey(t, key, text); {
		case err == nil:
		case keyRestrictsAccess(key, text):
			d.refusal = cmp.Or(d.refusal, fmt.Sprintf("the key %s of the ConfigMap %s can restrict access: %v", key, t.settings.NginxConfigMap, err))
		default:
			d.notes = append(d.notes, fmt.Sprintf("the key %s of the ConfigMap %s is ignored: %v", key, t.settings.NginxConfigMap, err))
		}
	}
	for _, s := range []*snippet{d.location, d.server} {
		if s.ignored != nil {
			d.notes = append(d.notes, fmt.Sprintf("a snippet of the ConfigMap %s is followed without %s", t.settings.NginxConfigMap, s.ignoredText()))
		}
	}
	if isOn(data["hsts"]) || data["hsts"] == "" && data["hsts-max-age"]+data["hsts-include-subdomains"]+data["hsts-preload"] != "" {
		age, err := number(cmp.Or(data["hsts-max-age"], "31536000"))
		text := fmt.Sprint("max-age=", age)
		if isOn(cmp.Or(data["hsts-include-subdomains"], "true")) {
			text += "; includeSubDomains"
		}
		if isOn(data["hsts-preload"]) {
			text += "; preload"
		}
		if err == nil {
			d.location.set = append(d.location.set, filter.Header{Name: "Strict-Transport-Security", Value: text})
		}
	}
	if d.hasGuards() {
		closed := *d
		closed.refusal = fmt.Sprintf("its class has no IngressClass that says whether the guards of the ConfigMap %s count for it", t.settings.NginxConfigMap)
		closed.wayOut, d.ifUnsure = "create the IngressClass", &closed
	}
}

// hasGuards reports whether the ConfigMap can keep clients out.
func (d *dialect) hasGuards() bool {
	return d.refusal != "" || d.blocked != nil || len(d.login) > 0 || d.defaults[nginxPrefix+"whitelist-source-range"]+d.defaults[nginxPrefix+"denylist-source-range"] != "" ||
		d.location.guardsAllPaths() || d.server.guardsAllPaths() || d.server.locations != nil
}

func isOn(text string) bool {
	on, _ := value.Bool(text)
	return on
}

func keyRestrictsAccess(key, text string) bool {
	if key == "http-snippet" || key == "main-snippet" {
		return guardsHost(strings.ReplaceAll(text, "real_ip", "")) // see behindProxy
	}
	return key == "proxy-set-headers" || strings.HasPrefix(key, "global-auth-") || containsOneOf(key, "block-", "modsecurity", "owasp", "-snippet", "plugins") && key != "stream-snippet"
}

// readKey returns why it cannot follow a key. Most of the others tune nginx.
func (d *dialect) readKey(t *translation, key, text string) (err error) {
	switch key {
	case "proxy-body-size", "proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout", "ssl-redirect", "force-ssl-redirect", "app-root",
		"whitelist-source-range", "denylist-source-range", "upstream-hash-by", "load-balance":
		d.defaults[nginxPrefix+key] = text
	case "global-auth-url", "global-auth-method", "global-auth-signin", "global-auth-signin-redirect-param", "global-auth-response-headers",
		"global-auth-request-redirect", "global-auth-snippet", "global-auth-cache-key", "global-auth-cache-duration", "global-auth-always-set-cookie":
		d.login[nginxPrefix+strings.TrimPrefix(key, "global-")] = text
	case "allow-snippet-annotations":
		if !isOn(text) {
			d.forbidden = []string{nginxPrefix + "auth-snippet", nginxPrefix + "configuration-snippet", nginxPrefix + "server-snippet"}
		}
	case "block-cidrs":
		d.blocked, err = listOf(network)(text)
	case "hide-headers":
		for _, name := range value.List(text) {
			err = cmp.Or(err, d.location.follow(directive{words: []string{"proxy_hide_header", name}}))
		}
	case "add-headers", "proxy-set-headers":
		headers, missing := t.settingsMap(text)
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			words := []string{"proxy_set_header", name, headers[name]}
			if key == "add-headers" {
				words = []string{"more_set_headers", name + ": " + headers[name]}
			}
			err = cmp.Or(err, d.location.follow(directive{words: words}))
		}
		return cmp.Or(missing, err)
	case "location-snippet":
		return d.location.read(text, inLocation)
	case "server-snippet":
		return d.server.read(text, inServer)
	case "use-forwarded-headers", "enable-real-ip", "use-proxy-protocol":
		if isOn(text) && !t.base.knowsProxies(key == "use-proxy-protocol") {
			d.behindProxy = key
			return errors.New("it needs trusted_proxies or proxy_protocol")
		}
	case "http-snippet":
		if findsClient(text) && !t.base.knowsProxies(strings.Contains(text, "proxy_protocol")) {
			d.behindProxy = key
		}
		return errNotSupported
	case "enable-modsecurity", "enable-owasp-modsecurity-crs", "use-gzip", "enable-brotli", "enable-opentelemetry", "ssl-reject-handshake", "use-geoip2", "retry-non-idempotent":
		if isOn(text) {
			return errNotSupported
		}
	case "large-client-header-buffers":
		return errors.New("limits.header_bytes applies")
	case "ssl-protocols":
		if !strings.Contains(text, "TLSv1.2") || strings.Contains(text+" ", "TLSv1 ") || strings.Contains(text, "TLSv1.1") {
			return errors.New("the versions are always TLS 1.2 and 1.3")
		}
	case "block-user-agents", "block-referers", "plugins", "main-snippet", "stream-snippet", "custom-http-errors", "no-auth-locations", "no-tls-redirect-locations",
		"limit-rate", "limit-conn-zone-variable", "limit-req-status-code", "http-redirect-code", "forwarded-for-header", "ssl-ciphers", "ssl-dh-param", "proxy-cookie-path", "proxy-cookie-domain",
		"proxy-redirect-from", "proxy-redirect-to", "log-format-upstream":
		return errNotSupported
	}
	return err
}

// annotationsOf returns those of an object, with the defaults. d can be nil.
func (d *dialect) annotationsOf(in *ingress) map[string]string {
	own := in.Metadata.Annotations
	if d == nil || len(d.defaults)+len(d.login)+len(d.forbidden) == 0 {
		return maps.Clone(own)
	}
	all := maps.Clone(d.defaults)
	if _, ok := own[nginxPrefix+"allowlist-source-range"]; ok {
		delete(all, nginxPrefix+"whitelist-source-range")
	}
	maps.Copy(all, own)
	for _, name := range d.forbidden {
		delete(all, name)
	}
	if wanted, err := strconv.ParseBool(own[nginxPrefix+"enable-global-auth"]); (wanted || err != nil) && strings.TrimSpace(own[nginxPrefix+"auth-url"]) == "" {
		maps.Copy(all, d.login)
	}
	return all
}

// knowsProxies reports whether Jetway learns the addresses of clients from a proxy in front.
func (b *Base) knowsProxies(byProtocol bool) bool {
	for _, l := range b.Listeners {
		if l.ProxyProtocol {
			return true
		}
	}
	return b.TrustsProxies && !byProtocol
}
