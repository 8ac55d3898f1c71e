package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
)

// TestRefusedUpgradeOfTrustedProxy: the proxy's client could send the next request, with any forwarding headers.
func TestRefusedUpgradeOfTrustedProxy(t *testing.T) {
	t.Parallel()
	member := startMember(t, func(c net.Conn) {
		for in := bufio.NewReader(c); ; io.WriteString(c, "HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n") {
			if _, err := http.ReadRequest(in); err != nil {
				return
			}
		}
	})
	for network, isTrusted := range map[string]bool{"127.0.0.0/8": true, "10.0.0.0/8": false} {
		p := startProxy(t, func(cfg *Config) { cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix(network)} }, member)
		for _, host := range []string{"a.test", "unknown.invalid"} {
			for _, headers := range []string{"", "Connection: Upgrade\r\nUpgrade: websocket\r\n", "Connection: Upgrade\r\nUpgrade: other\r\n", "Upgrade: websocket\r\n"} {
				c := dial(t, p.address)
				io.WriteString(c, "GET / HTTP/1.1\r\nHost: "+host+"\r\n"+headers+"\r\n")
				r, err := http.ReadResponse(bufio.NewReader(c), nil)
				if err != nil || r.Close != (isTrusted && headers != "") {
					t.Errorf("%s, %s, %q: %+v, %v", network, host, headers, r, err)
				}
			}
		}
	}
}
