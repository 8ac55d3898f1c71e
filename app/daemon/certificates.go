package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"jetway/app/admin"
	"jetway/app/certificate"
	"jetway/app/config"
	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/proxy/certs"
)

// newCertificates creates what orders certificates, and connects it to the listeners and
// the peers.
func (lb *loadBalancer) newCertificates(cfg *config.Config) error {
	var peers certificate.Coordinator
	if lb.replication != nil {
		peers = certificatePeers{lb.mesh, lb.orders.Store}
	}
	c := certificate.New(lb.orders.Store, cfg.StateDir != "", peers, lb.tenantOfHost, lb.log)
	lb.certificates, c.IsDeleted = c, lb.isDeleted
	lb.server.UseOrderedCertificates(certs.Ordered{Certificate: c.Certificate, ChallengeCertificate: c.ChallengeCertificate, ChallengeResponse: func(host, token string) string {
		return cmp.Or(lb.hosts.ProbeResponse(host, token), c.ChallengeResponse(host, token))
	}})
	use, err := lb.certificates.Prepare(cfg.ACME)
	if err == nil {
		use()
	}
	return err
}

// certificatePeers implements certificate.Coordinator.
type certificatePeers struct {
	*standby.Mesh
	store *store.Store
}

func (p certificatePeers) Exchange(ctx context.Context) bool {
	round := p.store.Ask(ctx, store.Question{Reach: store.OneSite})
	return !slices.ContainsFunc(p.Peers(), func(v standby.PeerView) bool {
		return v.Connected && slices.ContainsFunc(round.Silent, func(a store.Answer) bool { return a.Node == standby.StableNode(v.NodeID) })
	})
}

// certificateFuncs returns what the admin API does with certificates.
func (lb *loadBalancer) certificateFuncs() admin.Certificates {
	return admin.Certificates{Renew: lb.certificates.Renew, Revoke: lb.certificates.Revoke, Confirm: lb.certificates.Confirm, List: func() []certificate.Status {
		list, now := lb.certificates.List(), time.Now()
		for _, f := range lb.server.CertificateFiles() {
			v := certificate.Status{Hosts: f.Hosts, Source: f.CertFile, State: certificate.Valid, NotAfter: &f.NotAfter, Error: f.Problem}
			if now.After(f.NotAfter) {
				v.State = certificate.Expired
			}
			list = append(list, v)
		}
		return list
	}}
}
