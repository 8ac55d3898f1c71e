package standby

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"jetway/internal/replica"
)

// frameType is the type of a frame.
//
// A frame consists of its length (4 bytes, little-endian, without these 4
// bytes), its type (1 byte) and its body. Unknown types are skipped. The bodies
// of hello and status are JSON, and that of bye is text. The others have the
// numbers and texts of a replica.Encoder. They name the kind of state.
type frameType uint8

const (
	frameHello         frameType = 1  // identifies the sender; the first frame on every connection
	frameStatus        frameType = 2  // state of the sender; also the heartbeat
	frameProgress      frameType = 3  // how much the sender has received from the receiver
	frameFullSyncStart frameType = 4  // the sender starts to send a whole shard
	frameFullSyncPart  frameType = 5  // records of this shard
	frameChanges       frameType = 6  // changed records
	frameAck           frameType = 7  // what was applied
	frameShardRequest  frameType = 8  // requests a whole shard
	frameDigest        frameType = 9  // checksums of shards
	frameBye           frameType = 10 // why the connection ends; the last frame
	frameMessage       frameType = 11 // part of a question or an answer, see ask.go
)

const (
	versionMin = 1 // oldest and newest protocol version that we support
	versionMax = 1

	frameHeaderSize = 5 // bytes
	frameSizeMax    = replica.BatchSizeMax + replica.ValueSizeMax + 32<<10
	helloSizeMax    = 4 << 10    // bytes of the first frame, when the sender is not known yet
	nothingReceived = ^uint64(0) // in writeProgress: nothing of this shard has been received
)

var (
	errInvalidFrame = errors.New("invalid frame")
	errOversized    = errors.New("frame is too large")
)

// writer appends frames.
type writer struct{ replica.Encoder }

// beginFrame starts a frame and returns its offset.
func (w *writer) beginFrame(t frameType) int {
	at := len(w.Bytes)
	w.Bytes = append(w.Bytes, 0, 0, 0, 0, uint8(t))
	return at
}

// endFrame sets the length of the frame that began at this offset.
func (w *writer) endFrame(at int) {
	binary.LittleEndian.PutUint32(w.Bytes[at:], uint32(len(w.Bytes)-at-4))
}

// jsonFrame appends a frame with a JSON body.
func (w *writer) jsonFrame(t frameType, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		panic("BUG: cannot encode a message for peers: " + err.Error())
	}
	at := w.beginFrame(t)
	w.Bytes = append(w.Bytes, text...)
	w.endFrame(at)
}

func parseJSON(body []byte, into any) error {
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("%w: %w", errInvalidFrame, err)
	}
	return nil
}

// readFrame reads the next frame and returns its type and body. It uses buf, or
// a new buffer if buf is too small. A frame longer than most is an error.
func readFrame(in io.Reader, buf []byte, most int) (frameType, []byte, error) {
	buf = buf[:cap(buf)]
	if len(buf) < frameHeaderSize {
		buf = make([]byte, frameHeaderSize, 4<<10)
	}
	if _, err := io.ReadFull(in, buf[:frameHeaderSize]); err != nil {
		return 0, buf, err
	}
	n, t := binary.LittleEndian.Uint32(buf), frameType(buf[4])
	switch {
	case n == 0:
		return 0, buf, errInvalidFrame
	case n > uint32(most):
		return 0, buf, fmt.Errorf("%w: %d bytes, at most %d", errOversized, n, most)
	}
	body := int(n) - 1
	if body > cap(buf) {
		buf = make([]byte, body)
	}
	buf = buf[:body]
	if _, err := io.ReadFull(in, buf); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return 0, buf, err
	}
	return t, buf, nil
}
