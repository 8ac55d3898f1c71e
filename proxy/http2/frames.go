package http2

import (
	"encoding/binary"
	"strconv"

	"jetway/proxy/http1"
)

// handle handles a frame.
func (c *Conn) handle(f frame) error {
	id := f.stream
	if id > 0 && id%2 == 0 && f.kind != priorityFrame || !c.member.speaksHTTP2 && f.kind != settingsFrame { // servers begin no streams
		return protocolError
	}
	switch f.kind {
	case headersFrame:
		c.block = headerBlock{open: true, id: id, end: f.has(flagEndStream)}
		c.headers.reset(c.expects(id))
		if f.dependsOn == id { // the stream depends on itself
			c.headers.problem = http1.BadHeader
		}
		return c.readBlock(f.payload, f.has(flagEndHeaders))
	case continuationFrame:
		return c.readBlock(f.payload, f.has(flagEndHeaders))
	}
	var number uint32 // the first one of the payload, without its reserved bit
	if len(f.payload) >= 4 {
		number = binary.BigEndian.Uint32(f.payload) &^ (1 << 31)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.member.gaveUp = false
	switch f.kind {
	case dataFrame:
		return c.readDataLocked(f)
	case settingsFrame:
		return c.readSettingsLocked(f)
	case windowUpdateFrame:
		return c.readWindowUpdateLocked(f.stream, int64(number))
	case resetFrame:
		if id > c.lastID {
			return protocolError
		}
		if s := c.streams[id]; s != nil {
			waited := c.waitedLocked(s)
			if code := binary.BigEndian.Uint32(f.payload); errorCode(code) == refusedStream && !s.hasHeaders {
				s.failLocked(ErrNotProcessed)
			} else {
				s.resetCode.Store(code)
				s.failLocked(Reset(code))
				// Node.js resets all new streams of a connection on which 10 MB of responses wait.
				c.member.leaves = c.member.leaves || errorCode(code) == enhanceYourCalm
			}
			if waited {
				c.overhead.pay()
				return nil
			}
		}
	case pingFrame:
		switch {
		case !f.has(flagAck):
			c.output.addFrame(pingFrame, flagAck, 0, f.payload)
		case string(f.payload) == shutdownPing && c.shutdown == shutdownAnnounced:
			c.finishShutdownLocked()
		case c.openPings > 0:
			c.openPings--
			return nil
		}
	case priorityFrame:
		if number == id { // the stream depends on itself
			return streamError{id, protocolError}
		}
	case priorityUpdateFrame:
		if number == 0 {
			return protocolError
		}
		if s := c.streams[number]; s != nil {
			s.urgency = urgencyOf(string(f.payload[4:]))
		}
	case goAwayFrame:
		c.member.leaves = true
		for id, s := range c.streams {
			if c.config.Serve == nil && id > number {
				s.failLocked(ErrNotProcessed)
			}
		}
	}
	return c.overhead.count(1)
}

// headerBlock is a header block that may arrive in several frames.
type headerBlock struct {
	open  bool // a part is missing
	id    uint32
	end   bool // the stream ends after it
	bytes int
	data  []byte // what has arrived, if it comes in several frames
}

// expects returns what the next header block of a stream has.
func (c *Conn) expects(id uint32) blockKind {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.streams[id]
	switch {
	case s != nil && s.err == nil && s.hasHeaders && !s.received:
		return trailers
	case c.config.Serve == nil:
		return response
	}
	return request
}

// readBlock reads a part of a header block. It must decode everything, because later
// blocks refer to it. So a block that is much too large, or has four times too many
// headers, ends the connection.
func (c *Conn) readBlock(part []byte, last bool) error {
	if c.block.bytes += len(part) + 64; c.block.bytes > 2*c.config.HeaderBytes+frameMax {
		return enhanceYourCalm
	}
	if !last || c.block.data != nil {
		c.block.data = append(c.block.data, part...)
		part = c.block.data
	}
	if !last {
		return nil
	}
	c.block.open, c.block.data = false, nil
	defer c.headers.giveBack(c.headers.borrow())
	if c.headers.decode(part) != nil {
		return compressionError
	}
	if c.headers.count > 4*c.config.HeaderFields && !c.config.IsShared { // a proxy sends each cookie of a user as a field
		return enhanceYourCalm
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config.Serve == nil {
		return c.endResponseLocked()
	}
	return c.endRequestLocked()
}

// readDataLocked adds a part of a body to its stream.
func (c *Conn) readDataLocked(f frame) error {
	data, s := f.payload, c.streams[f.stream]
	if !c.window.arrive(f.size) {
		return flowControlError
	}
	c.returnWindowLocked()
	if s == nil || s.err != nil || s.received {
		switch {
		case f.stream > c.lastID:
			return protocolError
		case len(data) == 0 && f.stream <= c.lastCutID:
			return c.overhead.count(1)
		case c.config.Serve == nil, f.stream <= c.lastCutID: // Jetway has ended the stream, and the other side could not know it
			return nil
		}
		return streamError{f.stream, streamClosedError}
	}
	if !s.window.arrive(f.size) {
		return streamError{f.stream, flowControlError}
	}
	if !s.hasHeaders || s.length >= 0 && int64(len(data)) > s.length-s.bodyBytes {
		return streamError{f.stream, protocolError}
	}
	if len(data) > 0 {
		s.bodyBytes += int64(len(data))
		if s.chunked {
			var size [10]byte
			s.addInputLocked(append(strconv.AppendInt(size[:0], int64(len(data)), 16), "\r\n"...))
			s.addInputLocked(data)
			data = []byte("\r\n")
		}
		s.addInputLocked(data)
		if c.config.Serve == nil {
			c.overhead.pay()
		}
	}
	if f.has(flagEndStream) {
		return s.endInputLocked(nil)
	}
	if len(f.payload) == 0 {
		s.returnWindowLocked()
		return c.overhead.count(1)
	}
	return nil
}

// readSettingsLocked applies the settings of the other side.
func (c *Conn) readSettingsLocked(f frame) error {
	if f.has(flagAck) {
		return c.overhead.count(1)
	}
	limits := &c.member.limits
	if !c.member.speaksHTTP2 {
		c.member.speaksHTTP2, *limits = true, defaultLimits()
	}
	for b := f.payload; len(b) > 0; b = b[6:] {
		switch id, value := settingID(binary.BigEndian.Uint16(b)), binary.BigEndian.Uint32(b[2:]); id {
		case settingHeaderTableSize:
			if size := int(min(value, tableSizeMax)); size != c.output.encoder.sizeMax {
				c.output.encoder.setSize(size)
			}
		case settingWindowSize:
			if value > sendWindowMax {
				return flowControlError
			}
			more := int64(value) - c.streamWindow
			c.streamWindow, limits.StreamWindow = int64(value), int64(value)
			for _, s := range c.streams {
				if s.sendWindow += more; s.sendWindow > sendWindowMax {
					return flowControlError
				}
			}
			c.wakeWritersLocked()
		case settingMaxStreams:
			limits.Streams = int(min(value, streamsMax))
		case settingMaxHeaderBytes:
			limits.HeaderBytes = int64(value)
		case settingEnablePush, settingEnableConnect:
			if value > 1 {
				return protocolError
			}
			limits.WebSocket = limits.WebSocket || id == settingEnableConnect && value == 1
		case settingMaxFrameSize:
			if value < frameMax || value >= 1<<24 {
				return protocolError
			}
		}
	}
	c.output.addFrame(settingsFrame, flagAck, 0, nil)
	return c.overhead.count(1 + len(f.payload)/6) // some change all streams
}

// resetStream ends a stream after a mistake of the other side.
func (c *Conn) resetStream(err streamError) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err.stream > c.lastID { // there is no such stream
		return protocolError
	}
	c.lastCutID = max(c.lastCutID, err.stream)
	c.output.addNumbers(resetFrame, err.stream, uint32(err.code))
	if s := c.streams[err.stream]; s != nil {
		s.failLocked(Reset(err.code))
	}
	return c.overhead.count(1)
}
