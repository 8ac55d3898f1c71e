package proxy

import (
	"crypto/rand"
	"encoding/binary"
)

// The codes of a close frame (RFC 6455, 7.4.1).
const (
	closeGoingAway       = 1001
	closePolicyViolation = 1008
)

// frames follows the frames of one direction of a WebSocket, because a close frame can only come between two of them.
type frames struct {
	header   [14]byte
	inHeader uint8  // how many of its bytes have passed
	isClosed bool   // a close frame has begun
	payload  uint64 // how many bytes of the frame are still to come
}

// pass notes bytes that the receiver has got.
func (f *frames) pass(b []byte) {
	const closeOpcode = 8
	for len(b) > 0 {
		if f.payload > 0 {
			n := min(f.payload, uint64(len(b)))
			f.payload, b = f.payload-n, b[n:]
			continue
		}
		f.header[f.inHeader], b = b[0], b[1:]
		if f.inHeader++; f.inHeader < 2 || f.inHeader < f.headerSize() {
			continue
		}
		switch f.payload = uint64(f.header[1] & 0x7f); f.payload {
		case 126:
			f.payload = uint64(binary.BigEndian.Uint16(f.header[2:]))
		case 127:
			f.payload = binary.BigEndian.Uint64(f.header[2:])
		}
		f.inHeader, f.isClosed = 0, f.isClosed || f.header[0]&0x0f == closeOpcode
	}
}

// headerSize needs the first two bytes of the header.
func (f *frames) headerSize() uint8 {
	size := 2 + f.header[1]>>7*4 // with its mask
	switch f.header[1] & 0x7f {
	case 126:
		size += 2
	case 127:
		size += 8
	}
	return size
}

// missing returns how many more bytes are sure to belong to the frame that has begun; 0: none has.
func (f *frames) missing() uint64 {
	if f.inHeader > 0 {
		return 1
	}
	return f.payload
}

// closeFrame returns the one for a client, with the code of the fault as its reason.
func closeFrame(why fault) []byte {
	code := uint16(closeGoingAway)
	if why == accessEnded {
		code = closePolicyViolation
	}
	return append(binary.BigEndian.AppendUint16([]byte{0x88, byte(2 + len(why.code()))}, code), why.code()...)
}

// maskedCloseFrame returns the one for a member, as from a client that leaves.
func maskedCloseFrame() []byte {
	var mask [4]byte
	rand.Read(mask[:]) // never fails, according to its documentation
	b := append([]byte{0x88, 0x80 | 2}, mask[:]...)
	return binary.BigEndian.AppendUint16(b, closeGoingAway^binary.BigEndian.Uint16(mask[:]))
}
