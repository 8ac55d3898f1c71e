package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/app/config"
	"jetway/app/standby"
	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/certs"
	"jetway/test/harness"
)

func TestEndingCertificates(t *testing.T) {
	cert, certPEM, keyPEM := harness.Certificate(t, "lb.test")
	write := func() (certFile, keyFile string) {
		path := filepath.Join(t.TempDir(), "both.pem")
		os.WriteFile(path, []byte(certPEM+keyPEM), 0o600)
		return path, path
	}
	var cluster balancer.ClusterConfig
	cluster.MemberTLS.CertFile, cluster.MemberTLS.KeyFile = write()
	cfg := &config.Config{}
	cfg.Clusters, cfg.Standby = []balancer.ClusterConfig{cluster, cluster}, &standby.Config{}
	cfg.Admin.CertFile, cfg.Admin.KeyFile = write()
	cfg.Standby.TLS.CertFile, cfg.Standby.TLS.KeyFile = write()
	for left, want := range map[time.Duration]int{1000 * time.Hour: 3, 12 * time.Hour: 0, time.Hour: 3, -time.Hour: 3} {
		if got := endingCertificates(cfg, cert.NotAfter.Add(-left)); len(got) != want {
			t.Errorf("%v before the end: %q", left, got)
		}
	}
}

func TestEndingAuthority(t *testing.T) {
	cert, certPEM, _ := harness.Certificate(t, "ca.test")
	_, lb := loadWithFiles(t, map[string]string{"ca.pem": certPEM,
		"loadbalancer.conf": `services: {app: {hosts: [lb.test], members: ["192.0.2.1:80"], member_tls: {ca_file: ca.pem}}}`})
	f := func(now time.Time, want string) {
		t.Helper()
		if got := strings.Join(endingCertificates(lb.reloader.current.Load(), now), ""); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("at %v: %q, want %q", now, got, want)
		}
	}
	f(cert.NotBefore.Add(-time.Hour), "not valid before")
	f(cert.NotBefore.Add(time.Minute), "")
	f(cert.NotAfter.Add(-time.Minute), "expires on")
	f(cert.NotAfter.Add(time.Minute), "has expired")
}

func TestUpgradeKeepsValidCertificate(t *testing.T) {
	cert, certPEM, keyPEM := harness.Certificate(t, "lb.test")
	const plain = `services: {app: {hosts: [lb.test], members: ["192.0.2.1:80"]}}`
	dir, lb := loadWithFiles(t, map[string]string{"both.pem": certPEM + keyPEM,
		"loadbalancer.conf": `loadbalancer: {listeners: [{address: ":8443", tls: {certificates: [{cert_file: both.pem, key_file: both.pem}]}}]}` + "\n" + plain})
	file := filepath.Join(dir, "both.pem")
	f := func(servesValid bool, now time.Time, isRefused bool) {
		t.Helper()
		inUse := []proxy.CertificateFile{{Certificate: certs.Certificate{CertFile: file, KeyFile: file}, IsValid: servesValid}}
		if err := checkCertificatesForUpgrade(lb.reloader.current.Load(), inUse, now); (err != nil) != isRefused {
			t.Errorf("got %v", err)
		}
	}
	early, late := cert.NotBefore.Add(-time.Hour), cert.NotAfter.Add(time.Hour)
	f(true, cert.NotBefore, false)
	f(true, early, true)
	f(true, late, true)
	f(false, late, false)
	os.WriteFile(filepath.Join(dir, "loadbalancer.conf"), []byte(plain), 0o600)
	f(true, late, false)
}
