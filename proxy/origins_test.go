package proxy_test

import "testing"

// TestLongIPv6Origin: browsers send the shortest form of an address.
func TestLongIPv6Origin(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, cors: ["http://[2001:0db8:0:0:0:0:0:1]:3000", "https://[0::2]:443", "http://[::ffff:a00:1]"]}`})
	for _, origin := range []string{"http://[2001:db8::1]:3000", "https://[::2]", "http://[::ffff:a00:1]"} {
		s.want("GET /\nOrigin: "+origin, "Access-Control-Allow-Origin: "+origin+"\n")
	}
	s.want("GET /\nOrigin: http://[2001:db8::1]", "!Access-Control-Allow-Origin")
}
