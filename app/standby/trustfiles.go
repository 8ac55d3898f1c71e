package standby

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"jetway/internal/pemfile"
	"jetway/internal/sharedkey"
)

// certificateFiles holds the content of the files of standby.tls. It reads them
// again for every handshake, because certificates are renewed while Jetway runs.
// It is safe for concurrent use.
type certificateFiles struct {
	files TLSFiles

	mu    sync.Mutex // guards all below
	pair  *tls.Certificate
	roots *x509.CertPool
}

// tlsFromFiles accepts peers with certificates of one authority. The names in
// the certificates do not matter.
func tlsFromFiles(base *tls.Config, files TLSFiles) (*tls.Config, error) {
	c := &certificateFiles{files: files}
	if err := c.load(); err != nil {
		return nil, err
	}
	base.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		pair, _ := c.current()
		return pair, nil
	}
	base.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, _ := c.current()
		return pair, nil
	}
	base.ClientAuth = tls.RequireAnyClientCert
	base.InsecureSkipVerify = true // skips only the check of names; VerifyConnection verifies the chain on both sides
	base.VerifyConnection = func(cs tls.ConnectionState) error {
		if cs.NegotiatedProtocol != sharedkey.Peers.Protocol() || len(cs.PeerCertificates) == 0 {
			return errUntrusted
		}
		between := x509.NewCertPool()
		for _, other := range cs.PeerCertificates[1:] {
			between.AddCert(other)
		}
		_, roots := c.current()
		_, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
		if err != nil {
			return fmt.Errorf("%w: %w", errUntrusted, err)
		}
		return nil
	}
	return base, nil
}

// verifyInterval is how often the certificates of connected peers are verified again.
const verifyInterval = 5 * time.Second

// endUntrusted ends the connections that would not pass a handshake any more, because a certificate
// has expired or its authority was removed. A peer with a renewed one connects again at once.
func (m *Mesh) endUntrusted() {
	defer m.recoverPanic("certificates of peers")
	var conns []*conn
	m.mu.Lock()
	for _, p := range m.peers {
		if p.conn != nil && p.conn.shown != nil {
			conns = append(conns, p.conn)
		}
	}
	m.mu.Unlock()
	for _, c := range conns {
		if err := m.tls.VerifyConnection(*c.shown); err != nil {
			c.endWith(err)
		}
	}
}

// current returns the certificates for a handshake. If the files are invalid, for
// example because only one of them has been written yet, it returns the old ones.
func (c *certificateFiles) current() (*tls.Certificate, *x509.CertPool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.load()
	return c.pair, c.roots
}

// load reads all files. If one is invalid, nothing changes.
func (c *certificateFiles) load() error {
	pair, _, err := pemfile.ReadPair(c.files.CertFile, c.files.KeyFile)
	if err != nil {
		return fmt.Errorf("cannot use standby.tls.cert_file and key_file: %w", err)
	}
	roots, _, err := pemfile.ReadAuthorities(c.files.CAFile)
	if err != nil {
		return fmt.Errorf("cannot use standby.tls.ca_file: %w", err)
	}
	c.pair, c.roots = pair, roots
	return nil
}
