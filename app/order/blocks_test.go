package order

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
)

func TestBlockOutlastsClockAhead(t *testing.T) {
	const key = "192.0.2.1/32 0"
	var e *Env
	var kind Kind
	synctest.Test(t, func(t *testing.T) {
		e, kind = withStoredTenants(t, &batches{}), blocks()
		e.Add(kind)
		e.Table(Blocks).Take(store.Here, store.Record{Key: key, Version: store.Version{Number: time.Now().UnixMilli()}, Value: encode(Block{Until: time.Now().Add(time.Hour)})})
		time.Sleep(2 * time.Hour)
		if kind.Tidy(t.Context(), e); e.Router.Blocks.Len() != 0 {
			t.Error("it has not ended")
		}
	})
	synctest.Test(t, func(t *testing.T) { // its clock begins anew
		if kind.Tidy(t.Context(), e); e.Router.Blocks.Until(parseBlockKey(key)) == 0 {
			t.Error("it is not in effect, although the clock is right again")
		}
	})
}
