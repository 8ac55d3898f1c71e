package events

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestLog(t *testing.T) {
	started := time.Unix(1700000000, 0)
	e := NewLog(started)
	first := e.newest + 1
	log := zerolog.New(e)
	for i := range eventsMax + 10 {
		log.Info().Int64("n", 1<<60+int64(i)).Str("domain", fmt.Sprint(i)).Msg("something changed")
	}
	log.Debug().Msg("a detail")
	list, newest, _ := e.After(0)
	if newest != first+eventsMax+9 || len(list) != eventsMax || list[0].ID != first+10 || fmt.Sprint(list[0].Fields["n"]) != "1152921504606846986" || list[0].Message != "something changed" {
		t.Fatalf("%d events up to %d, first %+v", len(list), newest, list[0])
	}
	if list, _, _ := e.After(newest - 1); len(list) != 1 || list[0].ID != newest {
		t.Fatalf("the newest: %+v", list)
	}
	if list, _, _ := e.After(newest + 1000); len(list) != eventsMax {
		t.Fatalf("%d events for a reader of another process's", len(list))
	}
	_, _, more := e.After(newest)
	log.Warn().Msg("another")
	select {
	case <-more:
	default:
		t.Fatal("a reader is not woken")
	}
	// A client that has seen events of the earlier process gets all events of
	// this one.
	later := NewLog(started.Add(1234 * time.Millisecond))
	log = zerolog.New(later)
	for range 3 {
		log.Info().Msg("after the restart")
	}
	if list, _, _ := later.After(newest); len(list) != 3 || list[0].ID <= newest {
		t.Fatalf("after a restart: %+v", list)
	}
}

// TestEventBurst: thousands of members that return together leave room for
// other events.
func TestEventBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := NewLog(time.Now())
		log := zerolog.New(e)
		log.Info().Msg("jetway started")
		for i := range 8000 {
			log.Info().Str("domain", fmt.Sprintf("d%d", i%40)).Int("n", i).Msg("member is back")
		}
		synctest.Sleep(burstLength)
		list, newest, _ := e.After(0)
		if want := 1 + 40*(burstMax+1); len(list) != want || list[0].Message != "jetway started" || newest != list[len(list)-1].ID {
			t.Fatalf("%d events, want %d", len(list), want)
		}
		total := 0
		for _, v := range list[1:] {
			more, _ := strconv.ParseFloat(fmt.Sprint(v.Fields["similar_events"]), 64)
			total += 1 + int(more)
			if v.Message != "member is back" || !strings.HasPrefix(v.Fields["domain"].(string), "d") {
				t.Fatalf("event %+v", v)
			}
		}
		if total != 8000 {
			t.Errorf("the events stand for %d", total)
		}
	})
}

func TestLongEventStays(t *testing.T) {
	e := NewLog(time.Now())
	log := zerolog.New(e)
	log.Info().Strs("address", make([]string, eventSizeMax)).Str("tenant", "acme").Msg("blocked")
	if list, _, _ := e.After(0); len(list) != 1 || list[0].Message != "blocked" || len(list[0].Fields) != 1 {
		t.Errorf("got %+v", list)
	}
}
