package cache

import (
	"bytes"
	"io"
	"runtime"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	brotli "github.com/molecule-man/go-brrr"
)

// lender is a Budget that notes its largest loan.
type lender struct{ limit, lent, most int64 }

func (l *lender) ReleaseMemory(n int64) { l.lent -= n }

func (l *lender) ReserveMemory(n int64) bool {
	if l.lent+n > l.limit {
		return false
	}
	l.lent += n
	l.most = max(l.most, l.lent)
	return true
}

// TestUnpackingStaysInBudget: it allocates no more than it has reserved, and does not begin without.
func TestUnpackingStaysInBudget(t *testing.T) {
	plain := append(bytes.Repeat([]byte(`{"id":1,"name":"x"},`), 300_000), "secret-12345"...)
	for name, pack := range map[string]func(io.Writer) (io.WriteCloser, error){
		"gzip":    func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil },
		"deflate": func(w io.Writer) (io.WriteCloser, error) { return zlib.NewWriter(w), nil },
		"zstd":    func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w, zstd.WithWindowSize(1<<20)) },
		"br": func(w io.Writer) (io.WriteCloser, error) {
			return brotli.NewWriterOptions(w, 1, brotli.WriterOptions{LGWin: 20})
		},
	} {
		var packed bytes.Buffer
		w, err := pack(&packed)
		if err != nil {
			t.Fatal(err)
		}
		w.Write(plain)
		w.Close()
		budget, e := &lender{}, &entry{body: packed.Bytes(), encoding: encodingOf([]byte(name))}
		v := &Visit{Request: Request{Store: NewStore(budget), Options: &Options{MaxBody: 8 << 20}}}
		search := &echoSearch{values: []echo{{name: "there", value: []byte("secret-12345")}, {name: "missing", value: []byte("secret-54321")}}}
		if v.searchBody(e, search) {
			t.Errorf("%s: it is unpacked without memory", name)
		}
		budget.limit = 4 << 20
		var from, to runtime.MemStats
		runtime.ReadMemStats(&from)
		ok := v.searchBody(e, search)
		runtime.ReadMemStats(&to)
		if used := int64(to.TotalAlloc - from.TotalAlloc); !ok || len(search.names) != 1 || search.names[0] != "there" || used > budget.most || budget.lent != 0 {
			t.Errorf("%s: %v, found %v with %d bytes, budget %+v", name, ok, search.names, used, budget)
		}
	}
}
