package ingress

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/htpasswd"
	"jetway/internal/kubernetes"
	"jetway/proxy/filter"
)

// This file has the annotations that decide who gets in, and whom Jetway trusts.

// secrets is those that depend on a Secret or on the host.
type secrets struct {
	authURL, signIn, signInParam string
	authHeaders                  []string
	authSnippet                  *snippet // nil: none
	usersSecret                  string
	rangeOrLogin                 bool // one of them is enough
	usersAreKeys                 bool
	realm                        string
	tlsSecret                    string // for connections to the pods

	checked *secret           // of which basic and problem are made
	basic   *filter.BasicAuth // nil: it is wrong
	problem error
	ignored *fault // about the first unusable line
}

func (s *secrets) hasLogin() bool { return s.authURL != "" || s.usersSecret != "" }

func network(s string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, errors.New("addresses or networks, such as 10.0.0.0/8")
	}
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p.Masked(), nil
}

func (r reader) readAccess() {
	r.allow = r.read("allowlist-source-range", listOf(network))
	if old := r.read("whitelist-source-range", listOf(network)); r.allow == nil {
		r.allow = old
	} else if old != nil && !slices.Equal(old, r.allow) {
		r.reject(nginxPrefix+"whitelist-source-range", "", errors.New("it differs from allowlist-source-range"))
	}
	r.deny = r.read("denylist-source-range", listOf(network))
	r.authURL, r.signIn, r.authHeaders = r.read("auth-url", anyText), r.read("auth-signin", anyText), r.read("auth-response-headers", listOf(plain("-_")))
	r.signInParam = cmp.Or(r.read("auth-signin-redirect-param", plain("-_")), "rd")
	r.read("auth-method", oneOf("GET"))
	r.flag("enable-global-auth", true) // see annotationsOf
	r.flag("auth-always-set-cookie", false)
	r.authSnippet = r.snippet("auth-snippet", inLogin)
	r.read("auth-request-redirect", func(s string) (string, error) {
		r.authSnippet = r.authSnippet.and(nil)
		return s, r.authSnippet.addRequestHeader("X-Auth-Request-Redirect", s)
	})
	if r.read("auth-type", oneOf("basic")) != "" {
		r.usersAreKeys = r.read("auth-secret-type", oneOf("auth-file", "auth-map")) == "auth-map"
		if r.usersSecret, r.realm = r.read("auth-secret", plain("/.-")), r.read("auth-realm", anyText); r.usersSecret == "" {
			r.reject(nginxPrefix+"auth-type", "basic", errors.New("auth-secret is missing"))
		}
		r.filters.RequestHeaders = append(r.filters.RequestHeaders, filter.Header{Name: "Authorization"}) // some applications would take it for one of theirs
	}
	if r.authURL != "" && r.usersSecret != "" || r.hasLogin() && r.dialect == nil {
		r.read("satisfy", oneOf("all")) // Jetway wants all then, which keeps out more
	} else {
		r.rangeOrLogin = r.read("satisfy", oneOf("all", "any")) == "any" && r.hasLogin()
	}
}

// accessList returns the source ranges of the annotations and then those of snippets, as nginx has them.
func (p *parsedIngress) accessList(ofSnippets []balancer.Access) (list []balancer.Access) {
	for _, clients := range p.deny {
		list = append(list, balancer.Access{Clients: clients})
	}
	for _, clients := range p.allow {
		list = append(list, balancer.Access{Clients: clients, Allow: true})
	}
	if p.allow != nil {
		return list
	}
	return append(list, ofSnippets...)
}

// readMemberTLS reads how to connect to pods with HTTPS. As in ingress-nginx, they are not verified by default.
func (r reader) readMemberTLS() {
	t := &r.options.TLS
	verify, name := r.read("proxy-ssl-verify", oneOf("on", "off")) == "on", r.read("proxy-ssl-name", plain(".-"))
	r.read("proxy-ssl-server-name", oneOf("on", "off"))
	r.read("proxy-ssl-verify-depth", number)
	r.read("proxy-ssl-protocols", func(s string) (string, error) {
		if !containsOneOf(s, "TLSv1.2", "TLSv1.3") {
			return "", errors.New("TLSv1.2 or TLSv1.3")
		}
		return s, nil
	})
	if secret := r.read("proxy-ssl-secret", plain("/.-")); r.options.HTTPS {
		t.Insecure, t.ServerName, r.tlsSecret = !verify, name, secret
	}
}

