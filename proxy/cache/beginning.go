package cache

import (
	"bytes"
	"hash/maphash"

	"jetway/proxy/http1"
)

// Beginning is the part of a response that a client already has. It finds out whether another response continues it.
type Beginning struct {
	length  int64 // of the whole body; negative: unknown
	tag     []byte
	sum     uint64       // of the part
	hash    maphash.Hash // of the other body so far
	missing int          // bytes of the part that the other body has not reached
}

// FitsHead reports whether the headers of the other response allow this. length is that of its body; negative: unknown.
func (b *Beginning) FitsHead(h *http1.Response, length int64) bool {
	tag, _ := h.Field("etag", 0)
	coding, _ := h.Field("content-encoding", 0)
	return h.Status == 200 && encodingOf(coding) == 0 && bytes.Equal(tag, b.tag) && (b.length < 0 || length == b.length)
}

// Skip returns what the client lacks of the next piece of the other body. ok is false if that has begun in another way.
func (b *Beginning) Skip(piece []byte) (rest []byte, ok bool) {
	n := min(len(piece), b.missing)
	if n == 0 {
		return piece, true
	}
	b.hash.Write(piece[:n])
	b.missing -= n
	return piece[n:], b.missing > 0 || b.hash.Sum64() == b.sum
}

// IsPassed reports whether the other body has been as long as the part.
func (b *Beginning) IsPassed() bool { return b.missing == 0 }
