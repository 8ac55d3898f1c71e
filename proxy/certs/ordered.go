package certs

import (
	"crypto/tls"
	"net/netip"
	"slices"
)

// Ordered are the certificates that Jetway orders itself. The zero value has
// none.
type Ordered struct {
	// Certificate returns the certificate for a host name in lower case, nil if Jetway
	// orders none for it. If the authority has not issued it yet, it is a self-signed
	// one, and issued is false. An empty name means a client that names no host. Only the
	// self-signed one has a Leaf.
	//
	// client is the address of a client that needs the certificate now. Then Certificate
	// can order it. With wait, it can also wait for it for some seconds. If client is
	// invalid, Certificate orders nothing.
	Certificate func(name string, client netip.Addr, wait bool) (c *tls.Certificate, issued bool)
	// ChallengeResponse returns the response to a request with which the authority
	// checks a host. It is empty if a member must respond. ChallengeCertificate is the
	// same for a TLS connection; nil: there is no such check.
	ChallengeResponse    func(host, token string) string
	ChallengeCertificate func(host string) *tls.Certificate
}

// find returns the certificate for a host name.
func (o *Ordered) find(name string, client netip.Addr, wait bool) (c *tls.Certificate, issued bool) {
	if o.Certificate == nil {
		return nil, false
	}
	return o.Certificate(name, client, wait)
}

// Has reports whether Jetway orders the certificate for a host name.
func (o *Ordered) Has(name string) bool {
	c, _ := o.find(name, netip.Addr{}, false)
	return name != "" && c != nil
}

// ACMEProtocol is the ALPN protocol with which an authority checks a host (RFC 8737).
const ACMEProtocol = "acme-tls/1"

// isChallenge reports whether a client is the authority that checks a host. It offers only
// this protocol.
func isChallenge(hello *tls.ClientHelloInfo) bool {
	return slices.Equal(hello.SupportedProtos, []string{ACMEProtocol})
}

// ClientConn is a connection that knows the address of its client.
type ClientConn interface{ ClientAddr() netip.Addr }
