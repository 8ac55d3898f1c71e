package cache

import (
	"bytes"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	brotli "github.com/molecule-man/go-brrr"
)

// plainBody returns the body without its compression. Only there can one see whether it repeats a part of the request. ok
// is false if that is not possible within limit bytes.
func (e *entry) plainBody(limit int64) (_ []byte, ok bool) {
	var in io.Reader
	switch packed := bytes.NewReader(e.body); e.encoding {
	case encodingOf([]byte("gzip")):
		if r, err := gzip.NewReader(packed); err == nil {
			in = r
		}
	case encodingOf([]byte("deflate")):
		if r, err := zlib.NewReader(packed); err == nil {
			in = r
		}
	case encodingOf([]byte("br")):
		in = brotli.NewReader(packed)
	case encodingOf([]byte("zstd")):
		if r, err := zstd.NewReader(packed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20)); err == nil {
			defer r.Close()
			in = r
		}
	}
	if in == nil {
		return e.body, e.encoding == 0
	}
	plain, err := io.ReadAll(io.LimitReader(in, limit+1))
	return plain, err == nil && int64(len(plain)) <= limit
}
