package journal

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDirectWritesBeforeItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		d, want := NewDirect(&out, nil), ""
		for _, line := range []string{"a\n", strings.Repeat("b", 2*directBacklogMax) + "\n", "c\n"} {
			io.WriteString(d, line)
			if want += line; out.String() != want {
				t.Fatalf("%d of %d bytes are written", out.Len(), len(want))
			}
		}
	})
}

func TestDirectWithStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = directBacklogMax / 1024
		r, w := io.Pipe()
		d, lines := NewDirect(w, func(dropped int) { fmt.Fprintln(w, "dropped", dropped) }), bufio.NewScanner(r)
		want := func(line string) {
			t.Helper()
			if lines.Scan(); strings.TrimSpace(lines.Text()) != line {
				t.Fatalf("got %q, want %q", lines.Text(), line)
			}
		}
		for range 2 { // once the reader has caught up, all is as before
			began := time.Now()
			for i := range kept + 7 {
				fmt.Fprintf(d, "%1023d\n", i)
			}
			if waited := time.Since(began); waited != directPatience {
				t.Fatalf("the producer has waited %v", waited)
			}
			for i := range kept {
				want(fmt.Sprint(i))
			}
			want("dropped 7")
			synctest.Wait()
		}
	})
}
