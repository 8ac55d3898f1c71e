package proxy_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// TestTrailersPassNoCheck: some members with HTTP/2 let a trailer replace the header of that name, as tonic does.
func TestTrailersPassNoCheck(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], member_protocol: h2, request_headers: {X-Role: guest}, domains: {web: {}},
		rules: [{path_prefix: /in, basic_auth: {file: users, user_header: X-Consumer}}, {headers: {X-Admin: "1"}, respond: 403}]}`, app: func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		maps.DeleteFunc(r.Trailer, func(_ string, values []string) bool { return values == nil })
		fmt.Fprint(w, slices.Sorted(maps.Keys(r.Trailer)))
	}})
	for _, hasHTTP2 := range []bool{false, true} {
		transport := &http.Transport{Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP1(!hasHTTP2)
		transport.Protocols.SetUnencryptedHTTP2(hasHTTP2)
		defer transport.CloseIdleConnections()
		q := must(http.NewRequest("POST", "http://"+s.address, io.MultiReader(strings.NewReader("a"))))
		q.Host, q.Trailer = "acme.app.test", http.Header{}
		for name := range strings.FieldsSeq("X-Tenant-Id X-Tenant-Name X-Tenant-Proof X-Consumer X-Role X-Admin X-Api-Key Client-Cert X-Forwarded-Cert-Digest Content-Digest Upload-Checksum X-Amz-Checksum-Crc32") {
			q.Trailer.Set(name, "1")
		}
		if got := string(must(io.ReadAll(must(transport.RoundTrip(q)).Body))); got != "[Content-Digest Upload-Checksum X-Amz-Checksum-Crc32]" {
			t.Errorf("the member has got %s", got)
		}
	}
}
