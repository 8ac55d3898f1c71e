package standby

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// TestHTTP3Moves: clients with HTTP/3 lose no request in a handover. After a crash, the peer tells them that their connection is gone.
func TestHTTP3Moves(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	_, cert, key := harness.Certificate(t, "as.example.com")
	pair := filepath.Join(t.TempDir(), "pair.pem")
	if err := os.WriteFile(pair, []byte(cert+key), 0o600); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, setup{listener: ", http3: true, tls: {certificates: [{cert_file: " + pair + ", key_file: " + pair + "}]}"})
	var from *quic.Transport
	w.within("cl", func() { from = framed.HTTP3Socket(t, w.net+"100") })
	for range repeats(1) {
		w.unlessPaused(t, func() (wrong []string) {
			active, other := w.active()
			l := framed.StartHTTP3Load(t, from, w.virtual(), "as.example.com", "/", 8, 5*time.Millisecond)
			large := framed.StartHTTP3Load(t, from, w.virtual(), "as.example.com", "/large", 3, 200*time.Millisecond) // these connections close slowly
			defer large.Stop()
			l.Reach(t, 200)
			out, err := active.command("handover")
			if err != nil {
				l.Stop()
				return []string{out}
			}
			other.takesOver(t)
			l.Reach(t, l.Done.Load()+200)
			l.Stop()
			t.Logf("%s; %d requests, slowest %v", strings.TrimSpace(out), l.Done.Load(), l.Slowest().Round(time.Millisecond))
			large.Stop()
			for _, load := range []*harness.Load{l, large} {
				if load.Failed.Load() > 0 {
					wrong = append(wrong, load.FirstFailure().Error())
				}
			}
			// QUIC drops a response that the client has not read when the connection closes. Only the long form has an idle machine.
			if len(wrong) == 1 && l.Failed.Load()+large.Failed.Load() == 1 && strings.Contains(wrong[0], "0x100 (remote)") {
				w.lateClients++
			}
			return wrong
		})
	}

	w.settled()
	active, other := w.active()
	ask := func(c *framed.HTTP3Client) error {
		_, err := c.Ask(framed.HTTP3Head("GET", "as.example.com", "/"))
		return err
	}
	connect := func() *framed.HTTP3Client {
		c, err := framed.NewHTTP3Client(t.Context(), from, w.virtual(), &tls.Config{ServerName: "as.example.com"})
		if err == nil {
			err = ask(c)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c, began := connect(), time.Now()
	syscall.Kill(active.guard.jetway(t), syscall.SIGKILL)
	other.takesOver(t)
	if _, ok := errors.AsType[*quic.StatelessResetError](ask(c)); !ok {
		t.Error("the peer does not tell the client that its connection is gone")
	}
	connect().Close()
	t.Logf("the client is served again %v after the crash", time.Since(began).Round(time.Millisecond))
}
