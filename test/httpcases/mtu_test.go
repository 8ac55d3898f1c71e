package httpcases

import (
	"crypto/tls"
	"net"
	"testing"

	"github.com/quic-go/quic-go"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// narrowPath loses the packets that IPv6 cannot carry with an MTU of 1280.
type narrowPath struct{ net.PacketConn }

func (p narrowPath) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		if n, from, err := p.PacketConn.ReadFrom(b); err != nil || n <= 1280-48 {
			return n, from, err
		}
	}
}

func TestHTTP3SmallestMTU(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _ := startHTTP3(t, nil, "")
	from := &quic.Transport{Conn: narrowPath{framed.HTTP3Socket(t, "127.0.0.1").Conn}}
	defer from.Close()
	c, err := framed.NewHTTP3Client(t.Context(), from, s.secure, &tls.Config{ServerName: host})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	want3(t, c, 200, "", get3("/"))
}
