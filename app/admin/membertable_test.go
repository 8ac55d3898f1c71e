package admin

import (
	"net/http"
	"testing"
)

func TestAcceptsGzip(t *testing.T) {
	for value, want := range map[string]bool{"gzip": true, "gzip;q=0.5, br;q=0": true, "identity, gzip; q=0": false, "gzip;q=0.0": false, "br": false} {
		if acceptsGzip(&http.Request{Header: http.Header{"Accept-Encoding": {value}}}) != want {
			t.Errorf("%s: want %t", value, want)
		}
	}
}
