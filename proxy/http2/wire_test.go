package http2

import (
	"bytes"
	"io"
	"runtime"
	"testing"
	"weak"

	h2 "golang.org/x/net/http2"
)

// TestMistakes: these frames end the connection.
func TestMistakes(t *testing.T) {
	f := func(what string, want errorCode, write func(*h2.Framer)) {
		t.Helper()
		if err := receive(startServer(t, func(*Stream) {}), write); err != want {
			t.Errorf("%s: %v, want error %d", what, err, want)
		}
	}
	raw := func(what string, want errorCode, kind h2.FrameType, flags h2.Flags, stream uint32, payload ...byte) {
		t.Helper()
		f(what, want, func(f *h2.Framer) {
			writeGet(f, 3)
			f.WriteRawFrame(kind, flags, stream, payload)
		})
	}
	raw("a stream of the server", protocolError, h2.FrameRSTStream, 0, 2, 0, 0, 0, 8)
	raw("a stream that has not begun", protocolError, h2.FrameWindowUpdate, 0, 5, 0, 0, 0, 1)
	raw("a frame of more than 16 KiB", frameSizeError, h2.FrameData, 0, 3, make([]byte, frameMax+1)...)
	raw("an unknown frame of more than 16 KiB", frameSizeError, 0xff, 0, 0, make([]byte, frameMax+1)...)

	raw("DATA without a stream", protocolError, h2.FrameData, 0, 0, 1)
	raw("DATA without the length of its padding", protocolError, h2.FrameData, h2.FlagDataPadded, 3)
	raw("DATA with more padding than payload", protocolError, h2.FrameData, h2.FlagDataPadded, 3, 2, 0)
	raw("HEADERS without a stream", protocolError, h2.FrameHeaders, h2.FlagHeadersEndHeaders, 0, 0x82)
	raw("HEADERS with more padding than payload", protocolError, h2.FrameHeaders, h2.FlagHeadersEndHeaders|h2.FlagHeadersPadded, 5, 2, 0)
	raw("HEADERS with a part of a priority", protocolError, h2.FrameHeaders, h2.FlagHeadersEndHeaders|h2.FlagHeadersPriority, 5, 0, 0, 0, 0)
	raw("PRIORITY of 4 bytes", frameSizeError, h2.FramePriority, 0, 3, 0, 0, 0, 0)
	raw("PRIORITY without a stream", protocolError, h2.FramePriority, 0, 0, 0, 0, 0, 0, 0)
	raw("RST_STREAM of 3 bytes", frameSizeError, h2.FrameRSTStream, 0, 3, 0, 0, 0)
	raw("RST_STREAM without a stream", protocolError, h2.FrameRSTStream, 0, 0, 0, 0, 0, 0)
	raw("SETTINGS of 5 bytes", frameSizeError, h2.FrameSettings, 0, 0, 0, 1, 0, 0, 0)
	raw("SETTINGS with a stream", protocolError, h2.FrameSettings, 0, 3)
	raw("SETTINGS that confirm and set", frameSizeError, h2.FrameSettings, h2.FlagSettingsAck, 0, 0, 1, 0, 0, 0, 0)
	raw("PUSH_PROMISE", protocolError, h2.FramePushPromise, h2.FlagPushPromiseEndHeaders, 3, 0, 0, 0, 2)
	raw("PING of 7 bytes", frameSizeError, h2.FramePing, 0, 0, 1, 2, 3, 4, 5, 6, 7)
	raw("PING with a stream", protocolError, h2.FramePing, 0, 3, 1, 2, 3, 4, 5, 6, 7, 8)
	raw("GOAWAY of 7 bytes", frameSizeError, h2.FrameGoAway, 0, 0, 1, 2, 3, 4, 5, 6, 7)
	raw("WINDOW_UPDATE of 5 bytes", frameSizeError, h2.FrameWindowUpdate, 0, 0, 0, 0, 0, 1, 0)
	raw("WINDOW_UPDATE by nothing", protocolError, h2.FrameWindowUpdate, 0, 0, 0x80, 0, 0, 0)
	raw("PRIORITY_UPDATE of no stream", protocolError, h2.FramePriorityUpdate, 0, 0, 0, 0, 0, 0)

	for _, s := range []struct {
		h2.Setting
		want errorCode
	}{{h2.Setting{ID: h2.SettingEnablePush, Val: 2}, protocolError}, {h2.Setting{ID: h2.SettingEnableConnectProtocol, Val: 2}, protocolError},
		{h2.Setting{ID: h2.SettingInitialWindowSize, Val: 1 << 31}, flowControlError},
		{h2.Setting{ID: h2.SettingMaxFrameSize, Val: frameMax - 1}, protocolError}, {h2.Setting{ID: h2.SettingMaxFrameSize, Val: 1 << 24}, protocolError}} {
		f(s.String(), s.want, func(f *h2.Framer) { f.WriteSettings(s.Setting) })
	}

	begin := func(f *h2.Framer) { f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}}) }
	f("CONTINUATION without HEADERS", protocolError, func(f *h2.Framer) { f.WriteContinuation(1, true, []byte{0x82}) })
	f("CONTINUATION of another stream", protocolError, func(f *h2.Framer) {
		begin(f)
		f.WriteContinuation(3, true, []byte{0x86})
	})
	f("a frame inside a header block", protocolError, func(f *h2.Framer) {
		begin(f)
		f.WritePing(false, [8]byte{})
	})
	f("endless CONTINUATION", enhanceYourCalm, func(f *h2.Framer) {
		begin(f)
		for range 1000 {
			f.WriteContinuation(1, false, nil)
		}
	})
	f("a table of headers above the limit", compressionError, func(f *h2.Framer) {
		f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: appendNumber(nil, 0x20, 5, tableSizeMax+1), EndHeaders: true})
	})
}

