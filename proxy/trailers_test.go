package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// TestTrailersPassNoCheck: some members with HTTP/2 let a trailer replace the header of that name, as tonic does.
func TestTrailersPassNoCheck(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], member_protocol: h2, request_headers: {X-Role: guest, X-Role-Sum: "7"}, domains: {web: {}},
		rules: [{path_prefix: /in, basic_auth: {file: users, user_header: X-Consumer}}, {path: /sso, forward_auth: {url: LOGIN, headers: [X-Auth-Digest]}}, {headers: {X-Admin: "1"}, respond: 403}]},
		cert: {hosts: ["*.cert.test"], member_protocol: h2, client_cert_header: rfc9440, domains: {web3: {}}},
		plain: {hosts: ["*.plain.test"], member_protocol: h2, domains: {web2: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		maps.DeleteFunc(r.Trailer, func(_ string, values []string) bool { return values == nil })
		fmt.Fprint(w, slices.Sorted(maps.Keys(r.Trailer)))
	}})
	f := func(host, others, want string) {
		t.Helper()
		for _, hasHTTP2 := range []bool{false, true} {
			transport := &http.Transport{Protocols: new(http.Protocols)}
			transport.Protocols.SetHTTP1(!hasHTTP2)
			transport.Protocols.SetUnencryptedHTTP2(hasHTTP2)
			defer transport.CloseIdleConnections()
			q := must(http.NewRequest("POST", "http://"+s.address, io.MultiReader(strings.NewReader("a"))))
			q.Host, q.Trailer = host, http.Header{}
			for name := range strings.FieldsSeq("X-Tenant-Id X_Tenant_Id X-Tenant-Name X-Tenant-Proof X-Forwarded-Cert-Digest Authorization Content-Digest Upload-Checksum " + others) {
				q.Trailer.Set(name, "1")
			}
			if got := string(must(io.ReadAll(must(transport.RoundTrip(q)).Body))); got != want {
				t.Errorf("the member of %s has got %s", host, got)
			}
		}
	}
	f("acme.app.test", "Client-Cert X-Consumer X-Role X-Role-Sum X-Auth-Digest X_Auth-Digest X-Admin X-Api-Key X-Amz-Checksum-Crc32", "[Content-Digest Upload-Checksum X-Amz-Checksum-Crc32]")
	f("acme.cert.test", "Client-Cert", "[Content-Digest Upload-Checksum]")
	f("acme.plain.test", "X-Signature", "[Content-Digest Upload-Checksum X-Signature]")
}

// TestTrailersOfChangedBody: they speak of the member's body.
func TestTrailersOfChangedBody(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], compress: {min_size: 1B}, pages: {member_errors: [500]}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		if r.URL.Path == "/error" {
			w.WriteHeader(500)
		}
		io.WriteString(w, strings.Repeat("page", 1000))
		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+"Etag", `"v1"`)
		w.Header().Set(http.TrailerPrefix+"X-Cause", "stack")
	}})
	for path, want := range map[string]string{"/": "[X-Cause]", "/error": "[]"} {
		r := s.ask("GET " + path + "\nTE: trailers\nAccept: text/html\nAccept-Encoding: gzip")
		if got := fmt.Sprint(slices.Sorted(maps.Keys(r.Trailer))); got != want {
			t.Errorf("%s has the trailers %s, want %s", path, got, want)
		}
	}
}

// TestOddRequestsStayApart: nginx, HAProxy or Caddy would end the connection, and so the requests of other tenants.
func TestOddRequestsStayApart(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], member_protocol: h2, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Connection", r.RemoteAddr)
	}})
	connection := func(request string) string { return s.ask(request).Header.Get("X-Connection") }
	line := "\nX-Long: " + strings.Repeat("x", 5000)
	usual, large, huge := connection("GET /"), connection("GET /"+line), connection("GET /"+line+line+line)
	c := must(net.Dial("tcp", s.address))
	defer c.Close()
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: app.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX-Sum: 1\r\n\r\n")
	odd := must(http.ReadResponse(bufio.NewReader(c), nil)).Header.Get("X-Connection")
	if all := slices.Compact(slices.Sorted(slices.Values([]string{"", usual, large, huge, odd}))); len(all) != 5 || connection("GET /") != usual {
		t.Errorf("the connections are %q", all)
	}
}
