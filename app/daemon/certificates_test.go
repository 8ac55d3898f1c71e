package daemon

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"jetway/app/config"
	"jetway/app/standby"
	"jetway/balancer"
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
