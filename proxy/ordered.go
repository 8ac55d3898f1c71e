package proxy

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"time"

	"jetway/proxy/certs"
)

// UseOrderedCertificates sets the certificates that Jetway orders itself. Call it before
// Listen.
func (s *Server) UseOrderedCertificates(o certs.Ordered) { s.ordered = o }

// awaitsCertificate reports whether HTTPS on a public port does not work for the host of
// the request, because the authority has not issued its certificate yet. This orders the
// certificate of a tenant's host, except for explain.
func (r *request) awaitsCertificate(port uint16) bool {
	if r.added != nil && r.added.RedirectPort == port { // TLS can end in front of Jetway
		return false
	}
	client := r.forwarding.Client
	if r.dryRun {
		client = netip.Addr{}
	}
	return slices.ContainsFunc(r.server.activeConfig.Load().secure, func(st *listenerState) bool {
		if st.PublicPort != port {
			return false
		}
		_, issued := st.certs.Find(string(r.head.Host), client, false)
		return !issued
	})
}

// acmePath begins the paths with which certificate authorities check a domain
// over plain HTTP (RFC 8555, 8.3).
const acmePath = "/.well-known/acme-challenge/"

// respondToChallenge lets Jetway itself respond to the authority that checks a host.
func (x *exchange) respondToChallenge() fault {
	r := &x.request
	token, ok := bytes.CutPrefix(r.head.Path, []byte(acmePath))
	if !ok || r.server.ordered.ChallengeResponse == nil {
		return noFault
	}
	r.challengeResponse = r.server.ordered.ChallengeResponse(strings.ToLower(string(r.head.Host)), string(token))
	return faultIf(r.challengeResponse != "", certificateChallenge)
}

// CertificateFile is a certificate from a file.
type CertificateFile struct {
	certs.Certificate
	Hosts    []string
	NotAfter time.Time
	IsValid  bool   // clients get one that is valid now
	Problem  string // why the newest version of the file cannot be used; empty: it is in use
}

// CertificateFiles returns the certificates from files and the added ones, each once.
func (s *Server) CertificateFiles() (list []CertificateFile) {
	listed := map[certs.Certificate]bool{}
	s.eachCertificate(func(_ string, p *certs.Pair) {
		if listed[p.Certificate] {
			return
		}
		listed[p.Certificate] = true
		f := CertificateFile{Certificate: p.Certificate, Hosts: p.Names(), NotAfter: p.Loaded.Leaf.NotAfter, IsValid: p.HasValid(time.Now()), Problem: p.WhyOld(time.Now())}
		list = append(list, f)
	})
	return list
}
