package httpcases

import (
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// TestCasesHTTP2 sends the same requests as HTTP/2. If Jetway refuses a request in
// HTTP/1.1, no member may get it from an HTTP/2 client either.
func TestCasesHTTP2(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newBench(t, "jetway")
	b.http2 = true
	b.start(t, roomy())
	for _, g := range groups() {
		for i := range g.rows {
			r := &g.rows[i]
			if r.in == "" || r.script != nil || len(r.methods) > 0 || r.slow != (limits{}) {
				continue
			}
			t.Run(g.name+"/"+r.id, func(t *testing.T) { b.runHTTP2(t, r) })
		}
	}
}

// runHTTP2 sends a row and checks what members get.
func (b *bench) runHTTP2(t *testing.T, r *row) {
	b.take()
	c := framed.DialHTTP2(t, b.addr, "")
	defer c.Close()
	fields, body := r.asHTTP2()
	c.Request(1, body == "", fields...)
	if body != "" {
		unlock := c.Lock()
		for rest := body; rest != ""; {
			n := min(len(rest), 16<<10)
			c.WriteData(1, n == len(rest), []byte(rest[:n]))
			rest = rest[n:]
		}
		unlock()
	}
	a, err := c.Await(1, func(a *framed.HTTP2Response) bool { return a.Complete || a.IsReset })
	got := b.takeFor(r)
	for _, m := range got {
		if strings.Contains(m.Line, "/smuggled") {
			t.Fatalf("%s: a member got %q", r.what, m.Line)
		}
	}
	refused := !slices.Contains([]string{"R09a", "R15c", "H04a", "T02a"}, r.id) // these mistakes exist only in text
	for _, o := range r.want {
		refused = refused && len(o.member) == 0 && len(o.partial) == 0
	}
	if refused && len(got) > 0 {
		t.Errorf("%s: HTTP/1.1 refuses this, but a member got %q with %+v", r.what, got[0].Line, got[0].Fields)
	}
	if !refused && err == nil && !a.IsReset && a.Status >= 500 {
		t.Errorf("%s: status %d", r.what, a.Status)
	}
}

// rowHeader has the ID of the row that has sent a request.
const rowHeader = "x-row"

// takeFor is take, without the plain requests of other rows. Jetway can reset a stream before its member has read the request.
func (b *bench) takeFor(r *row) []harness.Request {
	return slices.DeleteFunc(b.take(), func(m harness.Request) bool {
		for _, f := range m.Fields {
			if f.Name == rowHeader && f.Value != r.id && !strings.Contains(m.Line, "/smuggled") {
				return true
			}
		}
		return false
	})
}

// asHTTP2 translates the request as carelessly as a gateway could: whatever is before the
// first colon of a line becomes the name, and the rest the value.
func (r *row) asHTTP2() (fields []string, body string) {
	head, body, _ := strings.Cut(r.in, "\r\n\r\n")
	lines := strings.Split(head, "\r\n")
	method, rest, _ := strings.Cut(lines[0], " ")
	path := strings.TrimSuffix(strings.TrimSuffix(rest, " HTTP/1.1"), " HTTP/1.0")
	fields = []string{":method", method, ":scheme", "http", ":path", path}
	var regular []string
	hosts := 0
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		if name = strings.ToLower(name); name == "host" && hosts == 0 {
			hosts++
			fields = append(fields, ":authority", value)
			continue
		}
		regular = append(regular, name, value)
	}
	return append(append(fields, regular...), rowHeader, r.id), body
}