// TestStreamMistakes: these frames end only their stream.
func TestStreamMistakes(t *testing.T) {
	f := func(kind h2.FrameType, payload ...byte) {
		t.Helper()
		c := startServer(t, func(s *Stream) { s.Read(make([]byte, 1<<10)) })
		err := receive(c, func(f *h2.Framer) {
			f.WriteHeaders(h2.HeadersFrameParam{StreamID: 3, BlockFragment: []byte{0x82, 0x86, 0x84}, EndHeaders: true})
			f.WriteRawFrame(kind, 0, 3, payload)
		})
		if err != nil || c.lastCutID != 3 {
			t.Errorf("%v with %x: %v, stream %d was reset", kind, payload, err, c.lastCutID)
		}
	}
	f(h2.FrameWindowUpdate, 0, 0, 0, 0)
	f(h2.FrameWindowUpdate, 0x7f, 0xff, 0xff, 0xff)
	f(h2.FramePriority, 0, 0, 0, 3, 0)
}

// TestWriteFrames: other programs can read what Jetway writes.
func TestWriteFrames(t *testing.T) {
	var o output
	var want bytes.Buffer
	framer := h2.NewFramer(&want, nil)

	o.addFrame(dataFrame, flagIf(flagEndStream, true), 5, []byte("body"))
	framer.WriteData(5, true, []byte("body"))
	o.addFrame(headersFrame, flagIf(flagEndStream, false)|flagIf(flagEndHeaders, true), 1<<31-1, bytes.Repeat([]byte("x"), frameMax))
	framer.WriteHeaders(h2.HeadersFrameParam{StreamID: 1<<31 - 1, BlockFragment: bytes.Repeat([]byte("x"), frameMax), EndHeaders: true})
	o.addNumbers(windowUpdateFrame, 5, 1<<31-1)
	framer.WriteWindowUpdate(5, 1<<31-1)
	o.addNumbers(goAwayFrame, 0, 7, uint32(enhanceYourCalm))
	framer.WriteGoAway(7, h2.ErrCodeEnhanceYourCalm, nil)
	o.addSettings(setting{settingWindowSize, streamWindow}, setting{settingNoPriorities, 1})
	framer.WriteSettings(h2.Setting{ID: h2.SettingInitialWindowSize, Val: streamWindow}, h2.Setting{ID: h2.SettingNoRFC7540Priorities, Val: 1})
	if !bytes.Equal(o.data, want.Bytes()) {
		t.Errorf("%x, want %x", o.data, want.Bytes())
	}
}

// pieces is a Transport that receives data in pieces.
type pieces struct {
	testTransport
	data   []byte
	buffer []byte // as large as a piece
}

func (p *pieces) Receive() ([]byte, error) {
	n := copy(p.buffer, p.data)
	if p.data = p.data[n:]; n == 0 {
		return nil, io.EOF
	}
	return p.buffer[:n], nil
}

