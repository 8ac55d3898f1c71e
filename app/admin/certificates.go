package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"jetway/app/certificate"
	"jetway/app/order"
	"jetway/internal/store"
)

// CertificateList has all certificates that clients get.
type CertificateList struct {
	order.Head
	Certificates []certificate.Status `json:"certificates"`
}

// Certificates are the functions for certificates. The zero value has none.
type Certificates struct {
	List   func() []certificate.Status
	Renew  func(host string) error
	Revoke func(ctx context.Context, host string) error
	// Confirm follows Renew and Revoke.
	Confirm func(ctx context.Context, host string) store.Round
}

// certificateOps returns the routes for certificates. Hosts can belong to tenants, so they are only for operators.
func (s *Server) certificateOps() []*order.Op {
	return []*order.Op{
		order.Get("/certificates", "all certificates: source, state, when they expire, and the last error",
			s.certificates),
		order.Post("/certificates/{host}/renew", "order a new certificate for a host now", s.renewCertificate).
			OncePerKey(),
		order.Post("/certificates/{host}/revoke", "revoke the certificate of a host, and order a new one",
			s.revokeCertificate).OncePerKey(),
	}
}

func (s *Server) certificates(*order.Call, *none) (*CertificateList, error) {
	return &CertificateList{Certificates: nonNil(s.deps.Certificates.List())}, nil
}

type ofHost struct {
	Host string `path:"host"`
}

func (s *Server) renewCertificate(c *order.Call, in *ofHost) (*CertificateList, error) {
	host := strings.ToLower(in.Host)
	if err := s.deps.Certificates.Renew(host); err != nil {
		return nil, certificateRefusal(err)
	}
	v := s.certificatesOf(host)
	c.NoteRound(s.deps.Certificates.Confirm(c, host))
	return v, nil
}

func (s *Server) revokeCertificate(c *order.Call, in *ofHost) (*CertificateList, error) {
	host := strings.ToLower(in.Host)
	if err := s.deps.Certificates.Revoke(c, host); err != nil {
		return nil, certificateRefusal(err)
	}
	v, round := s.certificatesOf(host), s.deps.Certificates.Confirm(c, host)
	if c.NoteRound(round); len(round.Lacking()) > 0 {
		c.Note("repeat this when all load balancers are back, because they can have a later certificate")
	}
	return v, nil
}

func certificateRefusal(err error) error {
	if errors.Is(err, certificate.ErrNotOrdered) {
		return refusal(http.StatusNotFound, fmt.Errorf("%w; jetway certificates lists all hosts", err))
	}
	return err
}

func (s *Server) certificatesOf(host string) *CertificateList {
	v := &CertificateList{Certificates: []certificate.Status{}}
	for _, c := range s.deps.Certificates.List() {
		if len(c.Hosts) == 1 && c.Hosts[0] == host {
			v.Certificates = append(v.Certificates, c)
		}
	}
	return v
}
