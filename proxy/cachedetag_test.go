package proxy_test

import "testing"

// TestCompressedCopyKeepsETag: with one ETag for both forms, a client could join parts of them.
func TestCompressedCopyKeepsETag(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test], cache: true, compress: {min_size: 1B}, response_headers: {ETag: '"v"'}, domains: {web: {}}}`})
	for _, result := range []string{"stored", hit} {
		s.want("GET /\nAccept-Encoding: gzip", result, `Etag: "v-jetway-gzip"`)
		s.want("GET /plain", result, `Etag: "v"`)
	}
	s.want("GET /\nAccept-Encoding: gzip\nIf-None-Match: \"v-jetway-gzip\"", "status 304", `Etag: "v-jetway-gzip"`)
	s.want("GET /", `Etag: "v"`)
}

// TestCompressedCopyLacksInvalidETag: with it, a client would join parts of both forms.
func TestCompressedCopyLacksInvalidETag(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test], cache: true, compress: {min_size: 1B}, response_headers: {ETag: v2}, domains: {web: {}}}`})
	for _, result := range []string{"stored", hit} {
		s.want("GET /\nAccept-Encoding: gzip", result, "!Etag: v2")
		s.want("GET /plain", result, "Etag: v2")
	}
}
