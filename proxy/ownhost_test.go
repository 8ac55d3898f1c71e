package proxy

import (
	"testing"

	"jetway/proxy/filter"
	"jetway/tenant"
)

// TestRemoveOwnPath: redirects lose the path of a tenant's host, but never lead to another
// host because of this.
func TestRemoveOwnPath(t *testing.T) {
	r := &request{requestBuffers: requestBuffers{filters: new(filter.Runner)}}
	r.head.Host, r.ownHost.OwnHost = []byte("shop.de"), &tenant.OwnHost{Path: "/t/a"}
	for from, to := range map[string]string{
		"/t/a/x":                             "/x",
		"/t/a//evil.com/":                    "/t/a//evil.com/",
		"/t/a/\\evil.com/":                   "/t/a/\\evil.com/",
		"/t/a/login?next=https://shop.de/x":  "/login?next=https://shop.de/x",
		"/t/a/login?next=https://other.de/x": "/login?next=https://other.de/x",
		"https://shop.de/t/a/x":              "https://shop.de/x",
		"https://other.de/t/a/x":             "https://other.de/t/a/x",
	} {
		got := from
		if origin, path, ok := r.splitOwnURL([]byte(from)); ok {
			got = string(origin) + string(r.clientPath(path, false))
		}
		if got != to {
			t.Errorf("%s becomes %q", from, got)
		}
	}
}

func TestRedirectToHTTPSDropsLastDot(t *testing.T) {
	r := new(request)
	r.head.RawHost = []byte("app.test.:80")
	if got := string(r.appendHTTPSOrigin(nil, 443)); got != "https://app.test" {
		t.Error(got)
	}
}
