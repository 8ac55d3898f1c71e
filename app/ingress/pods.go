package ingress

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// This file has the annotations about the way to the pods.

// burstFactor is the default of limit-burst-multiplier.
const burstFactor = 5

func (r reader) readLimits(in *ingress) {
	timeout := func(name string) balancer.Timeout { return balancer.Timeout(r.read(name, seconds)) }
	t := &r.route.Timeouts
	t.Connect, t.Idle, t.ResponseHeader = timeout("proxy-connect-timeout"), timeout("proxy-send-timeout"), timeout("proxy-read-timeout")
	t.ResponseIdle, t.UpgradeIdle = t.ResponseHeader, t.ResponseHeader
	r.route.Body = r.read("proxy-body-size", size)
	for name, usual := range map[string]string{"proxy-buffering": "off", "proxy-request-buffering": "off", "proxy-http-version": "1.1"} { // Jetway never buffers
		if strings.EqualFold(r.left[nginxPrefix+name], usual) {
			delete(r.left, nginxPrefix+name)
		}
	}
	perSecond, perMinute := r.read("limit-rps", number), r.read("limit-rpm", number)
	if r.dialect == nil {
		a, b := float64(perSecond), float64(perMinute)/60
		r.route.SourceRate = min(cmp.Or(a, b), cmp.Or(b, a))
		return
	}
	factor := min(cmp.Or(r.read("limit-burst-multiplier", number), burstFactor), 1e6)
	limit := &balancer.SourceLimit{Counts: r.dialect.counts, Scope: in.Key(), Exempt: slices.Concat(r.read("limit-allowlist", listOf(network)), r.read("limit-whitelist", listOf(network)))}
	if limit.InFlight = r.read("limit-connections", number); limit.InFlight > 0 {
		r.limit = limit
	}
	for i, n := range []int{perSecond, perMinute} {
		if n = min(n, 1e8); n > 0 {
			limit.Rates, r.limit = append(limit.Rates, balancer.SourceRate{PerSecond: float64(n) / float64(1+59*i), AtOnce: int(min(int64(n)*int64(factor), 1<<30)) + 1}), limit
		}
	}
}

func (r reader) readBackend() {
	o := &r.options
	protocol := r.read("backend-protocol", oneOf("HTTP", "HTTPS", "GRPC", "GRPCS", "AUTO_HTTP"))
	o.HTTPS, o.HTTP2 = strings.HasSuffix(protocol, "S"), strings.HasPrefix(protocol, "GRPC")
	r.readMemberTLS()
	o.Balance = map[string]string{"round_robin": "round_robin", "ewma": "peak_ewma"}[r.read("load-balance", anyText)] // ingress-nginx ignores all others
	if o.HashParts = r.read("upstream-hash-by", hashParts); o.HashParts != nil {
		o.Balance = "hash"
	}
	o.Sticky = r.read("affinity", oneOf("cookie")) != ""
	r.read("affinity-mode", oneOf("balanced", "persistent")) // sessions always stay
	r.read("session-cookie-hash", anyText)                   // ingress-nginx has ignored it since 0.24
	cookie := balancer.StickyCookie{Name: r.read("session-cookie-name", plain("-_.")), Path: r.read("session-cookie-path", plain("/._-~")),
		Domain: strings.ToLower(strings.TrimPrefix(r.read("session-cookie-domain", plain(".-")), ".")), SameSite: r.read("session-cookie-samesite", oneOf("Lax", "Strict", "None")),
		MaxAge: cmp.Or(r.read("session-cookie-max-age", seconds), r.read("session-cookie-expires", seconds))}
	r.cookie = balancer.CookieFlags{AlwaysSecure: r.flag("session-cookie-secure", false), SparesOldBrowsers: r.flag("session-cookie-conditional-samesite-none", false)}
	if o.Sticky {
		o.Cookie = cookie
	}
}

