package httpcases

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// oddResponse is a response that breaks a rule of HTTP, or comes close to it.
// The member closes the connection after it.
type oddResponse struct {
	what, response string
	// What a client without a proxy reads.
	status int
	body   string
	// why says why Jetway refuses the response, usually what two recipients would
	// read. Empty: Jetway serves it.
	why string
}

func oddResponses() []oddResponse {
	const (
		ok      = "HTTP/1.1 200 OK\r\n"
		length  = "Content-Length: 5\r\n"
		hello   = length + "\r\nhello"
		chunked = "Transfer-Encoding: chunked\r\n"
		chunks  = "\r\n5\r\nhello\r\n0\r\n\r\n"
	)
	served := func(what, response string) oddResponse { return oddResponse{what, response, 200, "hello", ""} }
	status := func(what, response string, status int, body string) oddResponse {
		return oddResponse{what, response, status, body, ""}
	}
	refused := func(what, response, why string) oddResponse {
		return oddResponse{what, response, 200, "hello", why}
	}
	chunk := func(what, body string) oddResponse { return served(what, ok+chunked+"\r\n"+body) }
	badChunk := func(what, body, why string) oddResponse { return refused(what, ok+chunked+"\r\n"+body, why) }
	noLF := strings.NewReplacer("\r\n", "\n")
	const end = "\r\n0\r\n\r\n"
	return []oddResponse{
		// Line ends.
		served("LF line ends", noLF.Replace(ok+hello)),
		served("LF line ends, chunked", noLF.Replace(ok+chunked+chunks)),
		served("LF line ends, CR LF in the chunks", noLF.Replace(ok+chunked+"\r\n")+"5\r\nhello\r\n0\r\n\r\n"),
		served("LF after the status line", "HTTP/1.1 200 OK\n"+hello),
		served("LF after one header", ok+"X-A: b\n"+hello),
		served("LF as the empty line", ok+length+"\nhello"),
		served("CR LF as the empty line, LF elsewhere", "HTTP/1.1 200 OK\nContent-Length: 5\n\r\nhello"),
		served("CR CR LF after a header", ok+"X-A: b\r\r\n"+hello),
		served("an empty line before the status line", "\r\n"+ok+hello),
		served("three empty lines before the status line", "\n\r\n\n"+ok+hello),
		refused("CR alone ends the lines", strings.ReplaceAll(ok+length+"\r\n", "\r\n", "\r")+"hello", "no end of the headers"),
		refused("CR in a value", ok+"X-A: a\rb\r\n"+hello, "one value, or two lines"),
		refused("CR and a header in a value", ok+"X-A: a\rSet-Cookie: b=c\r\n"+hello, "one value, or two headers"),
		refused("CR in the reason", "HTTP/1.1 200 O\rK\r\n"+hello, "one line, or two"),

		// The status line.
		served("no reason", "HTTP/1.1 200\r\n"+hello),
		served("no reason, but a space", "HTTP/1.1 200 \r\n"+hello),
		served("two spaces before the status", "HTTP/1.1  200 OK\r\n"+hello),
		served("two spaces after the status", "HTTP/1.1 200  OK\r\n"+hello),
		served("tabs", "HTTP/1.1\t200\tOK\r\n"+hello),
		served("no space after the status", "HTTP/1.1 200OK\r\n"+hello),
		served("a space behind the reason", "HTTP/1.1 200 OK \r\n"+hello),
		served("a long reason", "HTTP/1.1 200 "+strings.Repeat("long ", 500)+"\r\n"+hello),
		served("UTF-8 in the reason", "HTTP/1.1 200 gr\xc3\xbcn\r\n"+hello),
		served("Latin-1 in the reason", "HTTP/1.1 200 gr\xfcn\r\n"+hello),
		served("a control character in the reason", "HTTP/1.1 200 O\x01K\r\n"+hello),
		served("HTTP/1.2", "HTTP/1.2 200 OK\r\n"+hello),
		served("HTTP/1.9", "HTTP/1.9 200 OK\r\n"+hello),
		served("HTTP/2.0", "HTTP/2.0 200 OK\r\n"+hello),
		refused("HTTP/2", "HTTP/2 200 OK\r\n"+hello, "no HTTP/1 status line"),
		refused("http/1.1", "http/1.1 200 OK\r\n"+hello, "no status line for Node and Python"),
		served("HTTP/1.0", "HTTP/1.0 200 OK\r\n"+hello),
		served("HTTP/1.0, ended by close", "HTTP/1.0 200 OK\r\n\r\nhello"),
		served("HTTP/1.0 with keep-alive", "HTTP/1.0 200 OK\r\nConnection: keep-alive\r\n"+hello),
		served("HTTP/1.0, chunked", "HTTP/1.0 200 OK\r\n"+chunked+chunks),
		refused("HTTP/0.9 in the status line", "HTTP/0.9 200 OK\r\n"+hello, "a status line, or a body: HTTP/0.9 has no headers"),
		status("status 403.7 of IIS", "HTTP/1.1 403.7 Forbidden\r\n"+hello, 403, "hello"),
		status("status 299", "HTTP/1.1 299 Odd\r\n"+hello, 299, "hello"),
		status("status 600", "HTTP/1.1 600 Odd\r\n"+hello, 600, "hello"),
		status("status 799", "HTTP/1.1 799 Odd\r\n"+hello, 799, "hello"),
		status("status 999", "HTTP/1.1 999 Request denied\r\n"+hello, 999, "hello"),
		refused("status 099", "HTTP/1.1 099 Odd\r\n"+hello, "no status"),
		refused("status 000", "HTTP/1.1 000 Odd\r\n"+hello, "no status"),
		refused("status 2000", "HTTP/1.1 2000 OK\r\n"+hello, "200 or 2000"),
		refused("status 20", "HTTP/1.1 20 OK\r\n"+hello, "no status"),
		refused("status -200", "HTTP/1.1 -200 OK\r\n"+hello, "no status"),
		refused("no status", "HTTP/1.1 OK\r\n"+hello, "no status"),
		refused("no version", "HTTP 200 OK\r\n"+hello, "no status line"),
		refused("ICY", "ICY 200 OK\r\n"+hello, "no status line"),
		refused("HTML without headers", "<html>hello</html>", "no status line"),
		refused("headers without a status line", "Content-Type: text/plain\r\n"+hello, "no status line"),
		refused("Status: of CGI", "Status: 200 OK\r\n"+hello, "no status line"),
		refused("NUL in the reason", "HTTP/1.1 200 O\x00K\r\n"+hello, "some end the line at the NUL"),

		// Header lines.
		served("a folded header", ok+"X-A: a\r\n b\r\n"+hello),
		served("a folded header with a tab", ok+"X-A: a\r\n\tb\r\n"+hello),
		served("a header folded twice", ok+"X-A: a\r\n b\r\n   c\r\n"+hello),
		served("a folded header with an empty first line", ok+"X-A:\r\n b\r\n"+hello),
		served("a folded Set-Cookie", ok+"Set-Cookie: a=b;\r\n Path=/\r\n"+hello),
		served("a folded header with LF", ok+"X-A: a\n b\r\n"+hello),
		served("a folded Content-Length", ok+"Content-Length:\r\n 5\r\n\r\nhello"),
		served("a folded Transfer-Encoding", ok+"Transfer-Encoding:\r\n chunked\r\n"+chunks),
		served("a folded line of spaces", ok+"X-A: a\r\n  \r\n"+hello),
		refused("the first header begins with a space", ok+" X-A: a\r\n"+hello, "a header, or a part of the status line"),
		served("a space before the colon", ok+"X-A : b\r\n"+hello),
		served("a tab before the colon", ok+"X-A\t: b\r\n"+hello),
		served("a space before the colon of Content-Length", ok+"Content-Length : 5\r\n\r\nhello"),
		served("a space before the colon of Transfer-Encoding", ok+"Transfer-Encoding : chunked\r\n"+chunks),
		served("no space after the colon", ok+"X-A:b\r\nContent-Length:5\r\n\r\nhello"),
		served("spaces around the value", ok+"X-A: \t b \t \r\n"+hello),
		served("an empty value", ok+"X-A:\r\n"+hello),
		refused("a space in a name", ok+"X A: b\r\n"+hello, "a header, or the end of the headers (Python)"),
		served("brackets in a name", ok+"X[A]: b\r\n"+hello),
		served("a slash in a name", ok+"X/A: b\r\n"+hello),
		served("UTF-8 in a name", ok+"X-\xc3\xa4: b\r\n"+hello),
		refused("a control character in a name", ok+"X\x01A: b\r\n"+hello, "a header, or the end of the headers (Python)"),
		served("an underscore in a name", ok+"X_A: b\r\n"+hello),
		refused("a line without a colon", ok+"nonsense\r\n"+hello, "a header, or the end of the headers (Python)"),
		refused("a line of two words without a colon", ok+"some nonsense\r\n"+hello, "a header, or the end of the headers (Python)"),
		refused("an empty name", ok+": b\r\n"+hello, "a header without a name, or the rest of the line before"),
		refused("NUL in a name", ok+"X\x00A: b\r\n"+hello, "some end the line at the NUL"),
		refused("a second status line", ok+ok+hello, "a header, or another response"),

		// Values.
		served("a control character in a value", ok+"X-A: a\x01b\r\n"+hello),
		served("an escape sequence in a value", ok+"X-A: \x1b[31mred\r\n"+hello),
		served("DEL in a value", ok+"X-A: a\x7fb\r\n"+hello),
		served("a vertical tab in a value", ok+"X-A: a\x0bb\r\n"+hello),
		served("a control character in a cookie", ok+"Set-Cookie: a=\x02b; Path=/\r\n"+hello),
		served("Latin-1 in a value", ok+"X-A: gr\xfcn\r\n"+hello),
		served("UTF-8 in a value", ok+"Content-Disposition: attachment; filename=\"gr\xc3\xbcn.txt\"\r\n"+hello),
		served("UTF-8 in Location", ok+"Location: /gr\xc3\xbcn\r\n"+hello),
		refused("NUL in a value", ok+"X-A: a\x00b\r\n"+hello, "some end the value at the NUL; browsers refuse the response"),

		// Content-Length.
		served("Content-Length twice", ok+length+hello),
		served("Content-Length three times", ok+length+length+hello),
		served("Content-Length: 5, 5", ok+"Content-Length: 5, 5\r\n\r\nhello"),
		served("Content-Length: 005", ok+"Content-Length: 005\r\n\r\nhello"),
		served("more bytes than Content-Length", ok+hello+" and more"),
		served("CR LF behind the body", ok+hello+"\r\n"),
		served("no Content-Length, ended by close", ok+"\r\nhello"),
		refused("two different lengths", ok+"Content-Length: 2\r\n"+hello, "2 bytes, or 5"),
		refused("Content-Length: 5, 2", ok+"Content-Length: 5, 2\r\n\r\nhello", "2 bytes, or 5"),
		refused("Content-Length: -1", ok+"Content-Length: -1\r\n\r\nhello", "nothing, or all until the end"),
		refused("Content-Length: +5", ok+"Content-Length: +5\r\n\r\nhello", "5 bytes, or all until the end"),
		refused("Content-Length: 5.0", ok+"Content-Length: 5.0\r\n\r\nhello", "5 bytes, or all until the end"),
		refused("Content-Length: 0x5", ok+"Content-Length: 0x5\r\n\r\nhello", "nothing, 5 bytes, or all until the end"),
		refused("Content-Length: 5 5", ok+"Content-Length: 5 5\r\n\r\nhello", "5 bytes, or 55"),
		refused("Content-Length: five", ok+"Content-Length: five\r\n\r\nhello", "nothing, or all until the end"),
		refused("Content-Length without a value", ok+"Content-Length:\r\n\r\nhello", "nothing, or all until the end"),
		refused("Content-Length: 2^64+5", ok+"Content-Length: 18446744073709551621\r\n\r\nhello", "5 bytes, or all until the end"),

		// Transfer-Encoding.
		served("Transfer-Encoding twice, as Tomcat", ok+chunked+chunked+chunks),
		served("Transfer-Encoding: chunked, chunked", ok+"Transfer-Encoding: chunked, chunked\r\n"+chunks),
		served("Transfer-Encoding: Chunked", ok+"Transfer-Encoding: Chunked\r\n"+chunks),
		served("Transfer-Encoding: chunked,", ok+"Transfer-Encoding: chunked,\r\n"+chunks),
		served("Transfer-Encoding: identity", ok+"Transfer-Encoding: identity\r\n\r\nhello"),
		served("Transfer-Encoding: identity and a length", ok+"Transfer-Encoding: identity\r\n"+hello),
		served("Transfer-Encoding: identity, chunked", ok+"Transfer-Encoding: identity, chunked\r\n"+chunks),
		served("Transfer-Encoding without a value", ok+"Transfer-Encoding:\r\n"+hello),
		served("Content-Length beside chunked", ok+length+chunked+chunks),
		served("chunked beside Content-Length", ok+chunked+length+chunks),
		served("a wrong Content-Length beside chunked", ok+"Content-Length: 2\r\n"+chunked+chunks),
		served("Content-Length: 0 beside chunked", ok+"Content-Length: 0\r\n"+chunked+chunks),
		refused("a Content-Length beside 'Transfer-Encoding :'", ok+"Content-Length: 2\r\nTransfer-Encoding : chunked\r\n"+chunks, "2 bytes, or chunks"),
		refused("Transfer-Encoding: gzip, chunked", ok+"Transfer-Encoding: gzip, chunked\r\n"+chunks, "some decompress the body, others do not"),
		refused("Transfer-Encoding: gzip", ok+"Transfer-Encoding: gzip\r\n\r\nhello", "some decompress the body, others do not"),
		refused("Transfer-Encoding: chunked, gzip", ok+"Transfer-Encoding: chunked, gzip\r\n"+chunks, "chunks, or all until the end"),
		refused("Transfer-Encoding: xchunked", ok+"Transfer-Encoding: xchunked\r\n"+chunks, "chunks, or all until the end"),
		refused("Transfer-Encoding: \"chunked\"", ok+"Transfer-Encoding: \"chunked\"\r\n"+chunks, "chunks, or all until the end"),
		refused("Transfer-Encoding: chunked;q=1", ok+"Transfer-Encoding: chunked;q=1\r\n"+chunks, "chunks, or all until the end"),
		refused("a control character before chunked", ok+"Transfer-Encoding: \x0bchunked\r\n"+chunks, "chunks, or all until the end"),

		// Chunks.
		chunk("a chunk size with spaces behind it", "5   \r\nhello"+end),
		chunk("a chunk size with a tab behind it", "5\t\r\nhello"+end),
		chunk("a chunk size with leading zeros", "00000005\r\nhello"+end),
		chunk("an upper-case chunk size", "5\r\nhello\r\n0;A=B"+"\r\n\r\n"),
		chunk("a space before the chunk extension", "5 ;a=b\r\nhello"+end),
		chunk("a chunk extension without a name", "5;\r\nhello"+end),
		chunk("a long chunk extension", "5;a="+strings.Repeat("b", 200)+"\r\nhello"+end),
		chunk("LF after the chunk size", "5\nhello"+end),
		chunk("LF after the chunk extension", "5;a=b\nhello"+end),
		chunk("LF after the chunk", "5\r\nhello\n0\r\n\r\n"),
		chunk("LF after the last chunk", "5\r\nhello\r\n0\n\n"),
		chunk("bytes behind the last chunk", "5\r\nhello"+end+"more"),
		chunk("a trailer", "5\r\nhello\r\n0\r\nX-T: 1\r\n\r\n"),
		chunk("a trailer without a colon", "5\r\nhello\r\n0\r\nX-T\r\n\r\n"),
		chunk("a last chunk of six zeros", "5\r\nhello\r\n000000\r\n\r\n"),
		badChunk("no empty line behind the last chunk", "5\r\nhello\r\n0\r\n", "the trailers may be incomplete"),
		badChunk("no last chunk", "5\r\nhello\r\n", "the body may be incomplete"),
		badChunk("a chunk size in words", "five\r\nhello"+end, "no chunk"),
		badChunk("no chunks", "hello", "no chunk"),
		badChunk("a chunk size with a space before it", " 5\r\nhello"+end, "no chunk, or 5 bytes"),
		badChunk("chunk size 0x5", "0x5\r\nhello"+end, "the last chunk, or 5 bytes"),
		badChunk("chunk size +5", "+5\r\nhello"+end, "no chunk, or 5 bytes"),
		badChunk("chunk size -5", "-5\r\nhello"+end, "no chunk"),
		badChunk("chunk size 5 5", "5 5\r\nhello"+end, "5 bytes, or 85"),
		badChunk("chunk size 2^64+5", "10000000000000005\r\nhello"+end, "5 bytes, or too many"),
		badChunk("no chunk size", "\r\nhello"+end, "no chunk, or the last one"),
		badChunk("a chunk that is too long", "5\r\nhello!!"+end, "5 bytes, or 7"),
		badChunk("a chunk without its line end", "5\r\nhello0\r\n\r\n", "the next size, or data"),

		// Connection.
		served("Connection: keep-alive; timeout=5", ok+"Connection: keep-alive; timeout=5\r\n"+hello),
		served("Connection: keep-alive, timeout=5", ok+"Connection: keep-alive, timeout=5\r\n"+hello),
		served("Connection: close, keep-alive", ok+"Connection: close, keep-alive\r\n"+hello),
		served("Connection: \"close\"", ok+"Connection: \"close\"\r\n"+hello),
		served("Connection without a value", ok+"Connection:\r\n"+hello),
		served("a bad Keep-Alive", ok+"Keep-Alive: timeout=soon; max\r\n"+hello),
		served("Upgrade: h2, as Apache", ok+"Upgrade: h2,h2c\r\nConnection: Upgrade\r\n"+hello),

		// Interim responses.
		served("100 nobody asked for", "HTTP/1.1 100 Continue\r\n\r\n"+ok+hello),
		served("100 with LF", "HTTP/1.1 100 Continue\n\n"+ok+hello),
		served("100 with a Content-Length", "HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\n"+ok+hello),
		served("50 × 102", strings.Repeat("HTTP/1.1 102 Processing\r\n\r\n", 50)+ok+hello),
		served("200 × 103", strings.Repeat("HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n", 200)+ok+hello),
		served("status 199", "HTTP/1.1 199 Odd\r\n\r\n"+ok+hello),
		refused("101 nobody asked for", "HTTP/1.1 101 Switching Protocols\r\n\r\n"+ok+hello, "a response, or another protocol"),
		refused("100 and no more", "HTTP/1.1 100 Continue\r\n\r\n", "no response"),

		// Responses without a body.
		status("204 with a length and a body", "HTTP/1.1 204 No Content\r\n"+hello, 204, ""),
		status("204 with chunks", "HTTP/1.1 204 No Content\r\n"+chunked+chunks, 204, ""),
		status("304 with a body", "HTTP/1.1 304 Not Modified\r\n"+hello, 304, ""),
		status("205 with a body", "HTTP/1.1 205 Reset Content\r\n"+hello, 205, "hello"),

		// Size.
		served("headers of 12 KiB", ok+strings.Repeat("X-A: "+strings.Repeat("b", 1000)+"\r\n", 12)+hello),
		served("a header of 60 KiB", ok+"X-A: "+strings.Repeat("b", 60<<10)+"\r\n"+hello),
		served("a header of 100 KiB", ok+"X-A: "+strings.Repeat("b", 100<<10)+"\r\n"+hello),
		served("90 cookies", ok+strings.Repeat("Set-Cookie: a=b\r\n", 90)+hello),
		served("500 headers", ok+strings.Repeat("X-A: b\r\n", 500)+hello),
		refused("headers of 1 MiB", ok+"X-A: "+strings.Repeat("b", 1<<20)+"\r\n"+hello, "no limit for the memory"),
		refused("headers without an end", ok+"X-A: b\r\n", "the headers may be incomplete"),
	}
}

