package admin

import (
	"context"
	"errors"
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

// certificateRoutes lists the endpoints for certificates. Hosts can belong to tenants,
// so they are only for operators.
func (s *Server) certificateRoutes() []route {
	renew := func(_ context.Context, host string) error { return s.deps.Certificates.Renew(host) }
	revoke := func(ctx context.Context, host string) error { return s.deps.Certificates.Revoke(ctx, host) }
	return []route{
		{method: "GET", path: "/api/v1/certificates", summary: "all certificates: source, state, when they expire, and the last error", handle: s.certificates, response: CertificateList{}},
		{method: "POST", path: "/api/v1/certificates/{host}/renew", summary: "order a new certificate for a host now", handle: s.changeCertificate(renew), response: CertificateList{}},
		{method: "POST", path: "/api/v1/certificates/{host}/revoke", summary: "revoke the certificate of a host, and order a new one", handle: s.changeCertificate(revoke), response: CertificateList{}},
	}
}

func (s *Server) certificates(w http.ResponseWriter, _ *http.Request) {
	respondJSON(w, http.StatusOK, CertificateList{order.Head{SchemaVersion: SchemaVersion}, nonNil(s.deps.Certificates.List())})
}

// changeCertificate returns a handler that calls change and responds with the
// certificate of the host.
func (s *Server) changeCertificate(change func(ctx context.Context, host string) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host := strings.ToLower(r.PathValue("host"))
		err := change(r.Context(), host)
		switch {
		case errors.Is(err, certificate.ErrNotOrdered):
			respondError(w, http.StatusNotFound, err.Error()+"; jetway certificates lists all hosts")
			return
		case err != nil:
			respondError(w, http.StatusUnprocessableEntity, err.Error())
			return
		}
		v := CertificateList{Certificates: []certificate.Status{}}
		for _, c := range s.deps.Certificates.List() {
			if len(c.Hosts) == 1 && c.Hosts[0] == host {
				v.Certificates = append(v.Certificates, c)
			}
		}
		round := s.deps.Certificates.Confirm(r.Context(), host)
		v.Head = order.Head{SchemaVersion: SchemaVersion, Notes: round.Notes(), Lacking: round.Lacking(), NotInDatabase: round.NotInDatabase != ""}
		if len(v.Lacking) > 0 && strings.HasSuffix(r.URL.Path, "/revoke") {
			v.Notes = append(v.Notes, "repeat this when all load balancers are back, because they can have a later certificate")
		}
		respondJSON(w, http.StatusOK, v)
	}
}
