package journal

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"jetway/test/harness"
)

// sink is a test file. It accepts data only while it is open.
type sink struct {
	mu   sync.Mutex // guards all
	buf  bytes.Buffer
	fail error
	gate chan struct{} // nil: it accepts everything
}

func (s *sink) Write(p []byte) (int, error) {
	if s.gate != nil {
		<-s.gate
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		return 0, s.fail
	}
	return s.buf.Write(p)
}

func (s *sink) Close() error { return nil }

func (s *sink) lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Split(strings.TrimSuffix(s.buf.String(), "\n"), "\n")
}

func writerTo(path string, s *sink) *Writer {
	w := New()
	w.setNext(target{path, s})
	return w
}

func TestLinesComeWholeAndInOrder(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := &sink{}
	w := writerTo("x", s)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- w.Run(ctx, func(error) {}) }()
	const producers, each = 16, 5000
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			for i := range each {
				line := fmt.Appendf(nil, "%d %d %s\n", p, i, strings.Repeat("x", i%50))
				for !w.Append(uint32(p), line) {
					time.Sleep(time.Millisecond) // a real producer drops the line
				}
			}
		})
	}
	wg.Wait()
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	next := map[int]int{}
	for _, l := range s.lines() {
		var p, i int
		var pad string
		fmt.Sscanf(l, "%d %d %s", &p, &i, &pad)
		if next[p] != i || len(pad) != i%50 {
			t.Fatalf("line %q: want number %d of producer %d", l, next[p], p)
		}
		next[p]++
	}
	if st := w.Stats(); len(next) != producers || st.Lines != producers*each {
		t.Fatalf("%d producers, %+v", len(next), st)
	}
}

// TestStuckSink: if the file accepts no data, lines are lost, but producers do
// not wait.
func TestStuckSink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sink{gate: make(chan struct{})}
		w := writerTo("x", s)
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error)
		go func() { done <- w.Run(ctx, func(error) {}) }()
		time.Sleep(time.Second)
		line := []byte(strings.Repeat("y", 999) + "\n")
		taken := 0
		for i := range 20000 {
			if w.Append(uint32(i), line) {
				taken++
			}
		}
		if max := (buffersMax + 1) * bufferSize / len(line); taken > max || taken < max/2 {
			t.Fatalf("%d lines taken while stuck, want at most %d", taken, max)
		}
		if st := w.Stats(); st.Dropped != uint64(20000-taken) || !w.IsStuck() {
			t.Fatalf("%+v, %d taken", st, taken)
		}
		close(s.gate)
		time.Sleep(time.Second)
		if w.IsStuck() || !w.Append(1, line) {
			t.Fatal("no room after the sink came back")
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := len(s.lines()); got != taken+1 {
			t.Fatalf("%d lines written, want %d", got, taken+1)
		}
	})
}

// TestStuckAtTheEnd: a stuck file delays the end only for a short time.
func TestStuckAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sink{gate: make(chan struct{})}
		w := writerTo("x", s)
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error)
		go func() { done <- w.Run(ctx, func(error) {}) }()
		w.Append(1, []byte("line\n"))
		time.Sleep(time.Second)
		began := time.Now()
		cancel()
		if err := <-done; err == nil || time.Since(began) != stopTimeout {
			t.Fatalf("%v after %s", err, time.Since(began))
		}
		close(s.gate)
	})
}

func TestReports(t *testing.T) {
	s := &sink{fail: errors.New("disk full")}
	w := writerTo("x.log", s)
	var said []string
	report := func(err error) { said = append(said, fmt.Sprint(err)) }
	w.switchFile()
	w.writeBuffer([]byte("a\nb\n"), report)
	w.writeBuffer([]byte("c\n"), report)
	s.fail = nil
	w.writeBuffer([]byte("d\n"), report)
	if got := strings.Join(said, "|"); got != `cannot write log "x.log": disk full|<nil>` {
		t.Fatalf("said %s", got)
	}
	if st := w.Stats(); st.Dropped != 3 || st.Failures != 2 || st.Failing {
		t.Fatalf("%+v", st)
	}
}

func TestReopen(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	w := New()
	commit, _, err := w.Prepare(path)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- w.Run(ctx, func(err error) { t.Error(err) }) }()
	w.Append(0, []byte("first\n"))
	harness.Eventually(t, "the first line", func() bool { b, _ := os.ReadFile(path); return string(b) == "first\n" })
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := w.Reopen(); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the new file", func() bool { _, err := os.Stat(path); return err == nil })
	harness.Eventually(t, "lines in the new file", func() bool { // lines of the last moment may still go to the old one
		w.Append(0, []byte("second\n"))
		b, _ := os.ReadFile(path)
		return strings.HasPrefix(string(b), "second\n")
	})
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(path + ".1"); !strings.HasPrefix(string(b), "first\n") {
		t.Fatalf("the old file holds %q", b)
	}
}

func TestDeletedFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	path, w := filepath.Join(dir, "access.log"), New()
	os.Mkdir(dir, 0o700)
	commit, _, err := w.Prepare(path)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	defer func() { w.current.close() }()
	f := func(line, want string, lost uint64) {
		t.Helper()
		w.Append(0, []byte(line))
		w.writeAll(func(error) {})
		if b, _ := os.ReadFile(path); string(b) != want || w.Stats().Dropped != lost {
			t.Errorf("after %q: %q, %+v", line, b, w.Stats())
		}
	}
	f("a\n", "a\n", 0)
	os.Remove(path)
	f("b\n", "b\n", 0)
	os.RemoveAll(dir)
	f("c\n", "", 1)
	os.Mkdir(dir, 0o700)
	f("d\n", "d\n", 1)
}

// TestChangeAwayFromStuckPipe: if no process reads the pipe, the journal can
// still change to another file.
func TestChangeAwayFromStuckPipe(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe, file := filepath.Join(dir, "pipe"), filepath.Join(dir, "file")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Skip(err)
	}
	w := New()
	use := func(path string) {
		commit, _, err := w.Prepare(path)
		if err != nil {
			t.Fatal(err)
		}
		commit()
	}
	use(pipe)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- w.Run(ctx, func(error) {}) }()
	line := []byte(strings.Repeat("z", 999) + "\n")
	for range 20000 {
		w.Append(0, line)
	}
	use(file)
	harness.Eventually(t, "lines in the file", func() bool { // the first ones may still go to the pipe
		w.Append(0, line)
		b, _ := os.ReadFile(file)
		return len(b) > 0
	})
	use("")
	harness.Eventually(t, "no path", func() bool { return w.Path() == "" })
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestPipeWithoutReader(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Skip(err)
	}
	w := New()
	commit, _, err := w.Prepare(path)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- w.Run(ctx, func(error) {}) }()
	line := []byte(strings.Repeat("z", 999) + "\n")
	for range 20000 { // much more than the pipe and the buffers can hold
		w.Append(0, line)
	}
	if w.Stats().Dropped == 0 {
		t.Fatal("nothing dropped though nobody reads")
	}
	r, err := os.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	go io.Copy(io.Discard, r)
	harness.Eventually(t, "room once somebody reads", func() bool { return w.Append(0, line) })
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	r.Close()
}

// TestReopenKeepsPipe: a rotation of other logs must not end the wait for a slow reader.
func TestReopenKeepsPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Skip(err)
	}
	w := New()
	commit, _, err := w.Prepare(path)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	w.switchFile()
	f := func(changes bool) {
		t.Helper()
		if err := w.Reopen(); err != nil || w.hasNext != changes {
			t.Errorf("the file changes: %t, %v", w.hasNext, err)
		}
		w.switchFile()
	}
	f(false)
	if err := errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)); err != nil {
		t.Fatal(err)
	}
	f(true)
	w.current.close()
}

// TestSharedPipe: in an upgrade, two processes write to one standard output.
func TestSharedPipe(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems keep shorter writes together")
	}
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Skip(err)
	}
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	const count = 1000
	lines := []string{strings.Repeat("a", 700) + "\n", strings.Repeat("b", 900) + "\n"}
	for _, line := range lines {
		f, err := open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		go New().writeLines(f, []byte(strings.Repeat(line, count)))
	}
	in := bufio.NewReader(pipe)
	for i := range count * len(lines) {
		if line, err := in.ReadString('\n'); !slices.Contains(lines, line) {
			t.Fatalf("line %d has %d bytes: %v", i, len(line), err)
		}
	}
	long := strings.Repeat("c", 9000) + "\n"
	want := long + lines[0] + long
	New().writeLines(pipe, []byte(want))
	got := make([]byte, len(want))
	if io.ReadFull(in, got); string(got) != want {
		t.Error("long lines have changed")
	}
}

// smallDisk takes only as many bytes as it has room for.
type smallDisk struct {
	sink
	text string
	room int
}

