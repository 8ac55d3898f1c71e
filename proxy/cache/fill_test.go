package cache

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/proxy/http1"
)

// page is one URL whose responses arrive in any order.
type page struct {
	*testing.T
	*Store
}

func withPage(t *testing.T, play func(page)) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStore(&surroundings{limit: 1 << 30})
		s.Resize(1 << 30)
		play(page{t, s})
	})
}

// ask begins a request, later than the last one.
func (p page) ask() *Visit {
	time.Sleep(time.Second)
	return look(p.T, p.Store, "a", "/", "")
}

func (p page) respond(v *Visit, status int, body string, vary ...string) Result {
	var h http1.Response
	control := "no-store"
	if status == 200 {
		control = "max-age=60, stale-if-error=600"
	}
	for _, name := range vary {
		control += "\r\nVary: " + name
	}
	new(http1.ResponseParser).Parse(&h, fmt.Appendf(nil, "HTTP/1.1 %d X\r\nCache-Control: %s\r\nTransfer-Encoding: chunked\r\n\r\n", status, control))
	if !v.Replace(&h) && v.Receive(&h, len(h.Fields)) {
		v.Reset(io.Discard)
		io.WriteString(v, body)
		v.Close()
	}
	defer v.End(true)
	return v.Result
}

func (p page) has(want string) {
	p.Helper()
	v := p.ask()
	defer v.End(true)
	if got := string(cmp.Or(v.entry, &entry{}).body); got != want {
		p.Errorf("the cache has %q, want %q", got, want)
	}
}

func TestSlowResponseReplacesNoNewerOne(t *testing.T) {
	for _, purges := range []bool{false, true} {
		withPage(t, func(p page) {
			slow := p.ask()
			if purges {
				p.Purge(Purge{})
			}
			p.respond(p.ask(), 200, "new")
			p.respond(slow, 200, "old")
			p.has("new")
		})
	}
}

func TestErrorAfterAnotherRefresh(t *testing.T) {
	for purges, want := range map[bool]Result{false: Stale, true: Expired} {
		withPage(t, func(p page) {
			p.respond(p.ask(), 200, "old")
			time.Sleep(time.Minute)
			failing := p.ask()
			if p.respond(p.ask(), 200, "new"); purges {
				p.Purge(Purge{})
			}
			if got := p.respond(failing, 503, ""); got != want {
				p.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestWhatOutdatesAnEntry(t *testing.T) {
	withPage(t, func(p page) {
		p.respond(p.ask(), 200, "old")
		time.Sleep(time.Minute)
		p.respond(p.ask(), 431, "")
		p.has("old")
		p.respond(p.ask(), 200, strings.Repeat("x", 2<<20))
		p.has("")
	})
}

func TestSlowResponseHidesNoOtherVariant(t *testing.T) {
	withPage(t, func(p page) {
		slow := p.ask()
		p.respond(p.ask(), 200, "new", "Origin")
		p.respond(slow, 200, "old")
		p.has("new")
	})
}

func TestErrorAfterPageIsWithdrawn(t *testing.T) {
	withPage(t, func(p page) {
		p.respond(p.ask(), 200, "old")
		time.Sleep(time.Minute)
		failing, slow := p.ask(), p.ask()
		p.respond(p.ask(), 200, "new")
		time.Sleep(time.Minute)
		p.respond(p.ask(), 410, "")
		if got := p.respond(failing, 503, ""); got != Expired {
			p.Errorf("got %v", got)
		}
		p.respond(slow, 200, "old")
		p.has("")
	})
}

func TestEvictionDuringRefresh(t *testing.T) {
	withPage(t, func(p page) {
		p.respond(p.ask(), 200, "old")
		time.Sleep(time.Minute)
		refresh := p.ask()
		p.Shrink(1 << 20)
		p.respond(refresh, 200, "new")
		p.has("new")
	})
}

func TestWaitInQueueIsNoAge(t *testing.T) {
	withPage(t, func(p page) {
		v := p.ask()
		time.Sleep(time.Minute)
		v.SentAt = time.Now()
		p.respond(v, 200, "fresh")
		if got := p.ask().Result; got != Hit {
			t.Errorf("the next request is %v", got)
		}
	})
}
