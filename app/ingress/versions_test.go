package ingress

import (
	"fmt"
	"testing"
)

// TestClientCertificatesOfListener: up to version 1.3, the Gateway API names the CA in the listener.
func TestClientCertificatesOfListener(t *testing.T) {
	for _, c := range []struct {
		port     int
		ca, want string
	}{{9443, "cert", ""}, {9443, "missing", "NoValidCACertificate"}, {443, "cert", "PortUnavailable"}} {
		w := newWorld(t).withHTTPS()
		w.secret("cert", "x.test")
		w.gateway("g", fmt.Sprintf(`"listeners": [{"name": "s", "port": %d, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "name": "cert"}],
			"frontendValidation": {"caCertificateRefs": [{"kind": "Secret", "name": %q}]}}}]`, c.port, c.ca))
		w.wrote(c.want)
		open := w.settle().listeners
		if (len(open) == 1) != (c.want == "") || len(open) == 1 && !open[0].TLS.RequireClientCert {
			t.Errorf("%+v: listeners %+v", c, open)
		}
	}
}
