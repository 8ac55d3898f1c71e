package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"jetway/app/admin"
	"jetway/app/certificate"
	"jetway/app/config"
	"jetway/app/standby"
	"jetway/internal/pemfile"
	"jetway/internal/store"
	"jetway/proxy"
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

// checkCertificatesForUpgrade refuses if a new process would replace a valid certificate by one that is not. Only this one has the former.
func checkCertificatesForUpgrade(cfg *config.Config, inUse []proxy.CertificateFile, now time.Time) error {
	for _, f := range inUse {
		loaded, _, err := pemfile.ReadPair(f.CertFile, f.KeyFile) // the new process reports the error
		if !f.IsValid || err != nil || certs.IsValid(loaded, now) {
			continue
		}
		next, _ := loadNext(cfg) // a new program can understand more
		if slices.Contains(cmp.Or(next, cfg).AllFiles(), f.CertFile) {
			return fmt.Errorf("%s, and a new process would lack the old one", (&certs.Pair{Certificate: f.Certificate, Loaded: loaded}).Warning(now))
		}
	}
	return nil
}

// endingCertificates describes those that expire soon, have expired, or are not valid yet. Listeners report their own.
func endingCertificates(cfg *config.Config, now time.Time) (lines []string) {
	uses := map[[2]string]string{{cfg.Admin.CertFile, cfg.Admin.KeyFile}: "admin.tls"}
	if s := cfg.Standby; s != nil {
		uses[[2]string{s.TLS.CertFile, s.TLS.KeyFile}] = "standby.tls"
	}
	if s := cfg.Tenants.Directory.SQL; s != nil {
		uses[[2]string{s.CertFile, s.KeyFile}] = "tenants.directory.sql"
	}
	for i := range cfg.Clusters {
		m := &cfg.Clusters[i].MemberTLS
		uses[[2]string{m.CertFile, m.KeyFile}] = "member_tls"
	}
	delete(uses, [2]string{})
	for names, use := range uses {
		loaded, _, err := pemfile.ReadPair(names[0], names[1]) // a reload reports the error
		// Such certificates often last only a day, and are renewed after two thirds of it.
		if err != nil || !now.Before(loaded.Leaf.NotBefore) && loaded.Leaf.NotAfter.Sub(now) > loaded.Leaf.NotAfter.Sub(loaded.Leaf.NotBefore)/4 {
			continue
		}
		pair := certs.Pair{Certificate: certs.Certificate{CertFile: names[0]}, Loaded: loaded}
		if what := pair.Warning(now); what != "" {
			lines = append(lines, use+": "+what)
		}
	}
	lines = append(lines, endingAuthorities(cfg.Authorities(), now)...)
	slices.Sort(lines)
	return lines
}

// authorityWarningTime is long, because all that an authority has signed must be replaced with it.
const authorityWarningTime = 30 * 24 * time.Hour

// endingAuthorities describes the files of trusted certificates that verify nothing, now or soon.
func endingAuthorities(files map[string]pemfile.Periods, now time.Time) (lines []string) {
	for path, periods := range files {
		valid := periods.Around(now)
		switch end := valid.End.UTC().Format(time.RFC3339); {
		case now.Before(valid.Begin):
			lines = append(lines, fmt.Sprintf("%q can verify nothing, because its next certificate is not valid before %s", path, valid.Begin.UTC().Format(time.RFC3339)))
		case now.After(valid.End):
			lines = append(lines, fmt.Sprintf("%q can verify nothing, because its last certificate has expired on %s", path, end))
		case valid.End.Sub(now) < min(authorityWarningTime, valid.End.Sub(valid.Begin)/4):
			lines = append(lines, fmt.Sprintf("the last valid certificate in %q expires on %s", path, end))
		}
	}
	return lines
}
