package tenant

import (
	"testing"

	"jetway/internal/replica"
)

// TestTextIDFromPeer: the text arrives with the entry, and a request reads it without an allocation.
func TestTextIDFromPeer(t *testing.T) {
	numbers := new(PlanNumbers)
	c := NewCache(CacheConfig{TTL: 1 << 50, Entries: 1000}, nil, numbers)
	r, err := NewResolver(Config{}, c)
	if err != nil {
		t.Fatal(err)
	}
	r.SetPlans(nil, numbers)
	sent := directoryRecord{Entry: Entry{Name: "acme", TextID: "org 7"}, freshFor: 1 << 50}
	got := decodeRecord(&replica.Decoder{Bytes: sent.encode()})
	if c.applyRecord(&got, 0) {
		t.Fatal("the text was taken, although ranges need numbers")
	}
	if c.AllowAnyID(true); !c.applyRecord(&got, 0) {
		t.Fatal("the text was not taken")
	}
	name, b := []byte("acme"), make([]byte, 0, 10)
	allocs := testing.AllocsPerRun(10, func() {
		f, _ := r.lookup(name, 0)
		b = f.AppendID(b[:0])
	})
	if string(b) != "org 7" || allocs > 0 {
		t.Errorf("%q with %v allocations", b, allocs)
	}
	if id := idOfText("org 7"); id != 7515886869761459626 {
		t.Errorf("the number is %d, but stored orders have another one", id)
	}
}
