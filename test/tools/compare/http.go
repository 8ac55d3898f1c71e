package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"maps"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

// exchange is an HTTP scene. If client and member speak different protocols, the result of either is right.
type exchange struct {
	Client, Member    string // h1 or h2
	Method            string
	Up, Down          int
	UpLength          bool
	DownLength        bool
	Expect, Refuses   bool // the client waits for 100 (Continue); the server does not want the body
	AcceptsTrailers   bool
	Announces         bool // the server names its trailers in the headers
	Closes            bool // it ends the connection afterwards
	Status            int
	End               string
	Early             bool // the end comes before the headers
	UpTrailer         map[string]string
	Headers, Trailers map[string]string
}

// allow removes from what a direct client sees the differences that Jetway makes on purpose.
func (e *exchange) allow(seen *observation) {
	if e.Member == "h1" { // such a member could take the trailers of a request for headers
		seen.upTrailer = false
	}
	if e.Client == "h1" && e.Member == "h2" && (e.AcceptsTrailers || e.Announces && len(e.Trailers) > 0) && e.Method != "HEAD" && e.Status != 204 && !e.Refuses && seen.status != 0 {
		seen.length = -1 // trailers need chunks
	}
	if e.Client == "h1" { // it could take trailers for headers, too
		delete(seen.trailers, "Set-Cookie")
		delete(seen.trailers, "Location")
		if !e.AcceptsTrailers && !e.Announces { // nobody expects them
			maps.DeleteFunc(seen.trailers, func(name string, _ []string) bool { return name != "Server-Timing" })
		}
	}
	seen.headers.Del("Trailer")                   // it is still there if no trailers can follow
	if seen.status == 0 && seen.end == "failed" { // Jetway can still say what has happened
		seen.status, seen.end = http.StatusBadGateway, "ok"
	}
}

func (r *round) newExchange() *exchange {
	rnd := r.rand
	coin := func() bool { return rnd.IntN(2) == 0 }
	e := &exchange{Client: pick(rnd, "h1", "h2"), Member: pick(rnd, "h1", "h2", "h2"), Method: pick(rnd, "GET", "HEAD", "POST", "POST", "POST"),
		Down: size(rnd), UpLength: coin(), DownLength: coin(), AcceptsTrailers: coin(), Announces: coin(), Closes: r.goAway && coin(),
		Status: pick(rnd, 200, 200, 200, 201, 204, 404), End: pick(rnd, completes, completes, completes, completes, aborts, cancels, expires),
		Headers: fields(rnd, 20<<10, "X-A", "X-B", "Etag", "Vary"), Trailers: fields(rnd, 3<<10, "X-Sum", "X-C", "Server-Timing", "Set-Cookie", "Location")}
	if r.deadly {
		e.End = pick(rnd, dies, diesBusy)
	}
	if e.End != completes {
		e.Method, e.Status, e.Early = "POST", 200, rnd.IntN(3) == 0 && e.End != cancels && e.End != diesBusy
	}
	if e.Status == 204 { // it can have neither (RFC 9110, 15.3.5)
		e.DownLength, e.Trailers = false, nil
	}
	if e.Method == "POST" {
		e.Up, e.Expect, e.UpTrailer = 1+size(rnd), rnd.IntN(4) == 0, fields(rnd, 3<<10, "X-Sum", "X-C")
		if os.Getenv("JETWAY_HAS_FILTER") == "1" { // then members get only checksums
			delete(e.UpTrailer, "X-C")
		}
		if e.Client == "h1" && e.UpLength { // it cannot send any
			e.UpTrailer = nil
		}
		e.Refuses = e.Expect && e.End == completes && coin()
	}
	return e
}

func protocols(names ...string) *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(names[0] == "h1")
	p.SetUnencryptedHTTP2(names[len(names)-1] == "h2")
	return p
}

func startHTTP(r *round, jetway, member string) (next func() comparison, stop func()) {
	server := &http.Server{Handler: r, Protocols: protocols("h1", "h2"), HTTP2: &http.HTTP2Config{MaxConcurrentStreams: r.streams}, ErrorLog: log.New(io.Discard, "", 0)}
	go server.Serve(r.listen(member))
	clients := map[string]*http.Transport{}
	for _, name := range []string{"h1", "h2"} {
		clients[name] = &http.Transport{Protocols: protocols(name), DisableCompression: true, ExpectContinueTimeout: patience}
	}
	next = func() comparison {
		e := r.newExchange()
		through := func() string { return r.playExchange(clients[e.Client], jetway, e).String() }
		return comparison{e, through, func() (results []string) {
			for protocol := range map[string]bool{e.Client: true, e.Member: true} {
				fresh := clients[protocol].Clone() // the server may have died since the last one
				seen := r.playExchange(fresh, member, e)
				fresh.CloseIdleConnections()
				e.allow(seen)
				results = append(results, seen.String())
			}
			return results
		}}
	}
	return next, func() {
		for _, c := range clients {
			c.CloseIdleConnections()
		}
		server.Close()
	}
}