// hashParts reads upstream-hash-by. The text between its variables is the same for all requests.
func hashParts(s string) (parts []string, _ error) {
	known := map[string][]string{"request_uri": {"path", "query"}, "uri": {"path"}, "args": {"query"}, "query_string": {"query"}, "host": {"host"}, "http_host": {"host"},
		"remote_addr": {"source"}, "binary_remote_addr": {"source"}, "http_x_forwarded_for": {"source"}, "proxy_add_x_forwarded_for": {"source"}, "http_x_real_ip": {"source"}}
	parts = []string{}
	for _, m := range regexp.MustCompile(`\$\{?(\w*)`).FindAllStringSubmatch(s, -1) {
		switch kind, name, _ := strings.Cut(m[1], "_"); {
		case known[m[1]] != nil:
			parts = append(parts, known[m[1]]...)
		case kind == "http" && name != "":
			parts = append(parts, "header:"+strings.ToLower(strings.ReplaceAll(name, "_", "-")))
		case kind == "cookie" && name != "":
			parts = append(parts, "cookie:"+name)
		case kind == "arg" && name != "":
			parts = append(parts, "parameter:"+name)
		default:
			return nil, errors.New("$request_uri, $uri, $args, $host, $remote_addr, $http_NAME, $cookie_NAME or $arg_NAME")
		}
	}
	if s == "" {
		return nil, nil
	}
	return parts, nil
}

func (r reader) readErrorPages() {
	r.fallback = r.read("default-backend", plain("-"))
	r.errorCodes = r.read("custom-http-errors", listOf(func(s string) (int, error) {
		if n, _ := number(s); n >= 400 && n <= 599 {
			return n, nil
		}
		return 0, errors.New("statuses from 400 to 599")
	}))
	if r.flag("disable-proxy-intercept-errors", false) {
		r.errorCodes = nil
	}
	if r.errorCodes != nil && r.fallback == "" {
		r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %scustom-http-errors is ignored: no default-backend names the Service with the pages", nginxPrefix).
			remedy("add the annotation default-backend, or use pages in services.defaults"))
	}
}

// useFallback gives a path the Service of default-backend: for its errors, and for all requests if it has no pods.
func (all *ingresses) useFallback(s *pathState, in *ingress) {
	key := in.Metadata.Namespace + "/" + in.parsed().fallback
	number := 0
	if service := all.Services[key]; service != nil && len(service.Spec.Ports) > 0 {
		number = service.Spec.Ports[0].Port
	}
	service, port, f := all.servicePort(key, "", number)
	if all.report("Ingress", &in.Metadata, f); f != nil || s.to.as != "" {
		return
	}
	b, f := all.backendFor(&in.Metadata, key, service, port, new(backendOptions))
	switch own := all.backends[s.to.domain]; {
	case f != nil:
		all.report("Ingress", &in.Metadata, f)
	case !b.hasPods:
	case own == nil || !own.hasPods:
		s.to, s.isFallback = target{domain: b.domain}, true
	case in.parsed().errorCodes != nil:
		s.pagesDomain = b.domain
	}
}

// addErrorPages tells the Service of default-backend about the path.
func (p *parsedIngress) addErrorPages(f *filter.Config, v variables, s pathState) {
	sent := [][2]string{{"X-Namespace", v.namespace}, {"X-Ingress-Name", v.ingress}, {"X-Service-Name", v.service}, {"X-Service-Port", v.port}}
	if !s.isFallback {
		f.Pages = &filter.Pages{From: &filter.PageService{Domain: s.pagesDomain, Statuses: p.errorCodes, Sent: sent}}
		return
	}
	f.RequestHeaders = append(slices.Clip(f.RequestHeaders), filter.Header{Name: "X-Code", Value: "503"}, filter.Header{Name: "X-Format", Value: "{header_accept}"})
	for _, h := range sent {
		f.RequestHeaders = append(f.RequestHeaders, filter.Header{Name: h[0], Value: literal(h[1])})
	}
}