// FuzzFrames: Jetway reads the same frames as package http2 of golang.org/x/net, and
// accepts no others. The checks of handle come later.
func FuzzFrames(f *testing.F) {
	var b bytes.Buffer
	framer := h2.NewFramer(&b, nil)
	framer.WriteSettings(h2.Setting{ID: h2.SettingInitialWindowSize, Val: 5})
	framer.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}, PadLength: 3, Priority: h2.PriorityParam{StreamDep: 1, Exclusive: true}})
	framer.WriteContinuation(1, true, []byte{0x86, 0x84})
	framer.WriteDataPadded(1, true, []byte("body"), make([]byte, 5))
	framer.WritePriorityUpdate(1, "u=1")
	framer.WriteRawFrame(0xff, 0xff, 0, []byte("unknown"))
	framer.WriteGoAway(1, h2.ErrCodeNo, []byte("end"))
	for _, size := range []uint8{1, 8, 9, 20, 255} {
		f.Add(b.Bytes(), size)
	}
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		c := newConn(&pieces{data: data, buffer: make([]byte, int(size)+1)}, nil, Config{})
		framer := h2.NewFramer(nil, bytes.NewReader(data))
		framer.SetMaxReadFrameSize(frameMax)
		for {
			got, err := c.nextFrame()
			want, wantErr := framer.ReadFrame()
			if got.kind == windowUpdateFrame || got.kind == priorityUpdateFrame || got.kind == settingsFrame {
				if err == nil && wantErr != nil { // handle checks the values
					return
				}
			}
			if got.kind == pushPromiseFrame && err != nil {
				return
			}
			if (err == nil) != (wantErr == nil) {
				t.Fatalf("frame %+v: %v, want %v", got, err, wantErr)
			}
			if err != nil {
				return
			}
			payload := got.payload
			switch want := want.(type) {
			case *h2.DataFrame:
				payload = want.Data()
			case *h2.HeadersFrame:
				payload = want.HeaderBlockFragment()
				if got.dependsOn != want.Priority.StreamDep {
					t.Errorf("it depends on %d, want %d", got.dependsOn, want.Priority.StreamDep)
				}
			case *h2.ContinuationFrame:
				payload = want.HeaderBlockFragment()
			case *h2.UnknownFrame:
				payload = want.Payload()
			}
			h := want.Header()
			if got.kind != frameType(h.Type) || got.flags != uint8(h.Flags) || got.stream != h.StreamID || got.size != int(h.Length) || !bytes.Equal(got.payload, payload) {
				t.Fatalf("frame %+v, want %v with %x", got, h, payload)
			}
			if got.kind == headersFrame || got.kind == continuationFrame {
				c.block = headerBlock{open: !got.has(flagEndHeaders), id: got.stream}
			}
		}
	})
}

// TestMemory: a connection does not keep the memory of what it has read, and an idle one
// not that of what it has sent. Headers that are incomplete count.
func TestMemory(t *testing.T) {
	c := startServer(t, func(*Stream) {})
	read := func(write func(*h2.Framer)) weak.Pointer[byte] {
		var b bytes.Buffer
		write(h2.NewFramer(&b, nil))
		buffer := bytes.Clone(b.Bytes())
		c.input.data = buffer
		for len(c.input.data) > 0 {
			if err := c.readFrame(); err != nil {
				t.Error(err)
			}
		}
		c.input.data = nil
		return weak.Make(&buffer[0])
	}
	const size = 10 << 10
	block := append([]byte{0x82, 0x86, 0x84, 0x10, 1, 'x'}, appendNumber(nil, 0, 7, size)...)
	first := read(func(f *h2.Framer) {
		f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: append(block, make([]byte, size/2)...), EndStream: true})
	})
	if n := c.State().Unread; n < size/2 {
		t.Errorf("%d bytes are not read", n)
	}
	headers := weak.Make(&c.block.data[0])
	second := read(func(f *h2.Framer) { f.WriteContinuation(1, true, make([]byte, size/2)) })
	third := read(func(f *h2.Framer) { writeGet(f, 3) })
	runtime.GC()
	if first.Value() != nil || second.Value() != nil || third.Value() != nil || headers.Value() != nil {
		t.Error("it is still in use:", first.Value() != nil, second.Value() != nil, third.Value() != nil, headers.Value() != nil)
	}

	c.mu.Lock()
	c.output.data = append(make([]byte, 0, outputMax), c.output.data...)
	c.mu.Unlock()
	if c.output.release(); cap(c.output.data) > 0 {
		t.Errorf("%d bytes for output", cap(c.output.data))
	}
}
