package gossip

import (
	"io"
	"net"
	"net/netip"
	"testing"

	"jetway/test/harness"
)

func TestFrozenAddressIsJoinedLast(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var addrs []netip.AddrPort
	var live net.Listener
	for range 8 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if addrs = append(addrs, netip.MustParseAddrPort(l.Addr().String())); len(addrs) == 4 {
			live = l
		}
	}
	go func() {
		if conn, err := live.Accept(); err == nil {
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	var order []int
	for i, err := range new(serfRunner).checkReachable(t.Context(), addrs) {
		if err == nil {
			order = append(order, i)
		}
	}
	if len(order) != len(addrs) || order[0] != 3 {
		t.Errorf("the order is %v, want all, and 3 first", order)
	}
}