// addForwardAuth adds the filter that asks auth-url, for a host. For input, see snippet.
func (s *secrets) addForwardAuth(f *filter.Config, in *ingress, host string, v variables, input filter.RequestHeaders) error {
	if s.authURL == "" {
		return nil
	}
	replace := func(text, pattern, with string) string {
		return regexp.MustCompile(pattern).ReplaceAllLiteralString(text, with)
	}
	signIn := replace(v.replaceIn(s.signIn), `=((\$scheme|https?)://`+hostVariable+`)?\$(escaped_)?request_uri\b`, "={url}")
	sent := &snippet{request: slices.DeleteFunc(slices.Clone(input), func(h filter.Header) bool { // ingress-nginx sets these for the login
		return slices.Contains(strings.Fields("x-original-url x-original-method x-real-ip x-forwarded-for x-auth-request-redirect x-request-id"), strings.ToLower(h.Name))
	})}
	if in.parsed().dialect != nil {
		sent.request = append(sent.request, filter.Header{Name: "X-Auth-Request-Redirect", Value: "$request_uri"})
	}
	a := &filter.ForwardAuth{URL: v.replaceIn(s.authURL), Headers: s.authHeaders, Timeout: 5 * time.Second, Sent: sent.and(s.authSnippet).requestHeaders(v)}
	if rest, ok := strings.CutPrefix(a.URL, "$scheme://"); ok && len(in.Spec.TLS) > 0 {
		a.URL = "https://" + rest
	} else if ok {
		a.URL = "http://" + rest
	}
	if isPlain(host, ".-") { // otherwise clients would choose whom Jetway asks
		a.URL, signIn = replace(a.URL, hostVariable, host), replace(signIn, `^https://`+hostVariable, "https://"+host)
	}
	path, query, _ := strings.Cut(replace(signIn, `^(\$scheme|https?)://`+hostVariable+`/`, "/"), "?")
	if query = replace(replace(query, hostVariable, host), `\$request_method\b`, "GET"); !strings.Contains("&"+query, "&"+s.signInParam+"=") && !strings.Contains(query, "{url}") {
		query = strings.TrimPrefix(query+"&"+s.signInParam+"={url}", "&")
	}
	if s.signIn != "" {
		a.SignIn = path + "?" + replace(query, `\$\w+`, "") // it does not decide who gets in
	}
	if parts := regexp.MustCompile(`^(https?://[^/?$]+)((?:[/?]|\$(?:request_)?uri\b).*)$`).FindStringSubmatch(a.URL); parts != nil && strings.Contains(parts[2], "$") {
		target, err := withPlaceholders(withGroups(parts[2], 0), true)
		if err != nil || strings.ContainsAny(target, " #") {
			return fmt.Errorf("auth-url is wrong: %w", cmp.Or(err, errors.New("it is no URL")))
		}
		if a.URL, a.Target = parts[1]+"/", target; target[0] == '?' {
			a.Target = "/" + target
		}
	}
	if u, err := url.Parse(a.URL); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Contains(a.URL+a.SignIn, "$") {
		return errors.New("auth-url or auth-signin is no URL, or has a variable by which clients could choose its host")
	}
	f.ForwardAuth = a
	return nil
}

// checkInput returns an error if something would read the client's value of a header that a location has changed.
func (s *secrets) checkInput(own *snippet) error {
	if len(own.input) == 0 {
		return nil
	}
	variable, readers := regexp.MustCompile(`\$\{?(\w+)`), map[string][]filter.Header{} // a snippet can have thousands of headers
	for _, h := range own.and(s.authSnippet).request {
		for _, found := range variable.FindAllStringSubmatch(strings.ToLower(h.Value), -1) {
			readers[found[1]] = append(readers[found[1]], h)
		}
	}
	for _, h := range own.input {
		name := "http_" + strings.ReplaceAll(strings.ToLower(h.Name), "-", "_")
		if name == "http_authorization" && s.usersSecret != "" || slices.ContainsFunc(readers[name], func(other filter.Header) bool { return other != h }) {
			return fmt.Errorf("a snippet changes the header %s before a login or another header reads it", h.Name)
		}
	}
	return nil
}

