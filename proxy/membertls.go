package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/balancer"
	"jetway/internal/pemfile"
	"jetway/proxy/certs"
	"jetway/proxy/tcp"
)

// memberTLS is TLS for the connections of a pool.
type memberTLS struct {
	*tls.Config
	err error // why it is invalid; nil: it is valid

	// With member_tls.sni host, each host of requests has a pool of its own.
	host string // empty: this is the pool of the endpoint
	*endpointTLS
}

// endpointTLS is what all pools of an endpoint share.
type endpointTLS struct {
	refusal atomic.Pointer[tlsRefusal] // the latest one; nil: none
	byHost  sync.Map                   // of *endpointPool
}

// tlsRefusal is a failure of TLS that will happen again: one side does not accept the other.
type tlsRefusal struct {
	err          error
	at, loggedAt time.Time
}

// refusalLogInterval limits the log messages about the TLS of an endpoint.
const refusalLogInterval = time.Minute

// MemberTLSConfig returns the TLS configuration for connections to an endpoint.
func MemberTLSConfig(e *balancer.Endpoint) (*tls.Config, error) {
	cfg := &e.MemberTLS
	if cfg.Site {
		return siteTLS(cfg.CAFile)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: cfg.ServerName, InsecureSkipVerify: cfg.Insecure,
		ClientSessionCache: tls.NewLRUClientSessionCache(8), NextProtos: []string{"http/1.1"}}
	if e.HTTP2 {
		c.NextProtos = []string{"h2"}
	}
	if c.ServerName == "" {
		c.ServerName = e.Upstream.Member().CertificateName()
	}
	if cfg.Text().CA != "" {
		c.RootCAs = pemfile.PoolOf([]byte(cfg.Text().CA))
	} else if cfg.CAFile != "" {
		var err error
		if c.RootCAs, err = certs.ReadCAs(cfg.CAFile, "member_tls.ca_file", ""); err != nil {
			return nil, err
		}
	} else if !cfg.Insecure {
		// crypto/x509 loads the system's certificates at first use. Load them
		// now, because this could take longer than a handshake may.
		if _, err := x509.SystemCertPool(); err != nil {
			return nil, fmt.Errorf("cannot read the system's certificate authorities: %w", err)
		}
	}
	if pair, err := certificateForMembers(cfg); err != nil {
		return nil, err
	} else if pair != nil {
		// Also if the member names other authorities: its own error says more than a missing certificate.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}
	if own := c.ServerName; cfg.HostAsSNI && !cfg.Insecure { // then only health checks use c
		c.InsecureSkipVerify, c.VerifyConnection = true, func(s tls.ConnectionState) error {
			if s.ServerName == "" || s.ServerName == own { // the check has no host, so the member may show any of its certificates
				return verifyMember(s, c.RootCAs, cfg.ServerName)
			}
			return verifyMember(s, c.RootCAs, own, s.ServerName)
		}
	}
	if names := strings.Fields(cfg.Text().AltNames); len(names) > 0 {
		c.InsecureSkipVerify, c.VerifyConnection = true, func(s tls.ConnectionState) error {
			if slices.ContainsFunc(s.PeerCertificates[0].URIs, func(u *url.URL) bool { return slices.Contains(names, u.String()) }) {
				return verifyMember(s, c.RootCAs, "")
			}
			return verifyMember(s, c.RootCAs, names...)
		}
	}
	return c, nil
}

// certificateForMembers returns the certificate that Jetway shows; nil: none.
func certificateForMembers(cfg *balancer.MemberTLS) (*tls.Certificate, error) {
	if cfg.Text().Cert != "" {
		pair, err := tls.X509KeyPair([]byte(cfg.Text().Cert), []byte(cfg.Text().Key))
		return &pair, err
	}
	if cfg.CertFile == "" {
		return nil, nil
	}
	pair, _, err := pemfile.ReadPair(cfg.CertFile, cfg.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot use member_tls.cert_file %q: %w", cfg.CertFile, err)
	}
	return pair, nil
}

// verifyMember verifies a certificate as crypto/tls does, but for any of these names. An empty one
// means all.
func verifyMember(s tls.ConnectionState, roots *x509.CertPool, names ...string) (err error) {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, cert := range s.PeerCertificates[1:] {
		o.Intermediates.AddCert(cert)
	}
	for _, o.DNSName = range names {
		if _, err = s.PeerCertificates[0].Verify(o); err == nil {
			return nil
		} else if _, ofName := errors.AsType[x509.HostnameError](err); !ofName { // another name would only hide the cause
			break
		}
	}
	return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
}

// withHost returns a copy of MemberTLSConfig for requests with a host. The certificate must be for that, for the member, or for one of the others.
func withHost(c *tls.Config, e *balancer.Endpoint, host string, others ...string) *tls.Config {
	c, host = c.Clone(), cmp.Or(host, c.ServerName) // HTTP/1.0 has none
	if names := slices.Concat(others, []string{c.ServerName, host}); !e.MemberTLS.Insecure {
		c.VerifyConnection = func(s tls.ConnectionState) error { return verifyMember(s, c.RootCAs, names...) }
	}
	c.ServerName = host
	return c
}

// ServiceTLSConfig returns the TLS configuration for the questions of filters about a request with a host. own has the
// hosts of the member's domain, for which it may show a certificate too.
func ServiceTLSConfig(e *balancer.Endpoint, host string, own []string) (*tls.Config, error) {
	c, err := MemberTLSConfig(e)
	if err != nil || !e.MemberTLS.HostAsSNI {
		return c, err
	}
	var names []string
	for _, pattern := range own {
		if name, _, _ := strings.Cut(pattern, "/"); name != "" {
			names = append(names, name)
		}
	}
	return withHost(c, e, host, names...), nil
}

// forHost returns the pool whose connections serve requests for a host.
func (p *endpointPool) forHost(name []byte) *endpointPool {
	if p.tls == nil || !p.endpoint.MemberTLS.HostAsSNI || p.tls.err != nil {
		return p
	}
	host := string(name)
	if known, ok := p.tls.byHost.Load(host); ok {
		return known.(*endpointPool)
	}
	c := withHost(p.tls.Config, p.endpoint, host)
	own := p.pools.newPool(p.endpoint, &memberTLS{Config: c, host: c.ServerName, endpointTLS: p.tls.endpointTLS})
	known, loaded := p.tls.byHost.LoadOrStore(c.ServerName, own)
	p.mu.Lock()
	closed := p.closed
	p.mu.Unlock()
	if loaded || closed {
		own.Close()
	}
	return known.(*endpointPool)
}

// whole returns the pool of the endpoint, which knows what is true for all hosts.
func (p *endpointPool) whole() *endpointPool {
	if p.tls == nil || p.tls.host == "" {
		return p
	}
	return p.endpoint.ConnPool.(*endpointPool)
}

// eachHostPool calls f for the pools of hosts.
func (p *endpointPool) eachHostPool(f func(*endpointPool)) {
	if p.tls != nil && p.tls.host == "" {
		for _, own := range p.tls.byHost.Range {
			f(own.(*endpointPool))
		}
	}
}

// isUnused reports whether the endpoint has no connection, but can open one.
func (p *endpointPool) isUnused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.openConns == 0 && !p.closed && (p.tls == nil || p.tls.err == nil)
}

