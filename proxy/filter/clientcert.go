package filter

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"time"

	"jetway/internal/pattern"
	"jetway/internal/pemfile"
	"jetway/internal/subject"
	"jetway/tenant/proof"
)

// ClientCert lets only clients with a certificate of some authorities pass. It checks each request, because a connection
// can be for another host. Members get the headers of ingress-nginx.
type ClientCert struct {
	Authorities   [][]byte // DER
	Revoked       [][]byte // DER of revocation lists
	Optional      bool     // a client needs none
	AnyIssuer     bool     // an invalid one passes too
	Intermediates int      // at most so many
	Subject       string   // a regular expression that it must match; empty: any
	SendWhole     bool     // members also get the certificate
	ErrorPage     string   // where other clients are sent; empty: they get 400
}

// certHeaders begins the names of the headers that describe a certificate.
const certHeaders = "Ssl-Client-"

const (
	certsKept    = 1 << 10
	certsKeptFor = time.Minute
)

type clientCert struct {
	*ClientCert
	roots   *x509.CertPool
	revoked map[[2]string]bool // by issuer and serial number
	subject *pattern.Pattern
	known   *proof.Memo[shownCert]
}

// shownCert is what members learn about a certificate.
type shownCert struct{ verify, subject, issuer, whole string }

// New implements Settings.
func (s *ClientCert) New(*Env) (f Filter, err error) {
	c := &clientCert{ClientCert: s, roots: x509.NewCertPool(), revoked: map[[2]string]bool{}, known: proof.NewMemo[shownCert](certsKept)}
	for _, der := range s.Authorities {
		authority, err := x509.ParseCertificate(der)
		if err != nil {
			return f, err
		}
		pemfile.Trust(c.roots, authority)
	}
	if len(s.Authorities) == 0 {
		return f, errors.New("it has no authority")
	}
	for _, der := range s.Revoked {
		list, err := parseRevocationList(der)
		if err != nil {
			return f, err
		}
		for _, entry := range list.RevokedCertificateEntries {
			c.revoked[[2]string{string(list.RawIssuer), entry.SerialNumber.String()}] = true
		}
	}
	if s.Subject != "" {
		c.subject, err = pattern.Compile(s.Subject)
	}
	return Filter{About: "checks the certificate of the client", Routed: c.check}, err
}

// parseRevocationList also reads the issuer and the serial numbers of version 1, which package x509 refuses. openssl ca writes
// it unless it has a crlnumber.
func parseRevocationList(der []byte) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(der)
	if err == nil {
		return list, nil
	}
	var old struct {
		Signed struct { // later versions begin with their number
			Algorithm  pkix.AlgorithmIdentifier
			Issuer     asn1.RawValue
			ThisUpdate time.Time
			NextUpdate time.Time     `asn1:"optional"`
			Entries    asn1.RawValue `asn1:"optional"`
		}
	}
	var entries []struct{ Serial *big.Int }
	if _, wrong := asn1.Unmarshal(der, &old); wrong != nil {
		return nil, err
	}
	if text := old.Signed.Entries.FullBytes; text != nil {
		if _, err := asn1.Unmarshal(text, &entries); err != nil {
			return nil, err
		}
	}
	list = &x509.RevocationList{RawIssuer: old.Signed.Issuer.FullBytes}
	for _, entry := range entries {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: entry.Serial})
	}
	return list, nil
}

func (c *clientCert) check(x *Exchange) *Reply {
	shown := &shownCert{verify: "NONE"}
	if len(x.Certificates) > 0 {
		shown = c.verify(x)
	}
	switch {
	case len(x.Certificates) == 0 && x.ForOtherHost && (!c.Optional || x.Multiplexed): // Jetway may not have asked for one
		return &Reply{Status: 421, Reason: "misdirected", Text: "This host needs its own connection."}
	case len(x.Certificates) == 0 && !c.Optional:
		return c.refusal(credentialRequired, "This needs a client certificate.")
	case len(x.Certificates) > 0 && shown.verify != "SUCCESS" && !c.AnyIssuer:
		return c.refusal(invalidCredential, "The client certificate is not valid.")
	case c.subject != nil && !c.subject.Match([]byte(shown.subject)):
		return &Reply{Status: 403, Reason: loginRefused, Text: "This client certificate is not allowed."}
	}
	x.login.passed = x.login.passed || len(x.Certificates) > 0
	for _, f := range [...][2]string{{certHeaders + "Verify", shown.verify}, {certHeaders + "Subject-Dn", shown.subject}, {certHeaders + "Issuer-Dn", shown.issuer}, {certHeaders + "Cert", shown.whole}} {
		x.Request.DropAllSpellings(f[0]) // also for forward_auth
		x.SetHeader(f[0], f[1])
	}
	return nil
}

func (c *clientCert) refusal(reason, text string) *Reply {
	if c.ErrorPage != "" {
		return &Reply{Status: 302, Reason: reason, Text: text, Header: [][2]string{{"Location", c.ErrorPage}}}
	}
	return &Reply{Status: 400, Reason: reason, Text: text}
}

// verify remembers its results for a short time, because signatures cost much more than requests.
func (c *clientCert) verify(x *Exchange) *shownCert {
	leaf, all := x.Certificates[0], x.text[len(x.text):]
	for _, one := range x.Certificates {
		all = append(all, one.Raw...)
	}
	digest := c.known.Digest(all)
	if shown := c.known.Get(digest, x.Now.UnixNano()); shown != nil {
		return shown
	}
	options := x509.VerifyOptions{Roots: c.roots, Intermediates: x509.NewCertPool(), CurrentTime: x.Now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, one := range x.Certificates[1:] {
		options.Intermediates.AddCert(one)
	}
	shown := shownCert{verify: "FAILED:certificate is not valid", subject: subject.Of(leaf), issuer: subject.Of(&x509.Certificate{RawSubject: leaf.RawIssuer, Subject: leaf.Issuer})}
	until := x.Now.Add(certsKeptFor)
	if chains, _ := leaf.Verify(options); slices.ContainsFunc(chains, c.accepts) {
		shown.verify, until = "SUCCESS", slices.MinFunc([]time.Time{until, leaf.NotAfter}, time.Time.Compare)
	}
	if c.SendWhole {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw})
		shown.whole = strings.ReplaceAll(url.QueryEscape(string(text)), "+", "%20")
	}
	c.known.Put(digest, shown, len(shown.subject)+len(shown.issuer)+len(shown.whole), x.Now, until)
	return &shown
}

func (c *clientCert) accepts(chain []*x509.Certificate) bool {
	return len(chain) <= c.Intermediates+2 && !slices.ContainsFunc(chain, func(one *x509.Certificate) bool {
		return c.revoked[[2]string{string(one.RawIssuer), one.SerialNumber.String()}]
	})
}
