package proxy

import (
	"bytes"
	"slices"
	"testing"
)

func TestFramesFindTheirEnds(t *testing.T) {
	payload := func(n int) []byte { return bytes.Repeat([]byte{0x88}, n) }
	all := [][]byte{
		{0x89, 0},
		slices.Concat([]byte{0x01, 5}, payload(5)),
		slices.Concat([]byte{0x80, 0x80 | 125}, payload(4+125)),
		slices.Concat([]byte{0x82, 126, 1, 0}, payload(256)),
		slices.Concat([]byte{0x82, 0x80 | 127, 0, 0, 0, 0, 0, 1, 0, 0}, payload(4+1<<16)),
		closeFrame(accessEnded),
		maskedCloseFrame(),
	}
	for _, size := range []int{1, 3, 1000, 1 << 20} {
		var f frames
		for i, frame := range all {
			left := uint64(len(frame))
			for piece := range slices.Chunk(frame, size) {
				f.pass(piece)
				if left -= uint64(len(piece)); f.missing() > left || (f.missing() == 0) != (left == 0) {
					t.Fatalf("frame %d in pieces of %d: %d bytes are left, not %d", i, size, left, f.missing())
				}
			}
			if f.isClosed != (frame[0] == 0x88) {
				t.Fatalf("after frame %d, closed is %t", i, f.isClosed)
			}
		}
	}
}
