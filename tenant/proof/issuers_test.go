package proof

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/outbound"
	"jetway/tenant"
)

// TestSilentHandshake: a fetch that has given up leaves no connection behind.
func TestSilentHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		client := newClient(nil)
		transport := client.Transport.(*outbound.Watched)
		transport.Proxy, transport.DialContext = nil, func(context.Context, string, string) (net.Conn, error) { return ours, nil }
		s := newKeySet(source{URL: "https://issuer.test/keys"}, nil)
		s.client.Store(client)
		if _, err := s.fetch(); err == nil {
			t.Fatal("it has keys")
		}
		theirs.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := io.ReadAll(theirs); err != nil {
			t.Errorf("the connection is still open: %v", err)
		}
	})
}

func TestSlowIssuer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newSigner("a")
		s := newScene(t, usual(), nil, a)
		s.issuer.delay = 2 * time.Second
		s.run(t)
		s.want(t, a.sign(nil), "acme")
	})
}

func TestKeyOfNeighbour(t *testing.T) {
	for bound, want := range map[string]string{issuerURL: "acme", issuerURL + "/{tenantid}": "acme", "https://other.test/v2.0": "acme", issuerURL + "/consumers": errSignature.Error()} {
		synctest.Test(t, func(t *testing.T) {
			a := newSigner("a")
			a.jwk.Issuer = boundIssuer(bound)
			file, _ := json.Marshal(fields{"keys": []jwk{a.jwk}})
			newScene(t, tenant.JWT{Issuer: issuerURL, Claim: "org", KeysFile: "keys.json"}, file).want(t, a.sign(nil), want)
			s := newScene(t, usual(), nil, a, newSigner("b"))
			s.run(t)
			s.want(t, a.sign(nil), want)
		})
	}
}
