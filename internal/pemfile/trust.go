package pemfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
)

// isOldLeaf reports whether a certificate is of a version without extensions, and another one has issued it. A plain
// "openssl x509 -req" makes these.
func isOldLeaf(c *x509.Certificate) bool {
	return c.Version < 3 && !bytes.Equal(c.RawIssuer, c.RawSubject)
}

// Trust adds a certificate to trusted ones. Package x509 would let an old leaf sign others; as in OpenSSL, it counts only for itself.
func Trust(pool *x509.CertPool, c *x509.Certificate) {
	if isOldLeaf(c) {
		c.BasicConstraintsValid, c.IsCA = true, false
	}
	pool.AddCert(c)
}

// PoolOf returns the trusted certificates in a text of strict PEM. Without any, nobody is trusted.
func PoolOf(text []byte) *x509.CertPool {
	pool := x509.NewCertPool()
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(b.Bytes); err == nil && b.Type == certificateKind && len(b.Headers) == 0 {
			Trust(pool, c)
		}
	}
	return pool
}

// AuthoritiesText returns what ReadAuthorities trusts, for PoolOf; empty: it has an error.
func AuthoritiesText(path string) (text string) {
	blocks, _ := readBlocks(path)
	var all [][]byte
	for _, b := range blocks {
		if b.kind == certificateKind && b.damage == "" {
			all = append(all, b.der)
		}
	}
	return encodeAll(certificateKind, all...)
}

// PairText returns the result of ReadPair as strict PEM; empty: it has an error.
func PairText(certFile, keyFile string) (cert, key string) {
	pair, _, err := ReadPair(certFile, keyFile)
	if err != nil {
		return "", ""
	}
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return "", ""
	}
	return encodeAll(certificateKind, pair.Certificate...), encodeAll("PRIVATE KEY", der)
}

func encodeAll(kind string, all ...[]byte) string {
	var text []byte
	for _, der := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	return string(text)
}
