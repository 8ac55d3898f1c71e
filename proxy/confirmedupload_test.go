package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"jetway/test/harness"
)

// This file tests an upload that its member has confirmed before its end, beside other features.

// confirmedBody is more than Jetway sends before it reads the response.
const confirmedBody = 2 << 20

// confirmedUpload is a PUT of acme whose client has the headers of the response, and has not sent the body yet.
type confirmedUpload struct {
	*site
	client client
	got    chan int64 // how much of the body the member has read
}

// beginConfirmed starts a service with more keys. With isStream, the response to the upload never ends.
func beginConfirmed(t *testing.T, keys string, isStream bool) *confirmedUpload {
	t.Helper()
	u, page := &confirmedUpload{got: make(chan int64, 1)}, lasting()
	u.site = start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, ` + keys + `}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "PUT" {
			page(w, r)
			return
		}
		if !isStream {
			w.Header().Set("Content-Length", "0")
		}
		control := http.NewResponseController(w)
		control.EnableFullDuplex()
		control.Flush()
		var all int64
		for n := int64(1); n > 0; all += n {
			time.Sleep(5 * time.Millisecond) // slower than the client
			n, _ = io.CopyN(io.Discard, r.Body, 32<<10)
		}
		u.got <- all
		<-r.Context().Done()
	}})
	u.client = u.dial()
	u.client.send(fmt.Sprint("PUT acme.app.test/file\nContent-Length: ", confirmedBody))
	if r, err := http.ReadResponse(u.client.in, nil); err != nil || r.StatusCode != http.StatusOK {
		t.Fatal(r, err)
	}
	return u
}

// finish sends the body, and wants the member to get it.
func (u *confirmedUpload) finish() {
	u.t.Helper()
	u.client.Write(make([]byte, confirmedBody))
	u.wantBody()
}

func (u *confirmedUpload) wantBody() {
	u.t.Helper()
	if n := <-u.got; n != confirmedBody {
		u.t.Errorf("the member got %d of %d bytes", n, confirmedBody)
	}
}

// TestPauseWaitsForConfirmedUpload: a pause ends the response only when the member has the whole body.
func TestPauseWaitsForConfirmedUpload(t *testing.T) {
	t.Parallel()
	for _, isStream := range []bool{false, true} {
		u := beginConfirmed(t, "", isStream)
		cut := func() int { return u.TenantLoad("acme", 1, "", true).InFlight }
		cut()
		if n := cut(); n != 1 {
			t.Errorf("%d requests in flight, want 1", n)
		}
		u.finish()
		harness.Eventually(t, "the request ends", func() bool { return cut() == 0 })
		if u.TenantLoad("acme", 1, "", false).Abandoned == 0 {
			t.Error("the member gets no time to store the body")
		}
	}
}

// TestConfirmedUploadWithoutKeepAlive: the member only repeats what Jetway has said of the connection.
func TestConfirmedUploadWithoutKeepAlive(t *testing.T) {
	t.Parallel()
	beginConfirmed(t, "member_keep_alive: false", false).finish()
}

// TestClientLeavesConfirmedUpload: it has sent all, and does not wait for the end of the response.
func TestClientLeavesConfirmedUpload(t *testing.T) {
	t.Parallel()
	u := beginConfirmed(t, "", true)
	u.client.Write(make([]byte, confirmedBody))
	u.client.Close()
	u.wantBody()
}

// TestReadDuringConfirmedUpload: the cache must not keep what the member had before the end of the upload.
func TestReadDuringConfirmedUpload(t *testing.T) {
	t.Parallel()
	u := beginConfirmed(t, "cache: true", false)
	u.want("GET acme.app.test/file", miss)
	u.finish()
	u.awaitIdle()
	u.want("GET acme.app.test/file", miss)
}
