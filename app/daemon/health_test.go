package daemon

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/app/config"
	"jetway/app/standby"
	"jetway/internal/store"
)

// peersBehind are peers that have not received the certificates.
type peersBehind struct{}

func (peersBehind) Leader() bool                  { return true }
func (peersBehind) Exchange(context.Context) bool { return false }
func (peersBehind) IsolatedSince() time.Time      { return time.Time{} }

// TestHandoverNeedsCertificates: clients are not moved to a peer without the certificates.
func TestHandoverNeedsCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lb := &loadBalancer{reloader: &reloader{}, certificates: certificate.New(store.New(store.Options{}), false, peersBehind{}, nil, zerolog.Nop())}
		lb.replication = &replication{lb: lb}
		lb.reloader.current.Store(&config.Config{ACME: &certificate.Config{}})
		_, err := lb.standbyFuncs().Handover(t.Context(), standby.HandoverRequest{})
		if !errors.Is(err, standby.ErrHandoverRefused) || !strings.Contains(err.Error(), "have not received all certificates") {
			t.Errorf("handover: %v", err)
		}
	})
}