// expireHostPools closes the expired connections of all hosts, and removes the pools without any.
func (p *endpointPool) expireHostPools(now time.Time) {
	p.eachHostPool(func(own *endpointPool) {
		if own.closeExpired(now); own.isUnused() {
			p.tls.byHost.Delete(own.tls.host)
			own.Close()
		}
	})
}

// handshake begins TLS on a connection to the member.
func (p *endpointPool) handshake(ctx context.Context, conn net.Conn) (*tls.Conn, error) {
	if s := tcp.TCP(conn); s != nil && p.http2 != nil {
		conn = &countedStream{Stream: s}
	} else if plain, is := conn.(*net.TCPConn); is {
		conn = &endNotingConn{TCPConn: plain}
	}
	tc := tls.Client(conn, p.tls.Config)
	err := tc.HandshakeContext(ctx)
	if err == nil && p.http2 != nil && tc.ConnectionState().NegotiatedProtocol != "h2" {
		err = errNoHTTP2
	}
	if err != nil {
		p.noteTLSError(asLocalError(err))
		return nil, fmt.Errorf("%w: %w", errHandshake, err)
	}
	return tc, nil
}

// asLocalError marks the errors of a handshake for which crypto/tls has sent an alert, as for a certificate that it cannot parse.
func asLocalError(err error) error {
	if _, ofNetwork := errors.AsType[net.Error](err); ofNetwork || err == io.EOF || err == io.ErrUnexpectedEOF || err == context.Canceled || isRefusal(err) {
		return err
	}
	return &net.OpError{Op: "local error", Err: err}
}

// isRefusal reports whether an error is a tlsRefusal.
func isRefusal(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	op, _ := errors.AsType[*net.OpError](err)
	return untrusted || notTLS || err == errNoHTTP2 || op != nil && op.Op == "remote error"
}

// endNotingConn gives a connection without an event loop the method AtEnd of a tcp.Socket, for upload.hidesBreak.
type endNotingConn struct {
	*net.TCPConn
	atEnd bool
}

func (c *endNotingConn) AtEnd() bool { return c.atEnd }

func (c *endNotingConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	c.atEnd = err == io.EOF
	return n, err
}

// noteTLSError remembers and logs an error of a handshake or a read, if it is a tlsRefusal. With
// TLS 1.3, a member refuses the certificate of Jetway only after the handshake.
//
// If Jetway has sent the alert, it only logs the error. A member that renegotiates for some paths, as IIS does to get a
// certificate, still serves the others.
func (p *endpointPool) noteTLSError(err error) {
	op, _ := errors.AsType[*net.OpError](err)
	lasts := isRefusal(err)
	if !lasts && (op == nil || op.Op != "local error") {
		return
	}
	now, latest := time.Now(), &p.tls.refusal
	refusal, before := &tlsRefusal{err, now, now}, latest.Load()
	if !lasts {
		kept := cmp.Or(before, &tlsRefusal{})
		refusal.err, refusal.at = kept.err, kept.at
	}
	if before != nil && now.Sub(before.loggedAt) < refusalLogInterval {
		refusal.loggedAt = before.loggedAt
	}
	if latest.CompareAndSwap(before, refusal) && refusal.loggedAt.Equal(now) {
		m := p.endpoint.Upstream.Member()
		p.pools.log.Warn().Str("domain", m.Domain).Str("member", m.ID).Str("address", p.endpoint.Address).Str("server_name", p.tls.ServerName).Err(err).
			Msg("TLS with a member failed; check member_tls and the member's certificate")
	}
}

// refusedTLS returns the cause if TLS with the member was refused during this attempt. A refusal for
// one host says nothing about the member, because clients choose the host.
func (a *attempt) refusedTLS() error {
	if t := a.endpoint.ConnPool.(*endpointPool).tls; t != nil && !a.endpoint.MemberTLS.HostAsSNI {
		if r := t.refusal.Load(); r != nil && r.at.UnixNano() >= a.startedAt {
			return r.err
		}
	}
	return nil
}
