package proxy_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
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
	return beginConfirmedWith(t, keys, fmt.Sprint("Content-Length: ", confirmedBody), isStream)
}

func beginConfirmedWith(t *testing.T, keys, framing string, isStream bool) *confirmedUpload {
	t.Helper()
	u, page := &confirmedUpload{got: make(chan int64, 1)}, lasting()
	u.site = start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, ` + keys + `}`, tenants: "directory: {file: tenants.csv}, pause: {abandoned: 10m}", app: func(w http.ResponseWriter, r *http.Request) {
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
	u.client.send("PUT acme.app.test/file\n" + framing)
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
		if isStream {
			time.Sleep(1100 * time.Millisecond) // more than a stream gets
		}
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

// TestPauseEndsDialogue: without a length, an upload is a stream for as long as its response is one.
func TestPauseEndsDialogue(t *testing.T) {
	t.Parallel()
	u := beginConfirmedWith(t, "", "Transfer-Encoding: chunked", true)
	u.TenantLoad("acme", 1, "", true)
	if n := u.TenantLoad("acme", 1, "", false).InFlight; n != 0 {
		t.Errorf("%d requests in flight, want 0", n)
	}

	u = beginConfirmedWith(t, "", "Transfer-Encoding: chunked", false)
	u.TenantLoad("acme", 1, "", true)
	fmt.Fprintf(u.client, "%x\r\n%s\r\n0\r\n\r\n", confirmedBody, make([]byte, confirmedBody))
	u.wantBody()
}

// TestSentUploadIsConfirmed: Jetway has written the whole body before the response, but the member has only a part of it.
func TestSentUploadIsConfirmed(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells what it has not sent")
	}
	t.Parallel()
	const size = 1 << 20
	f := func(disturb func(*site, client)) {
		t.Helper()
		sent, disturbed, got := make(chan struct{}), make(chan struct{}), make(chan int64, 1)
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
			<-sent
			time.Sleep(200 * time.Millisecond) // until Jetway watches the client
			control := http.NewResponseController(w)
			control.EnableFullDuplex()
			control.Flush()
			<-disturbed
			n, _ := io.Copy(io.Discard, r.Body)
			got <- n
		}})
		c := s.dial()
		c.send(fmt.Sprint("PUT acme.app.test/file\nContent-Length: ", size))
		c.Write(make([]byte, size))
		close(sent)
		must(http.ReadResponse(c.in, nil))
		disturb(s, c)
		close(disturbed)
		if n := <-got; n != size {
			t.Errorf("the member got %d of %d bytes", n, size)
		}
	}
	f(func(s *site, c client) {
		c.Close()
		s.awaitIdle()
	})
	f(func(s *site, _ client) {
		s.TenantLoad("acme", 1, "", true)
		if n := s.TenantLoad("acme", 1, "", false).InFlight; n != 1 {
			t.Errorf("%d requests in flight, want 1", n)
		}
	})
}

// TestSentUploadOutlastsItsRequest: the response is complete, and the end of the body still waits in the kernel.
func TestSentUploadOutlastsItsRequest(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells what it has not sent")
	}
	t.Parallel()
	const size = 1 << 20
	sent, got := make(chan struct{}), make(chan int64, 1)
	reading, read := context.WithCancel(t.Context())
	defer read()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, balancer: "timeouts: {header: 5m},", app: func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "PUT" {
			return
		}
		<-sent
		time.Sleep(200 * time.Millisecond) // until Jetway has written all
		w.Header().Set("Content-Length", "0")
		control := http.NewResponseController(w)
		control.EnableFullDuplex()
		control.Flush()
		<-reading.Done()
		n, _ := io.Copy(io.Discard, r.Body)
		got <- n
	}})
	c := s.dial()
	c.send(fmt.Sprint("PUT acme.app.test/file\nContent-Length: ", size))
	c.Write(make([]byte, size))
	close(sent)
	c.receive("PUT")
	inFlight := func() int { return s.TenantLoad("acme", 1, "", true).InFlight }
	if inFlight() == 0 {
		t.Fatal("a pause does not wait for the end of the body")
	}
	s.want("GET bolt.app.test/", "status 200") // not behind the upload
	if read(); <-got != size {
		t.Error("the member lacks a part of the body")
	}
	harness.Eventually(t, "the upload ends", func() bool { return inFlight() == 0 })
}

// TestLimitEndsDialogue: the member is not to blame if Jetway ends a request whose response has begun.
func TestLimitEndsDialogue(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], member_protocol: h2, limits: {body: 1KiB}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		http.NewResponseController(w).Flush()
		io.Copy(io.Discard, r.Body)
	}})
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	body, messages := io.Pipe()
	defer messages.Close()
	q := must(http.NewRequest("POST", "http://"+s.address, body))
	q.Host, q.Header = "app.test", http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	r := must(transport.RoundTrip(q))
	messages.Write(make([]byte, 2000))
	if io.Copy(io.Discard, r.Body); r.Trailer.Get("Grpc-Status") != "8" {
		t.Errorf("%v, want RESOURCE_EXHAUSTED", r)
	}
}
