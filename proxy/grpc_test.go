package proxy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httputil"
	"net/netip"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
	"jetway/test/harness/framed"

	h2 "golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// frameClient sends one request on a new connection, and returns the frames of its response as text. Fields that
// are never indexed have ! before their name.
func frameClient(t *testing.T, p *testProxy, end bool, fields ...string) string {
	t.Helper()
	c := dial(t, p.address)
	defer c.Close()
	io.WriteString(c, h2.ClientPreface)
	m := frameMember{h2.NewFramer(c, c)}
	m.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	m.WriteSettings()
	m.headers(1, end, append([]string{":method", "POST", ":scheme", "https", ":authority", "a.test", ":path", "/"}, fields...)...)
	for text := ""; ; {
		f, err := m.ReadFrame()
		switch f := f.(type) {
		case nil:
			t.Fatal(text, err)
		case *h2.MetaHeadersFrame:
			text += fieldText(f)
		case *h2.DataFrame:
			text += string(f.Data())
		case *h2.RSTStreamFrame:
			return text + f.ErrCode.String()
		}
		if f.Header().StreamID == 1 && f.Header().Flags.Has(h2.FlagDataEndStream) {
			return text
		}
	}
}

func fieldText(f *h2.MetaHeadersFrame) string {
	var list []string
	for _, h := range f.Fields {
		list = append(list, map[bool]string{true: "!"}[h.Sensitive]+h.Name+"="+h.Value)
	}
	return fmt.Sprint(list)
}

const grpcType, grpcMessage = "application/grpc", "\x00\x00\x00\x00\x02ok"

