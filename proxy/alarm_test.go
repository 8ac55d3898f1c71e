package proxy

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestManyAlarms: each alarm rings once for its last time, never late and at most alarmSlack early.
func TestManyAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, random := &newAlarmClocks()[0], rand.New(rand.NewPCG(1, 2))
		alarms, times := make([]alarm, 100), make([]atomic.Pointer[time.Time], 100)
		for i := range alarms {
			alarms[i] = alarm{clock: clock, ring: func() {
				if at := times[i].Swap(nil); at == nil || time.Until(*at) < 0 || time.Until(*at) > alarmSlack {
					t.Errorf("alarm %d for %v rings at %v", i, at, time.Now())
				}
			}}
		}
		for range 5000 {
			i, at := random.IntN(len(alarms)), time.Now().Add(time.Duration(1+random.IntN(400))*time.Millisecond)
			times[i].Store(&at)
			alarms[i].set(at)
			synctest.Sleep(time.Duration(random.IntN(5)) * time.Millisecond)
		}
		time.Sleep(time.Second)
		for i := range times {
			if times[i].Load() != nil {
				t.Errorf("alarm %d did not ring", i)
			}
		}
		if len(clock.times) > len(alarms) {
			t.Errorf("%d slots", len(clock.times))
		}
	})
}
