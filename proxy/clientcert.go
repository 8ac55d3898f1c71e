package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"hash/crc32"
	"net/url"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/subject"
	"jetway/proxy/http1"
)

// clientCert is the verified certificate of a client.
type clientCert struct {
	subject string    // empty: members do not get it
	der     []byte    // empty: not known
	end     time.Time // of the chain that was verified
	// isOfAdded says that its CA is that of an added listener, which the operator has not chosen. It then counts only for the
	// members of added routes: not for logins, and not for a service of the configuration.
	isOfAdded bool
}

// subjectForLogins returns the subject if it can say who the client is.
func (c clientCert) subjectForLogins() string {
	if c.isOfAdded {
		return ""
	}
	return c.subject
}

// hasExpired reports whether a certificate would no longer pass a handshake. c can be nil.
func (c *clientCert) hasExpired() bool { return c != nil && time.Now().After(c.end) }

// limit shortens a wait for a silent client, so that Jetway notices when its certificate expires. c can be nil.
func (c *clientCert) limit(wait time.Duration, from time.Time) time.Duration {
	if c == nil {
		return wait
	}
	return min(wait, max(c.end.Sub(from), time.Millisecond))
}

// subjectMax is the longest certificate subject that is sent to members.
const subjectMax = 2 << 10

func newClientCert(c *x509.Certificate, sorted bool) *clientCert {
	text := subject.Of(c)
	if sorted {
		text = subject.Sorted(c)
	}
	if len(text) > subjectMax {
		text = ""
	}
	return &clientCert{subject: text, der: c.Raw}
}

// logRefusedCert says why a handshake has failed, if that is the client's certificate. The client learns only that it is bad.
func (c *clientConn) logRefusedCert(st *listenerState, err error) {
	refused, is := errors.AsType[*tls.CertificateVerificationError](err)
	if !is {
		return
	}
	shown, logs := refused.UnverifiedCertificates[0], &c.server.refusedCertLogs
	if e := logs[crc32.ChecksumIEEE(shown.Raw)%uint32(len(logs))].warn(&c.server.log); e != nil {
		e.Str("listener", st.Name).Str("client", c.addrText).Str("subject", escapeLine([]byte(subject.Of(shown)))).
			Str("issuer", escapeLine([]byte(shown.Issuer.String()))).Str("error", escapeLine([]byte(refused.Err.Error()))).Msg("refused the certificate of a client")
	}
}

// clientCert returns the certificate that the client has shown to the first site.
func (r *request) clientCert() clientCert {
	if a := r.site.from; a != nil {
		return a.cert
	}
	if c := r.conn.cert; c != nil && (!c.isOfAdded || r.routing.As == nil) {
		return *c
	}
	return clientCert{}
}

// dropClientCert removes the headers in which the members of the cluster expect a verified certificate.
func (x *exchange) dropClientCert() fault {
	for _, name := range x.request.decision.Cluster.Config.ClientCertHeader.Names() {
		x.request.head.DropAllSpellings(name)
	}
	return noFault
}

// appendClientCert appends the headers that describe the client's certificate.
func (r *request) appendClientCert(b []byte) []byte {
	cert := r.clientCert()
	if cert.subject != "" {
		b = http1.AppendField(b, "X-Client-Cert-Subject", cert.subject)
	}
	if len(cert.der) == 0 {
		return b
	}
	switch r.decision.Cluster.Config.ClientCertHeader {
	case balancer.CertHeaderRFC9440:
		b = append(base64.StdEncoding.AppendEncode(append(b, "Client-Cert: :"...), cert.der), ":\r\n"...)
	case balancer.CertHeaderWSO2:
		text := url.QueryEscape(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.der})))
		b = http1.AppendField(b, "X-WSO2-CLIENT-CERTIFICATE", strings.ReplaceAll(text, "+", "%20")) // not all decoders take + for a space
	}
	return b
}

// siteCertPrefix begins the http1.SiteHeader with the client's certificate. It comes before the one
// with the arrival, because sites that do not know it read only the last one.
const siteCertPrefix = "certificate "

// appendCertForSite passes the client's certificate on to another site.
func (r *request) appendCertForSite(b []byte) []byte {
	if der := r.clientCert().der; len(der) > 0 {
		b = append(base64.StdEncoding.AppendEncode(append(b, http1.SiteHeader+": "+siteCertPrefix...), der), "\r\n"...)
	}
	return b
}

// certFromSite reads what appendCertForSite has written.
func (r *request) certFromSite() []byte {
	if der, err := base64.StdEncoding.DecodeString(r.fromSite(siteCertPrefix)); err == nil && len(der) > 0 {
		return der
	}
	return nil
}