// secretOf returns a Secret that an annotation names.
func (t *translation) secretOf(in *ingress, name string) (*secret, *fault) {
	namespace, name := kubernetes.SplitName(name, in.Metadata.Namespace)
	from := reference{Group: "networking.k8s.io", Kind: "Ingress", Namespace: in.Metadata.Namespace}
	if !t.permits(from, reference{Kind: "Secret", Namespace: namespace, Name: name}) {
		return nil, faultf("Refused", "the Ingress is not served: no ReferenceGrant lets it use the Secret %s/%s", namespace, name).
			remedy("copy the Secret into the namespace of the Ingress, or add a ReferenceGrant")
	}
	if s := t.find("Secret", t.Secrets, namespace+"/"+name); s != nil {
		return s, nil
	}
	return nil, faultf("Refused", "the Ingress is not served: there is no Secret %s/%s", namespace, name).remedy("create the Secret")
}

// lackOf returns what the Secret of proxy-ssl-secret does not give to the connections with pods; nil: nothing is missing.
func lackOf(s *secret, verifies bool) *fault {
	switch hasAuthority := bytes.Contains(s.Data.CA, []byte("-----BEGIN CERTIFICATE-----")); {
	case verifies && len(s.Data.CA) == 0:
		return faultf("InvalidCertificate", "the pods are verified with the authorities of the system: the Secret %s has no ca.crt", s.Key()).remedy("add ca.crt to the Secret")
	case verifies && !hasAuthority:
		return faultf("InvalidCertificate", "no pod can be verified: ca.crt of the Secret %s has no certificate in PEM", s.Key()).remedy("correct ca.crt")
	case !hasAuthority && s.Data.Cert == nil:
		return faultf("InvalidCertificate", "the pods get no client certificate: the Secret %s has no tls.crt", s.Key()).remedy("add tls.crt and tls.key to the Secret")
	}
	return nil
}

// useSecrets returns the login of an Ingress, and the options for its backends. With a fault, it must not be served.
func (t *translation) useSecrets(in *ingress) (login *filter.BasicAuth, options backendOptions, _ *fault) {
	p, options := in.parsed(), in.parsed().options
	if p.tlsSecret != "" {
		s, f := t.secretOf(in, p.tlsSecret)
		if f != nil {
			return nil, options, f
		}
		if options.Texts.CA, options.Source = string(s.Data.CA), s.Key(); s.Data.Cert != nil {
			if _, err := t.certificate(s.Key()); err != nil {
				return nil, options, faultf("Refused", "the Ingress is not served: %v", err)
			}
			options.Texts.Cert, options.Texts.Key = string(s.Data.Cert), string(s.Data.Key)
		}
		t.report("Ingress", &in.Metadata, lackOf(s, !options.TLS.Insecure))
	}
	if p.usersSecret == "" {
		return nil, options, nil
	}
	s, f := t.secretOf(in, p.usersSecret)
	if f != nil {
		return nil, options, f
	}
	if p.checked != s {
		content := string(s.Data.Users)
		p.ignored = nil
		if p.usersAreKeys {
			content = string(s.Data.UserMap)
		}
		if usable, ignored, _ := htpasswd.Usable(content); usable != "" && ignored != nil {
			content, p.ignored = usable, faultf("UserIgnored", "the key auth of the Secret %s %v", s.Key(), ignored[0])
		}
		users := slices.DeleteFunc(strings.Split(content, "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
		p.checked, p.basic = s, &filter.BasicAuth{Users: users, Realm: cmp.Or(p.realm, "Restricted")}
		p.problem = checkRule(filter.Rule{Filters: filter.Config{BasicAuth: p.basic}})
	}
	if p.problem != nil {
		return nil, options, faultf("Refused", "the Ingress is not served: the key auth of the Secret %s is wrong: %v", s.Key(), p.problem)
	}
	t.report("Ingress", &in.Metadata, p.ignored)
	return p.basic, options, nil
}