// TestOddResponses sends odd responses through Jetway. In the thorough form it
// also sends them through nginx and HAProxy, and prints what clients get. Jetway
// must serve every response that the table does not give a reason for.
func TestOddResponses(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	benches := []*bench{startBench(t, roomy())}
	if harness.Full() {
		benches = append(benches, startNginx(t), startHAProxy(t))
	}
	served := make([]int, len(benches))
	table := "odd response | nginx | HAProxy | Jetway | why\n"
	for i, o := range oddResponses() {
		if i%3 != 0 && !harness.Full() {
			continue
		}
		cells, r := make([]string, len(benches)), o.row()
		for i, b := range benches {
			if i > 0 {
				b.patient = time.Second // these proxies do not respond to everything
			}
			s := b.run(&r, whole)
			if cells[i] = o.result(s); cells[i] == "served" {
				served[i]++
			}
			if i > 0 {
				continue
			}
			if err := b.judge(&r, whole, s); err != nil {
				t.Errorf("%s: %v", o.what, err)
			}
		}
		if len(benches) > 1 {
			table += fmt.Sprintf("%s | %s | %s | %s | %s\n", o.what, cells[1], cells[2], cells[0], o.why)
		}
	}
	t.Logf("%d odd responses; served by Jetway, nginx, HAProxy: %v", len(oddResponses()), served)
	if len(benches) > 1 {
		fmt.Print(table)
	}
}

// row expects the response, or 502 if Jetway refuses it. A response that is
// incomplete may also be cut.
func (o *oddResponse) row() row {
	get := same(G())
	r := row{what: o.what, in: G(), script: saysAndCloses(o.response)}
	if o.why == "" {
		r.want = []outcome{{status: []int{o.status}, conn: either, body: o.body, member: []msg{get}}}
	} else {
		r.want = or(bad502(get), []outcome{{status: []int{200}, cut: true, conn: closes, member: []msg{get}}})
	}
	return r
}

// result describes in a few words what the client got.
func (o *oddResponse) result(s *seen) string {
	switch {
	case len(s.answers) == 0 && s.broken != "":
		return "invalid headers"
	case len(s.answers) == 0:
		return "nothing"
	}
	switch a := s.answers[0]; {
	case !a.Complete:
		return "cut"
	case a.Status == o.status && string(a.Body) == o.body:
		return "served"
	default:
		return fmt.Sprint(a.Status)
	}
}
