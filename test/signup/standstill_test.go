package signup

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestAbandonedOrderEndsInStandstill: its operator can have given another one at a peer since.
func TestAbandonedOrderEndsInStandstill(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--state", "suspended")
	b.mustRun(t, "tenants", "add", "bolt", "--state", "suspended")
	send := func(tenant string) *net.UnixConn {
		c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: b.Socket()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		fmt.Fprintf(c, "POST /api/v1/tenants/%s/state?state=active HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", tenant)
		return c
	}
	pid := b.Current()
	syscall.Kill(pid, syscall.SIGSTOP)
	defer syscall.Kill(pid, syscall.SIGCONT)
	time.Sleep(3 * time.Second) // the standstill
	abandoned, awaited := send("acme"), send("bolt")
	abandoned.CloseWrite()
	syscall.Kill(pid, syscall.SIGCONT)
	io.Copy(io.Discard, io.MultiReader(abandoned, awaited))
	if acme, bolt := b.get("acme.app.test", ""), b.get("bolt.app.test", ""); acme != "403" || bolt == "403" {
		t.Errorf("after the abandoned order: %s; after the awaited one: %s", acme, bolt)
	}
}