// TestStreamEnds: a client gets the trailers and the end of a response as the member has sent them.
func TestStreamEnds(t *testing.T) {
	f := func(contentType, want string, respond func(m frameMember, request *h2.MetaHeadersFrame)) {
		t.Helper()
		p := startHTTP2Proxy(t, func(c *Config) {
			c.Timeouts.ResponseHeader = map[bool]time.Duration{true: time.Millisecond}[contentType == grpcType]
		},
			startFrameMember(t, func(m frameMember) func(h2.Frame) {
				return func(f h2.Frame) {
					if request, ok := f.(*h2.MetaHeadersFrame); ok {
						respond(m, request)
					}
				}
			}))
		if got := frameClient(t, p, true, "content-type", contentType, "!x-key", "1"); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	begin := func(m frameMember, data string, more ...string) {
		m.headers(1, false, append([]string{":status", "200", "content-type", grpcType}, more...)...)
		m.WriteData(1, false, []byte(data))
	}
	const begun = "[:status=200 content-type=application/grpc]" + grpcMessage
	large := strings.Repeat("x", 12000)
	f(grpcType, begun+"[grpc-status=5 grpc-message=a%20 retry-after=1 !cookie=a !x-token="+large+"]", func(m frameMember, _ *h2.MetaHeadersFrame) {
		time.Sleep(20 * time.Millisecond) // timeouts.response_header does not end a call
		begin(m, grpcMessage, "content-length", "7")
		m.headers(1, true, "grpc-status", "5", "grpc-message", "a ", "retry-after", "1", "cookie", "a", "!x-token", large)
	})
	f(grpcType, "[:status=200 grpc-status=5]", func(m frameMember, request *h2.MetaHeadersFrame) {
		if text := fieldText(request); !strings.Contains(text, " !x-key=1 ") || !strings.Contains(text, " x-forwarded-proto=http ") {
			t.Error(text)
		}
		m.headers(1, true, ":status", "200", "grpc-status", "5")
	})
	f(grpcType, begun+"[grpc-status=14 ", func(m frameMember, _ *h2.MetaHeadersFrame) {
		begin(m, grpcMessage+grpcMessage[:6])
		m.WriteRawFrame(h2.FramePing, 0, 0, nil) // a mistake that ends the connection
	})
	f(grpcType, begun+"[grpc-status=8 ", func(m frameMember, _ *h2.MetaHeadersFrame) {
		begin(m, grpcMessage)
		m.WriteRSTStream(1, h2.ErrCodeEnhanceYourCalm)
	})
	const withLength = "[:status=200 content-type=application/grpc !content-length=2]hi"
	f("a/b", withLength+"[x-sum=1]", func(m frameMember, _ *h2.MetaHeadersFrame) {
		begin(m, "hi", "content-length", "2")
		m.headers(1, true, "x-sum", "1", "content-length", "3")
	})
	for code, want := range map[h2.ErrCode]string{h2.ErrCodeCancel: "CANCEL", h2.ErrCodeNo: "INTERNAL_ERROR", h2.ErrCodeRefusedStream: "INTERNAL_ERROR"} {
		f("a/b", withLength+want, func(m frameMember, _ *h2.MetaHeadersFrame) {
			begin(m, "hi", "content-length", "2")
			m.WriteRSTStream(1, code)
		})
	}
}

// TestListeningClient: a call is idle only if both sides are silent.
func TestListeningClient(t *testing.T) {
	if !harness.Long() {
		t.Skip("a busy machine can fail it")
	}
	const idle, messages = 500 * time.Millisecond, 30
	p := startHTTP2Proxy(t, func(c *Config) { c.Timeouts.UpgradeIdle = idle }, startFrameMember(t, func(m frameMember) func(h2.Frame) {
		return func(h2.Frame) {
			m.headers(1, false, ":status", "200", "content-type", grpcType)
			for range messages {
				m.WriteData(1, false, []byte(grpcMessage))
				time.Sleep(idle / 10)
			}
		}
	}))
	if got := frameClient(t, p, false, "content-type", grpcType); !strings.Contains(got, strings.Repeat(grpcMessage, messages)+"[grpc-status=14 ") {
		t.Errorf("%q", got)
	}
}

// TestCancelWhileMemberStalls: a member that reads nothing learns that the client has cancelled.
func TestCancelWhileMemberStalls(t *testing.T) {
	frames := make(chan h2.FrameType, 10)
	p := startHTTP2Proxy(t, nil, startFrameMember(t, func(frameMember) func(h2.Frame) {
		return func(f h2.Frame) { frames <- f.Header().Type }
	}, h2.Setting{ID: h2.SettingInitialWindowSize, Val: 1}))
	for _, late := range []bool{false, true} {
		c := framed.DialHTTP2(t, p.address, "")
		length := map[bool]string{false: "2", true: "100000"}[late] // Jetway waits for a short body
		c.Request(1, false, ":method", "POST", ":scheme", "http", ":authority", "a.test", ":path", "/", "content-length", length)
		if late {
			<-frames
		}
		unlock := c.Lock()
		c.WriteData(1, !late, []byte("hi"))
		unlock()
		for <-frames != h2.FrameData {
		}
		unlock = c.Lock()
		c.WriteRSTStream(1, h2.ErrCodeCancel)
		unlock()
		if got := <-frames; got != h2.FrameRSTStream {
			t.Error(got)
		}
	}
}

// TestWholeMessages: however a response is divided, the client has only whole messages, and gets each at once.
func TestWholeMessages(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		var body []byte
		ends := []int{0}
		for range rnd.IntN(8) {
			size := rnd.IntN(1 << rnd.IntN(16))
			body = append(binary.BigEndian.AppendUint32(append(body, byte(rnd.IntN(2))), uint32(size)), bytes.Repeat([]byte{byte(size)}, size)...)
			ends = append(ends, len(body))
		}
		var client recordingConn
		c := &clientConn{server: &Server{}, socket: &client}
		c.stream.Conn = &client
		c.server.memory.start(1 << 30)
		w, m, sent := &response{conn: c, chunked: true, long: true}, grpcMessages{}, 0
		for stop := rnd.IntN(len(body) + 1); sent < stop; {
			n := min(1+rnd.IntN(1<<rnd.IntN(15)), stop-sent)
			m.write(w, body[sent:sent+n])
			sent += n
		}
		for ends[len(ends)-1] > sent {
			ends = ends[:len(ends)-1]
		}
		w.flush()
		got, _ := io.ReadAll(httputil.NewChunkedReader(&client.written))
		if m.release(c); !bytes.Equal(got, body[:ends[len(ends)-1]]) || c.estimatedMemory.Load() != 0 {
			t.Errorf("seed %d: %d of %d bytes, want %d; memory %d", seed, len(got), sent, ends[len(ends)-1], c.estimatedMemory.Load())
		}
	}
}

type recordingConn struct {
	net.Conn
	written bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) { return c.written.Write(b) }

func TestUnavailableMemberIsAvoided(t *testing.T) {
	var members []balancer.Member
	for _, status := range []string{"0", "14"} {
		at := netip.MustParseAddrPort(startFrameMember(t, func(m frameMember) func(h2.Frame) {
			return func(f h2.Frame) {
				if request, ok := f.(*h2.MetaHeadersFrame); ok {
					m.headers(request.StreamID, true, ":status", "200", "content-type", grpcType, "grpc-status", status)
				}
			}
		}))
		members = append(members, balancer.Member{ID: status, Domain: "d", Host: "127.0.0.1", HTTP: at.Port(), Weight: 1})
	}
	cluster := balancer.ClusterConfig{MemberProtocol: balancer.MemberHTTP2, Balance: "least_requests"}
	p, failed := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, cluster, members), 0
	for range 200 {
		failed += strings.Count(frameClient(t, p, true, "content-type", grpcType), "grpc-status=14")
	}
	if failed == 0 || failed > 60 {
		t.Errorf("%d of 200 calls have failed", failed)
	}
}
