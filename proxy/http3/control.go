package http3

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

// This file has the streams that carry no request (RFC 9114, 6.2). Jetway uses no dynamic table for
// fields and pushes nothing, so it only checks them.

// Types of frames (RFC 9114, 7.2).
const (
	dataFrame, headersFrame, cancelPushFrame, settingsFrame = 0, 1, 3, 4
	pushPromiseFrame, goAwayFrame, maxPushIDFrame           = 5, 7, 13
)

// Types of streams.
const controlStream, pushStream, encoderStream, decoderStream = 0, 1, 2, 3

// errorCode says why a connection or a stream ends (RFC 9114, 8.1).
type errorCode uint64

const (
	noError              errorCode = 0x100
	internalError        errorCode = 0x102
	streamCreationError  errorCode = 0x103
	closedCriticalStream errorCode = 0x104
	frameUnexpected      errorCode = 0x105
	frameError           errorCode = 0x106
	excessiveLoad        errorCode = 0x107
	settingsError        errorCode = 0x109
	missingSettings      errorCode = 0x10a
	requestRejected      errorCode = 0x10b
	requestIncomplete    errorCode = 0x10d
	messageError         errorCode = 0x10e
	decompressionFailed  errorCode = 0x200
)

func (e errorCode) Error() string { return fmt.Sprintf("HTTP/3 error %#x", uint64(e)) }

// controlFrameMax is the largest frame on the control stream. Real ones have a few bytes.
const controlFrameMax = 4 << 10

// isUnknown reports whether a frame must be ignored. Those of HTTP/2 are forbidden (RFC 9114, 7.2.8).
func isUnknown(frame uint64) bool { return frame > 9 && frame != maxPushIDFrame }

func appendFrame(b []byte, frame uint64, payload []byte) []byte {
	return append(quicvarint.Append(quicvarint.Append(b, frame), uint64(len(payload))), payload...)
}

// beginControl sends the settings. They do not offer WebSocket, so browsers use TCP for it. They have no limit for
// headers, so that a client gets status 431 and not an error of its own library.
func (c *Conn) beginControl(q *quic.Conn) (err error) {
	if c.control, err = q.OpenUniStream(); err != nil {
		return err
	}
	c.control.SetPriority(0, false)
	if _, err = c.control.Write(appendFrame([]byte{controlStream}, settingsFrame, nil)); err == nil {
		go c.acceptOtherStreams(q)
	}
	return err
}

// acceptOtherStreams runs until the connection ends. A client gets otherStreams of them in all.
func (c *Conn) acceptOtherStreams(q *quic.Conn) {
	defer c.recoverPanic()
	first := make(chan struct{}, 1) // for the control stream
	for {
		s, err := q.AcceptUniStream(context.Background())
		if err != nil {
			return
		}
		go func() {
			defer c.recoverPanic()
			in := quicvarint.NewReader(consumer{s, &c.arrived, c.arrived.accept(s.StreamID())})
			switch kind, err := quicvarint.Read(in); {
			case err != nil, kind == encoderStream: // it must stay open
			case kind == decoderStream:
				discard(in)
			case kind == pushStream:
				c.fail(streamCreationError)
			case kind != controlStream:
				s.CancelRead(quic.StreamErrorCode(streamCreationError))
			default:
				select {
				case first <- struct{}{}:
					c.failControl(c.readControl(in))
				default:
					c.fail(streamCreationError)
				}
			}
		}()
	}
}

// discard reads the decoder stream to its end. A client can report there each request that it cancels (RFC 9204, 4.4.2), and
// quic-go would keep all of this. io.Copy would hold a large buffer for each connection.
func discard(in io.Reader) {
	for b, err := make([]byte, 128), error(nil); err == nil; {
		_, err = in.Read(b)
	}
}

// recoverPanic ends only this connection. Call it with defer.
func (c *Conn) recoverPanic() {
	if cause := recover(); cause != nil {
		c.port.owner.Recovered(cause)
		c.fail(internalError)
	}
}

func (c *Conn) failControl(err error) {
	code, ok := errors.AsType[errorCode](err)
	if !ok {
		code = closedCriticalStream // without an effect if the connection has ended
	}
	c.fail(code)
}

// readControl reads the client's control stream, and returns why it has ended.
func (c *Conn) readControl(in quicvarint.Reader) error {
	for greeted := false; ; greeted = true {
		frame, err := quicvarint.Read(in)
		if err != nil {
			return err
		}
		size, err := quicvarint.Read(in)
		switch {
		case err != nil:
			return err
		case !greeted && frame != settingsFrame:
			return missingSettings
		case greeted && !isUnknown(frame) && frame != goAwayFrame && frame != maxPushIDFrame && frame != cancelPushFrame:
			return frameUnexpected
		case size > controlFrameMax:
			return excessiveLoad
		}
		payload := make([]byte, size)
		if _, err = io.ReadFull(in, payload); err == nil && !greeted {
			err = checkSettings(payload)
		}
		if err == nil {
			err = c.countEmptyFrame()
		}
		if err != nil {
			return err
		}
	}
}

func checkSettings(b []byte) error {
	for isName := true; len(b) > 0 || !isName; isName = !isName {
		value, n, err := quicvarint.Parse(b)
		if err != nil {
			return frameError
		}
		if isName && (value == 0 || value >= 2 && value <= 5) { // those of HTTP/2
			return settingsError
		}
		b = b[n:]
	}
	return nil
}