func (r *round) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	p := r.find(strings.TrimPrefix(q.URL.Path, fmt.Sprintf("/%d/", r.seed)))
	if p == nil { // its deadline was over in an earlier round
		return
	}
	e, got, h := p.scene.(*exchange), "", w.Header()
	defer func() { p.calls <- got }()
	if e.Refuses {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	body, err := io.ReadAll(q.Body)
	got = fmt.Sprintf("%d:%x %v\x00%s\x00", len(body), crc32.ChecksumIEEE(body), err, short(q.Trailer))
	if !e.Early {
		h.Set("Content-Type", "a/b")
		for name, value := range e.Headers {
			h.Set(name, value)
		}
		for name := range e.Trailers {
			if e.Announces {
				h.Add("Trailer", name)
			}
		}
		if e.DownLength && e.End == completes {
			h.Set("Content-Length", strconv.Itoa(e.Down))
		} else if e.DownLength {
			h.Set("Content-Length", "1000000000000")
		}
		if e.Closes {
			h.Set("Connection", "close")
		}
		w.WriteHeader(e.Status)
		w.(http.Flusher).Flush()
		w.Write(data(e.Down))
		w.(http.Flusher).Flush()
	}
	for more := data(100_000); e.End == diesBusy && err == nil; {
		_, err = w.Write(more)
	}
	switch {
	case e.End == completes:
		for name, value := range e.Trailers {
			if !e.Announces {
				name = http.TrailerPrefix + name
			}
			h.Set(name, value)
		}
		return
	case e.End == dies && e.Early:
		r.kill()
	case e.End != aborts:
		<-q.Context().Done()
	}
	panic(http.ErrAbortHandler)
}

// observation is what a client and the server have seen.
type observation struct {
	status            int
	end, body, server string
	length            int64
	upTrailer         bool // those of the request count
	headers, trailers http.Header
}

func (o *observation) String() string {
	if o.status == http.StatusBadGateway {
		return "502, " + o.server[strings.LastIndexByte(o.server, 0)+1:]
	}
	server := strings.Split(o.server, "\x00")
	if !o.upTrailer && len(server) == 3 {
		server[1] = short(nil)
	}
	return fmt.Sprintf("%d %s, length %d, body %s, %s, headers %s, trailers %s", o.status, o.end, o.length, o.body, server, short(o.headers), short(o.trailers))
}

func (r *round) playExchange(client *http.Transport, address string, e *exchange) *observation {
	p, wait := r.begin(e), patience
	if e.End == expires {
		wait = 40 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	q, _ := http.NewRequestWithContext(ctx, e.Method, fmt.Sprintf("http://%s/%d/%s", address, r.seed, p.id), bytes.NewReader(data(e.Up)))
	q.Host, q.Trailer = e.Member+".test", http.Header{}
	if e.Up > 0 && !e.UpLength {
		q.ContentLength = -1
	}
	for name, value := range e.UpTrailer {
		q.Trailer.Set(name, value)
	}
	if e.Expect {
		q.Header.Set("Expect", "100-continue")
	}
	if e.AcceptsTrailers {
		q.Header.Set("Te", "trailers")
	}
	o := &observation{upTrailer: true}
	response, err := client.RoundTrip(q)
	if err == nil {
		defer response.Body.Close()
		o.status, o.headers, o.length = response.StatusCode, response.Header, response.ContentLength
		o.headers.Del("Date")
		o.headers.Del("Content-Length")
		if o.status == http.StatusNoContent { // the client guesses it from the frames
			o.length = 0
		}
		var body []byte
		if e.End != completes && !e.Early {
			io.CopyN(io.Discard, response.Body, int64(e.Down))
			switch e.End {
			case cancels:
				cancel()
			case dies, diesBusy:
				r.kill()
			}
			_, err = io.Copy(io.Discard, response.Body)
		} else {
			body, err = io.ReadAll(response.Body)
		}
		o.body, o.trailers = fmt.Sprintf("%d:%x", len(body), crc32.ChecksumIEEE(body)), response.Trailer
	}
	switch {
	case err == nil:
		o.end = "ok"
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &observation{end: fmt.Sprint("no end within ", wait)}
	default:
		o.end = "failed"
	}
	o.server = p.seenByServer()
	return o
}
