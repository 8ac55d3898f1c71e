package cache

import (
	"bytes"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	brotli "github.com/molecule-man/go-brrr"
)

// plainBody returns the first bytes of the body without its compression, as far as that is possible. Only there can one see
// whether it repeats a part of the request.
func (e *entry) plainBody(limit int64) []byte {
	var in io.Reader
	switch packed := bytes.NewReader(e.body); e.encoding {
	case encodingOf([]byte("gzip")):
		if r, err := gzip.NewReader(packed); err == nil {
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
		return e.body
	}
	plain, _ := io.ReadAll(io.LimitReader(in, limit)) // a client could not read more either
	return plain
}
