package proxy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	brotli "github.com/molecule-man/go-brrr"

	"jetway/balancer"
	"jetway/proxy/filter"
)

func compressAll() *filter.Compress {
	return &filter.Compress{Encodings: []string{"zstd", "br", "gzip"}, MinSize: 10, Types: []string{"text/*", "application/*+json", "application/grpc"}}
}

// obedientMember responds with the status in the header Status, with each header Send, and with the request as the body.
func obedientMember(c net.Conn) {
	in := bufio.NewReader(c)
	for r, err := http.ReadRequest(in); err == nil; r, err = http.ReadRequest(in) {
		var body bytes.Buffer
		status, send := append(r.Header["Status"], "200")[0], r.Header["Send"]
		r.Header.Del("Send")
		r.Header.Write(&body)
		if r.URL.Path == "/short" {
			body.Truncate(9)
		}
		if status != "204" && status != "304" {
			send = append(send, fmt.Sprint("Content-Length: ", body.Len()))
		}
		if status == "204" || status == "304" || r.Method == "HEAD" {
			body.Reset()
		}
		fmt.Fprintf(c, "HTTP/1.1 %s X\r\n%s\r\n%s", status, strings.Join(append(send, ""), "\r\n"), &body)
	}
}

func TestCompressHeaders(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, obedientMember, compressAll())
	const html, varies, plain = "\nSend: Content-Type: Text/HTML; charset=utf-8", "\nVary: Accept-Encoding\n", "!Content-Encoding"
	for accept, want := range map[string]string{"gzip, deflate, br, zstd": "zstd", "gzip, br": "br", "GZIP": "gzip", "*": "zstd", "zstd;q=0, *": "br",
		"zstd;q=0.5, gzip ; q=0.8": "gzip", "deflate\nAccept-Encoding: br": "br", "gzip;q=0": "", "*;q=0": "", "": "", "deflate": "", "gzip;q=x": "", "gzip;q=0.5, identity": ""} {
		if want == "" {
			p.expect(t, "GET /\nAccept-Encoding: "+accept+html, plain, varies, "Content-Length")
		} else {
			p.expect(t, "GET /\nAccept-Encoding: "+accept+html, "\nContent-Encoding: "+want+"\n", varies, "!Content-Length")
		}
	}
	const get = "GET /\nAccept-Encoding: gzip"
	p.expect(t, "GET /"+html, plain, varies)
	p.expect(t, "GET /short\nAccept-Encoding: gzip"+html, plain, varies)
	p.expect(t, "HEAD /\nAccept-Encoding: gzip"+html, plain, varies, "Content-Length")
	p.expect(t, get+"\nSend: Content-Type: application/ld+json\nSend: Vary: Cookie, accept-encoding\nSend: Accept-Ranges: bytes", ": gzip\n", "Vary", "!Accept-Ranges")
	p.expect(t, get+html+"\nSend: Content-Encoding: br", "Content-Encoding", "Content-Length")
	for _, other := range []string{"", "\nSend: Content-Type: image/png", "\nSend: Content-Type: text/event-stream", "\nSend: Content-Type: application/grpc", html + "\nStatus: 206",
		html + "\nStatus: 204", html + "\nStatus: 304", html + "\nSend: Cache-Control: public, No-Transform", html + "\nSend: Content-Digest: sha-256=:x:"} {
		p.expect(t, get+other, plain)
	}
	p.expect(t, get+html+"\nSend: Content-Range: bytes 0-4999/9000", plain)
	p.expect(t, get+html+"\nSend: Content-Range: posts 0-24/319", ": gzip\n")
	p.expect(t, get+html+"\nSend: ETag: \"v1\"", "ETag", "\nETag: \"v1-jetway-gzip\"\n")
	p.expect(t, get+html+"\nSend: ETag: W/\"v1\"", "\nETag: W/\"v1-jetway-gzip\"\n")
	p.expect(t, "GET /\nIf-None-Match: \"a-gzip\", W/\"v1-jetway-br\"\nIf-Match: \"v1-jetway-zstd\"\nIf-Range: \"v1-jetway-gzip\"",
		"If-None-Match: \"a-gzip\", W/\"v1\"\n", "If-Match: \"v1\"\n", "If-Range: \"v1-jetway-gzip\"\n")
	p.expect(t, "GET /\nIf-Match: \"v1-jetway-gzip\"\nRange: bytes=5-", "!bytes=5-")
	p.expect(t, "GET /\nIf-Range: \"v1-jetway-gzip\"\nRange: bytes=5-", "!bytes=5-")
	p.expect(t, "GET /\nIf-Match: \"v1\"\nRange: bytes=5-", "bytes=5-")
	p.expect(t, "GET /\nIf: (<urn:uuid:1> [\"v1-jetway-gzip\"]) (Not [\"v0-jetway-br\"])", "If: (<urn:uuid:1> [\"v1\"]) (Not [\"v0\"])\n")
	p.expect(t, "GET /\nAccept-Encoding: br\nIf-None-Match: \"v1-jetway-gzip\", \"v0-jetway-br\"", "If-None-Match: \"v1-jetway-gzip\", \"v0\"\n")
	for accepted, want := range map[string]string{"identity": "v1", "gzip": "v1-jetway-gzip", "gzip;q=0.5, br": "v1-jetway-br"} {
		p.expect(t, "GET /\nAccept-Encoding: "+accepted+"\nStatus: 304\nSend: ETag: \"v1\"\nIf-None-Match: \"v1-jetway-br\", \"v1-jetway-gzip\", \"v1\"", "\nETag: \""+want+"\"\n")
	}
	p.expect(t, get+"\nStatus: 304\nSend: ETag: \"v1\"\nIf-None-Match: \"v1-jetway-gzip\"", "\nETag: \"v1-jetway-gzip\"\n", varies)
	p.expect(t, get+"\nStatus: 304\nSend: ETag: \"v1\"\nIf-None-Match: \"v1\"", "\nETag: \"v1\"\n")
	const byDate = "\nStatus: 304\nSend: ETag: \"v1\"\nIf-Modified-Since: Mon, 02 Jan 2006 15:04:05 GMT"
	p.expect(t, get+byDate, "!ETag", varies)
	p.expect(t, get+byDate+html, "!ETag")
	for _, uncompressed := range []string{"GET /", get + "\nSend: Content-Type: image/png", get + "\nSend: Cache-Control: no-transform"} {
		p.expect(t, uncompressed+byDate, "\nETag: \"v1\"\n")
	}

	p.ReserveMemory(p.memory.percent(sparePercent) - p.clientMemory() - 1<<20)
	p.expect(t, get+html+"\nSend: ETag: \"v1\"", plain, "\nETag: \"v1\"\n", "Content-Length", varies)
}

