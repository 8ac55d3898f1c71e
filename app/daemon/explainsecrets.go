package daemon

import (
	"slices"
	"strings"

	"jetway/app/admin"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// hideCredentials replaces the credentials in the URL and the headers that an explanation repeats, also if the request has not come as
// far as their check.
func (lb *loadBalancer) hideCredentials(v *admin.Explanation) {
	cfg := lb.reloader.current.Load()
	hideTokensInQuery(v, cfg.Proxy.AccessLog.TokenParameters)
	for i := range v.Filters { // they quote the configuration, and a token that only reads can ask
		f := &v.Filters[i]
		f.About = lb.logging.withoutSecrets(f.About)
		for j := range f.Notes {
			f.Notes[j] = lb.logging.withoutSecrets(f.Notes[j])
		}
	}
	if v.Response != nil {
		v.Response.Text = lb.logging.withoutSecrets(v.Response.Text)
	}
	if len(v.ForwardedRequest) > 0 { // url_rewrite can add a query
		v.ForwardedRequest[0] = lb.logging.withoutSecrets(v.ForwardedRequest[0])
	}
	headers, cookies := cfg.Tenants.CredentialPlaces()
	headers = slices.Concat(headers, cfg.LoginHeaders, []string{"Authorization", "Proxy-Authorization", "X-Api-Key"})
	allCookies := len(cfg.LoginHeaders) > 0 || slices.ContainsFunc(v.Filters, func(f admin.ExplainedFilter) bool { return f.Key == "forward_auth" })
	hide := func(name, value string) string {
		switch is := func(other string) bool { return http1.SameHeader([]byte(strings.TrimSpace(name)), other) }; {
		case is("Cookie"):
			parts := strings.Split(value, ";")
			for i, part := range parts {
				if name, value, ok := strings.Cut(part, "="); ok && (allCookies || slices.Contains(cookies, strings.TrimSpace(name)) || filter.IsToken([]byte(value))) {
					parts[i] = name + "=" + filter.Hidden
				}
			}
			return strings.Join(parts, ";")
		case slices.ContainsFunc(headers, is), filter.IsToken([]byte(value)):
			if scheme, _, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "Bearer") || strings.EqualFold(scheme, "Basic") {
				return scheme + " " + filter.Hidden
			}
			return filter.Hidden
		}
		return value
	}
	sent := v.Request.Headers
	v.Request.Headers = slices.Clone(sent)
	for i, h := range sent {
		v.Request.Headers[i][1] = hide(h[0], h[1])
	}
	for i, line := range v.ForwardedRequest {
		// Filters hide the values that they set, and can show the name of a variable in their place.
		name, value, ok := strings.Cut(line, ": ")
		if isSent := func(h [2]string) bool { return strings.EqualFold(strings.TrimSpace(h[0]), name) }; ok && i > 0 && slices.ContainsFunc(sent, isSent) {
			v.ForwardedRequest[i] = name + ": " + hide(name, value)
		}
	}
}

// hideTokensInQuery also looks into the texts that can repeat the URL, such as those of a redirect.
func hideTokensInQuery(v *admin.Explanation, parameters []string) {
	hide := func(text *string) {
		words := strings.Split(*text, " ")
		for i, word := range words {
			words[i] = string(tenant.HideParameters([]byte(word), parameters))
		}
		*text = strings.Join(words, " ")
	}
	hide(&v.Request.URL)
	if v.Response != nil {
		hide(&v.Response.Text)
	}
	for i := range v.ForwardedRequest {
		hide(&v.ForwardedRequest[i])
	}
	for _, f := range v.Filters {
		for i := range f.Notes {
			hide(&f.Notes[i])
		}
	}
}
