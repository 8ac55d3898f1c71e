package bridge

import (
	"testing"

	"jetway/app/order"
	"jetway/internal/store"
)

// TestUndrainAtEarlierRelease: it ends what was ordered for the address of a host name too, but no separate order.
func TestUndrainAtEarlierRelease(t *testing.T) {
	const name, own, other = "d/web", "d/web@10.0.0.1", "d/web@10.0.0.2"
	drains := store.New(store.Options{}).Table(store.Kind{Name: order.Drains})
	for key, number := range map[string]int64{other: 10, name: 20, own: 20} {
		drains.Take(store.Here, store.Record{Key: key, Version: store.Version{Number: number}})
	}
	for _, number := range []int64{15, 30} {
		takeForMember(drains, store.Record{Key: name, Ended: true, Version: store.Version{Number: number}})
		if stays := number < 20; drains.Get(name).IsOn() != stays || drains.Get(own).IsOn() != stays || !drains.Get(other).IsOn() {
			t.Errorf("after an undrain with the number %d: %+v", number, drains.Select(store.Record.IsOn))
		}
	}
}
