package ingress

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"

	"jetway/internal/pemfile"
	"jetway/proxy/filter"
)

// clientAuth is the annotations auth-tls-*, which count for whole hosts.
type clientAuth struct {
	secret   string
	settings filter.ClientCert
	isWrong  bool

	checked *secret // of which the rest is made
	filter  *filter.ClientCert
	pool    *x509.CertPool
	problem *fault
	notice  *fault // it is served in spite of this
}

func (r reader) readClientAuth() {
	before := r.refused
	r.refused = false
	_, named := r.left[nginxPrefix+"auth-tls-secret"]
	mode := r.read("auth-tls-verify-client", oneOf("on", "off", "optional", "optional_no_ca"))
	a := &clientAuth{secret: r.read("auth-tls-secret", plain("/.-")), settings: filter.ClientCert{Optional: strings.HasPrefix(mode, "optional"), AnyIssuer: mode == "optional_no_ca",
		Intermediates: cmp.Or(r.read("auth-tls-verify-depth", number), 1), SendWhole: r.flag("auth-tls-pass-certificate-to-upstream", false),
		Subject: r.read("auth-tls-match-cn", expression), ErrorPage: r.read("auth-tls-error-page", func(s string) (string, error) {
			if strings.ContainsAny(s, "$ \r\n") || !strings.HasPrefix(s, "http://") && !strings.HasPrefix(s, "https://") {
				return "", errors.New("a URL without variables")
			}
			return s, nil
		})}}
	if a.isWrong = named && r.refused; a.isWrong || a.secret != "" && (mode != "off" || a.settings.Subject != "") {
		r.clientAuth = a
	}
	r.refused = r.refused || before
}

// clientCertOf returns the filter for the hosts of an Ingress, or why they must not be served.
func (t *translation) clientCertOf(in *ingress) (*filter.ClientCert, *fault) {
	a := in.parsed().clientAuth
	s, f := t.secretOf(in, a.secret)
	if f != nil {
		return nil, f
	}
	if a.checked != s {
		settings := a.settings
		settings.Authorities, settings.Revoked = blocksOf(s.Data.CA, "CERTIFICATE"), blocksOf(s.Data.CRL, "X509 CRL")
		if settings.Revoked == nil && len(s.Data.CRL) > 0 {
			settings.Revoked = [][]byte{s.Data.CRL}
		}
		a.checked, a.filter, a.problem, a.pool = s, &settings, nil, pemfile.PoolOf(s.Data.CA)
		if a.notice = nil; s.Data.CRL != nil && len(s.Data.CRL) == 0 { // as in ingress-nginx, because charts write the key also without a list
			a.notice = faultf("InvalidCertificate", "no client certificate counts as revoked: ca.crl of the Secret %s is empty; expected a revocation list, or no such key", s.Key()).harmless()
		}
		if err := checkRule(filter.Rule{Filters: filter.Config{ClientCert: a.filter}}); err != nil {
			a.filter, a.problem = nil, faultf("Refused", "the Ingress is not served: ca.crt or ca.crl of the Secret %s is wrong: %v", s.Key(), err)
		}
	}
	t.report("Ingress", &in.Metadata, a.notice)
	return a.filter, a.problem
}

func blocksOf(text []byte, kind string) (list [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == kind {
			list = append(list, block.Bytes)
		}
	}
	return list
}

// askForCertificates notes the hosts at which the handshake asks. One below a wildcard has its own choice.
func (all *ingresses) askForCertificates() {
	if len(all.pools) == 0 {
		return
	}
	all.certs.Clients = map[string]*x509.CertPool{}
	for _, in := range all.own {
		for i, p := 0, in.parsed(); i < len(p.paths); i++ {
			path := &p.paths[i]
			all.certs.Clients[path.host] = cmp.Or(all.certs.Clients[path.host], all.pools[path.filters.ClientCert])
		}
	}
}
