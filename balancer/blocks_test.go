package balancer

import (
	"net/netip"
	"testing"

	"jetway/tenant"
)

func TestBlocks(t *testing.T) {
	var b Blocks
	f := func(client string, id tenant.ID, now int64, want bool) {
		t.Helper()
		address := netip.MustParseAddr(client)
		if got := b.Has(address, id, now); got != want {
			t.Errorf("%s is blocked for %d at %d: %v", client, id, now, got)
		}
		if n := testing.AllocsPerRun(10, func() { b.Has(address, id, now) }); n > 0 {
			t.Errorf("%v allocations", n)
		}
	}
	one := Block{Network: netip.MustParsePrefix("192.0.2.7/32")}
	b.Set(one, 100)
	b.Set(Block{Network: netip.MustParsePrefix("fe80::/64")}, 200)
	b.Set(Block{netip.MustParsePrefix("192.0.2.0/24"), 4}, 300)
	f("192.0.2.7", 0, 99, true)
	f("::ffff:192.0.2.7", 0, 99, true)
	f("192.0.2.7", 0, 100, false)
	f("192.0.2.8", 0, 1, false)
	f("192.0.2.8", 4, 1, true)
	f("192.0.2.8", 5, 1, false)
	f("fe80::1%eth0", 0, 1, true)
	b.Set(one, 0)
	f("192.0.2.7", 0, 1, false)
	if b.RemoveEnded(200); b.Len() != 1 {
		t.Errorf("%d blocks are left", b.Len())
	}
	if b.RemoveEnded(300); b.Len() != 0 || b.shapes.Load() != nil {
		t.Error("requests still look for blocks")
	}
}

func BenchmarkBlocks(b *testing.B) {
	var blocks Blocks
	client := netip.MustParseAddr("192.0.2.7")
	find := func(b *testing.B) {
		for b.Loop() {
			blocks.Has(client, 0, 1)
		}
	}
	b.Run("none", find)
	for i := range 100_000 {
		blocks.Set(Block{Network: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 32)}, 2)
	}
	b.Run("100000", find)
}