func (d *smallDisk) Write(p []byte) (int, error) {
	n := min(len(p), d.room)
	if d.text, d.room = d.text+string(p[:n]), d.room-n; n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func TestLineAfterFullDisk(t *testing.T) {
	w, disk := New(), &smallDisk{}
	w.current = target{"log", disk}
	for _, disk.room = range []int{6, 0, 99, 99} {
		w.writeBuffer([]byte("one\ntwo\n"), func(error) {})
	}
	if disk.text != "one\ntw\none\ntwo\none\ntwo\n" || w.Stats().Dropped != 3 {
		t.Errorf("%q, %+v", disk.text, w.Stats())
	}
}

func TestOpenSaysWhy(t *testing.T) {
	_, _, err := New().Prepare(filepath.Join(t.TempDir(), "no", "such", "dir"))
	if err == nil || !strings.Contains(err.Error(), "cannot open log") {
		t.Fatal(err)
	}
}

func TestAppendAllocatesNothing(t *testing.T) {
	w := writerTo("x", &sink{})
	line := []byte("a line\n")
	w.Append(0, line)
	if n := testing.AllocsPerRun(1000, func() { w.Append(0, line) }); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func BenchmarkAppend(b *testing.B) {
	w := writerTo("x", &sink{})
	ctx, cancel := context.WithCancel(context.Background())
	go w.Run(ctx, func(error) {})
	defer cancel()
	line := []byte(strings.Repeat("y", 399) + "\n")
	b.RunParallel(func(pb *testing.PB) {
		n := uint32(time.Now().UnixNano())
		for pb.Next() {
			n++
			w.Append(n, line)
		}
	})
}

// TestLinesMadeInPlace: a line can be formatted in the buffer. If it does not
// fit, it still arrives, unless it is too long. A producer that panics leaves
// no partial line.
func TestLinesMadeInPlace(t *testing.T) {
	s := &sink{}
	w := writerTo("x", s)
	w.switchFile()
	add := func(n int) (kept bool) {
		l, b, ok := w.Begin(3)
		if !ok {
			t.Fatal("no room")
		}
		defer l.Release()
		for range n - 1 {
			b = append(b, 'z')
		}
		return l.Commit(append(b, '\n'))
	}
	panics := func() {
		defer func() { recover() }()
		l, b, _ := w.Begin(3)
		defer l.Release()
		_ = append(b, "half"...)
		panic("a mistake")
	}
	var want []int
	for i := range 60 {
		n := i*617%LineSizeMax + 1
		if panics(); !add(n) {
			t.Fatalf("a line of %d bytes is dropped", n)
		}
		want = append(want, n-1)
	}
	if add(LineSizeMax + 1) {
		t.Fatal("too long a line is kept")
	}
	w.writeAll(func(err error) { t.Error(err) })
	var got []int
	for _, l := range s.lines() {
		if strings.Trim(l, "z") != "" {
			t.Fatalf("line %q", l)
		}
		got = append(got, len(l))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("lines of %d bytes, want %d", got, want)
	}
	if st := w.Stats(); st.Lines != 60 || st.Dropped != 1 {
		t.Fatalf("%+v", st)
	}
}

// TestWrittenInBatchesOrInTime: lines are written together, but not late.
func TestWrittenInBatchesOrInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sink{}
		w := writerTo("x", s)
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error)
		go func() { done <- w.Run(ctx, func(error) {}) }()
		synctest.Wait()
		line := []byte(strings.Repeat("y", 999) + "\n")
		written := func() int {
			synctest.Wait()
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.buf.Len()
		}
		for n := 0; n < bufferSize*9/10; n += len(line) {
			w.Append(0, line)
		}
		if n := written(); n > 0 {
			t.Fatalf("%d bytes are written before it is worth it", n)
		}
		for n := 0; n < bufferSize/4; n += len(line) {
			w.Append(0, line)
		}
		if n := written(); n < bufferSize-lineSpaceMin-len(line) {
			t.Fatalf("only %d bytes are written", n)
		}
		time.Sleep(FlushEvery + time.Millisecond)
		if n, all := written(), int(w.Stats().Lines)*len(line); n != all {
			t.Fatalf("%d of %d bytes are written in time", n, all)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// TestOwnerOfNewFile: root runs Jetway with the folder of the service. Only a new file goes to the user of the service.
func TestOwnerOfNewFile(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	const user = 12345
	dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other.log")
	if err := errors.Join(os.Chown(dir, user, user), os.WriteFile(filepath.Join(dir, "old.log"), nil, 0o640), os.Symlink(other, filepath.Join(dir, "link.log"))); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]uint32{"new.log": user, "old.log": 0, "link.log": 0} {
		f, err := open(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Sys().(*syscall.Stat_t).Uid != want {
			t.Errorf("%s does not belong to %d: %v", name, want, err)
		}
	}
}

func TestCutLineOfEarlierProcess(t *testing.T) {
	for before, want := range map[string]string{"": "new\n", "old\n": "old\nnew\n", "ol": "ol\nnew\n"} {
		path, w := filepath.Join(t.TempDir(), "log"), New()
		os.WriteFile(path, []byte(before), 0o600)
		commit, _, err := w.Prepare(path)
		if err != nil {
			t.Fatal(err)
		}
		commit()
		w.switchFile()
		w.writeLines(w.current.file, []byte("new\n"))
		w.current.close()
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