func TestCompressDropsLateDigests(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
		http.ReadRequest(bufio.NewReader(c))
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n2\r\nhi\r\n0\r\n"+
			"Content-Digest: a\r\nServer-Timing: db\r\nContent-Digest: b\r\nDigest: c\r\n\r\n")
		c.Close()
	}, compressAll())
	for accept, want := range map[string]string{"gzip": "map[Server-Timing:[db]]", "identity": "map[Content-Digest:[a b] Digest:[c] Server-Timing:[db]]"} {
		c := dial(t, p.address)
		fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: %s\r\n\r\n", accept)
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		if io.Copy(io.Discard, response.Body); fmt.Sprint(response.Trailer) != want {
			t.Errorf("%s: %v, want %s", accept, response.Trailer, want)
		}
	}
}

// TestCompressStreams: the client has the headers and each piece before the member sends the next one. Encoders are
// reused, also after a client has left in the middle.
func TestCompressStreams(t *testing.T) {
	t.Parallel()
	pieces := make(chan []byte)
	p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
		if n, _ := c.Read(make([]byte, 4096)); n == 0 {
			return
		}
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n")
		for piece := <-pieces; piece != nil; piece = <-pieces {
			c.Write(piece)
		}
		c.Close()
	}, compressAll())
	random := rand.New(rand.NewPCG(1, 0))
	for round := range 12 {
		name, c := []string{"zstd", "br", "gzip"}[round%3], dial(t, p.address)
		fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: %s\r\n\r\n", name)
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		var body io.Reader
		open := func() {
			switch {
			case body != nil:
			case name == "br":
				body = brotli.NewReader(response.Body)
			case name == "zstd":
				body, err = zstd.NewReader(response.Body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<10))
			default:
				body, err = gzip.NewReader(response.Body)
			}
			if err != nil {
				t.Fatal(name, err)
			}
		}
		for range round / 3 {
			piece := pattern(1 + random.IntN(1<<random.IntN(19)))
			pieces <- piece
			open()
			got := make([]byte, len(piece))
			if _, err := io.ReadFull(body, got); err != nil || !bytes.Equal(got, piece) {
				t.Fatalf("round %d, %s: other bytes, or %v", round, name, err)
			}
		}
		if round/3 == 1 {
			c.Close()
			pieces <- nil
			continue
		}
		pieces <- nil
		open()
		if rest, err := io.ReadAll(body); err != nil || len(rest) > 0 {
			t.Errorf("round %d, %s: the end is %q, %v", round, name, rest, err)
		}
	}
}
