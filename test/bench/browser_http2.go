//go:build linux

package main

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// Chrome's settings.
const (
	headerTable  = 64 << 10
	streamWindow = 6 << 20
	connWindow   = 15 << 20
)

// http2State is what a browser knows about its connection with HTTP/2.
type http2State struct {
	encoder *hpack.Encoder
	decoder *hpack.Decoder
	stream  uint32 // of the next request
	unacked uint32 // received bytes that the proxy's window lacks
	status  string // of the latest head
}

func (b *browser) greet() error {
	s, h := b.site, &http2State{stream: 1}
	h.encoder = hpack.NewEncoder(&s.block)
	h.decoder = hpack.NewDecoder(4096, func(f hpack.HeaderField) {
		if f.Name == ":status" {
			h.status = f.Value
		}
	})
	h.decoder.SetAllowedMaxDynamicTableSize(headerTable)
	b.h2 = h
	s.out.WriteString(http2.ClientPreface)
	s.framer.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize, Val: headerTable}, http2.Setting{ID: http2.SettingEnablePush},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: streamWindow})
	s.framer.WriteWindowUpdate(0, connWindow)
	return b.flush()
}

// addStream appends a request to the site's output. As with a browser, all headers but the path come from the table.
func (b *browser) addStream(path []byte) (stream uint32) {
	s, h := b.site, b.h2
	s.block.Reset()
	for _, f := range [...]hpack.HeaderField{{Name: ":method", Value: "GET"}, {Name: ":authority", Value: b.host},
		{Name: ":scheme", Value: "https"}, {Name: ":path", Value: string(path), Sensitive: true}} {
		h.encoder.WriteField(f)
	}
	for _, f := range s.fields {
		h.encoder.WriteField(f)
	}
	stream, h.stream = h.stream, h.stream+2
	s.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: s.block.Bytes(), EndStream: true, EndHeaders: true})
	return stream
}

// takeFrames takes the complete frames, and returns the rest.
func (b *browser) takeFrames(in []byte) (rest []byte, err error) {
	const head = 9
	for len(in) >= head {
		size := head + (int(in[0])<<16 | int(in[1])<<8 | int(in[2]))
		if len(in) < size {
			break
		}
		b.site.frame.Reset(in[:size])
		frame, err := b.site.framer.ReadFrame()
		if err == nil {
			err = b.takeFrame(frame)
		}
		if err != nil {
			return nil, err
		}
		in = in[size:]
	}
	return in, nil
}

func (b *browser) takeFrame(frame http2.Frame) error {
	framer, h := b.site.framer, b.h2
	i := slices.IndexFunc(b.open, func(f fetch) bool { return f.stream == frame.Header().StreamID })
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if !f.IsAck() {
			return errors.Join(framer.WriteSettingsAck(), b.flush())
		}
	case *http2.PingFrame:
		return errors.Join(framer.WritePing(true, f.Data), b.flush())
	case *http2.HeadersFrame:
		h.status = ""
		_, err := h.decoder.Write(f.HeaderBlockFragment())
		if err = errors.Join(err, h.decoder.Close()); err != nil || i < 0 || h.status != "200" || f.StreamEnded() {
			return errors.Join(fmt.Errorf("unexpected head with status %q", h.status), err)
		}
		b.open[i].headed = true
	case *http2.DataFrame:
		if i < 0 {
			return fmt.Errorf("bytes that no one asked for: %.40q", f.Data())
		}
		if h.unacked += f.Length; h.unacked > connWindow/2 {
			if err := errors.Join(framer.WriteWindowUpdate(0, h.unacked), b.flush()); err != nil {
				return err
			}
			h.unacked = 0
		}
		if err := b.takeBody(&b.open[i], f.Data()); err != nil || !f.StreamEnded() {
			return err
		}
		return b.finish(i)
	case *http2.RSTStreamFrame:
		if i >= 0 {
			return fmt.Errorf("a stream was reset: %v", f.ErrCode)
		}
	case *http2.GoAwayFrame:
		return fmt.Errorf("the proxy ends a connection: %v", f.ErrCode)
	}
	return nil
}
