// Package journal writes lines to a file, a named pipe or standard output. A Writer
// never blocks the goroutines that log, and a Direct only for a moment.
//
// A Writer collects lines in a few buffers in memory, and one goroutine writes them.
// If writing is stuck, for example because the disk is full or no process reads
// the pipe, it drops the lines that do not fit in the buffers and counts them.
//
// A Writer owns its file, which can change while it runs. Run writes until its
// context ends and starts nothing else. Lines of one producer keep their order.
// Lines of different producers can be out of order by up to FlushEvery.
package journal

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/files"
)

const (
	// FlushEvery is the longest time until a line is written, if the file accepts
	// it.
	FlushEvery = 200 * time.Millisecond
	// LineSizeMax is the largest size of a line in bytes. Longer ones are dropped.
	LineSizeMax = 32 << 10
	// bufferSize is the size of one buffer. A buffer is written when it is full,
	// or after FlushEvery. It is large because waking the writing goroutine costs
	// as much as formatting some hundred lines, and because the kernel then uses
	// larger pages.
	bufferSize = 256 << 10
	// buffersMax is the largest number of buffers. They are allocated when they
	// are needed.
	buffersMax = 16
	// lineSpaceMin is the free space that a buffer needs for a new line.
	lineSpaceMin = 2 << 10
	// shardsMax is the largest number of shards. Producers are spread over them,
	// so that two rarely wait for each other. It is a power of two, like the
	// actual number.
	shardsMax = 8
	// stopTimeout is how long Run waits for a stuck file when it ends.
	stopTimeout = 2 * time.Second
)

// Writer writes one journal. It is safe for concurrent use.
type Writer struct {
	shards       []shard
	buffers      buffers
	bufferQueued chan struct{} // there is a full buffer
	flushDue     chan struct{} // also if the target has changed

	mu      sync.Mutex // guards all below
	current target     // where Run writes
	next    target     // where it will write next
	hasNext bool       // next is set

	linesLost, failures atomic.Uint64 // lost: lines that could not be written
	failing             atomic.Bool
	cutFile             io.Writer // it ends within a line; only for Run
}

// shard is the buffer of some of the producers.
type shard struct {
	mu             sync.Mutex // guards all below
	buf            []byte     // nil: no buffer
	lines, dropped uint64
	_              [80]byte // keeps shards in different cache lines
}

// Stats are the counters of a journal.
type Stats struct {
	Lines    uint64 // accepted lines
	Dropped  uint64 // lost lines: the buffers were full, or writing failed
	Failures uint64 // failed writes
	Failing  bool   // the last write failed
}

// New returns a Writer without a file. It discards all lines until Prepare and
// commit.
func New() *Writer {
	n := 1 // number of shards: at least one for each goroutine that can run at the same time
	for n < min(runtime.GOMAXPROCS(0), shardsMax) {
		n *= 2
	}
	return &Writer{shards: make([]shard, n), bufferQueued: make(chan struct{}, 1), flushDue: make(chan struct{}, 1)}
}

// Prepare opens a file for appending, and creates it if necessary. An empty
// path means no file. A named pipe does not need a reader. The Writer uses the
// file after commit; the caller must call either commit or abort, exactly once.
// Neither waits for the old file.
func (w *Writer) Prepare(path string) (commit, abort func(), err error) {
	if w.Path() == path {
		return func() {}, func() {}, nil
	}
	t := target{path: path}
	if path != "" {
		if t.file, err = open(path); err != nil {
			return nil, nil, err
		}
	}
	return func() { w.setNext(t) }, func() { t.close() }, nil
}

// setNext makes Run write to t from now on.
func (w *Writer) setNext(t target) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasNext {
		w.next.close()
	}
	w.next, w.hasNext = t, true
	w.current.setWriteDeadline(time.Now().Add(FlushEvery))
	w.FlushSoon()
}

// FlushSoon makes Run write all lines now. It does not wait for this.
func (w *Writer) FlushSoon() {
	select {
	case w.flushDue <- struct{}{}:
	default: // Run has been woken already
	}
}

// Reopen opens the file again, after log rotation has moved it away. If this
// fails, the Writer keeps using the old file. A file that is still there stays open,
// because a change drops the lines that wait for the reader of a pipe.
func (w *Writer) Reopen() error {
	t := w.latest()
	if f, isFile := t.file.(*os.File); t.path == "" || t.path == Stdout || isFile && isPathOf(t.path, f) {
		return nil
	}
	f, err := open(t.path)
	if err == nil {
		w.setNext(target{t.path, f})
	}
	return err
}

// Path returns the current or next path of the journal.
func (w *Writer) Path() string { return w.latest().path }

func (w *Writer) latest() target {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasNext {
		return w.next
	}
	return w.current
}

// Stats returns the current counters.
func (w *Writer) Stats() Stats {
	st := Stats{Dropped: w.linesLost.Load(), Failures: w.failures.Load(), Failing: w.failing.Load()}
	for i := range w.shards {
		sh := &w.shards[i]
		sh.mu.Lock()
		st.Lines += sh.lines
		st.Dropped += sh.dropped
		sh.mu.Unlock()
	}
	return st
}

// IsStuck reports whether all buffers are in use, because the file takes no data.
func (w *Writer) IsStuck() bool {
	w.buffers.mu.Lock()
	defer w.buffers.mu.Unlock()
	return w.buffers.allocated == buffersMax && len(w.buffers.idle) == 0
}

// Append adds a line, which must end with a newline. It copies line and never
// waits for the file. It returns false if there is no room. producer selects a
// shard; any number is possible. Lines of the same producer keep their order.
func (w *Writer) Append(producer uint32, line []byte) bool {
	l, b, ok := w.Begin(producer)
	if !ok {
		return false
	}
	defer l.Release()
	return l.Commit(append(b, line...))
}

// Line is a line that its producer formats directly in the buffer: Begin,
// Commit, Release.
type Line struct {
	w  *Writer
	sh *shard
}

// Begin returns an empty slice for one line. Append the line immediately,
// because other producers of the same shard wait until Release. The caller must
// always call Release. If ok is false, there is no room; the line counts as
// dropped, and Release must not be called. If the line does not fit, append may
// allocate a new slice.
func (w *Writer) Begin(producer uint32) (l Line, b []byte, ok bool) {
	sh := &w.shards[producer&uint32(len(w.shards)-1)]
	sh.mu.Lock()
	if cap(sh.buf)-len(sh.buf) < lineSpaceMin && !w.nextBufferLocked(sh) {
		sh.dropped++
		sh.mu.Unlock()
		return l, nil, false
	}
	return Line{w, sh}, sh.buf[len(sh.buf):], true
}

// Commit adds the line that was appended to the slice from Begin. The line must
// end with a newline. Call it at most once. It returns false if the line was
// dropped.
func (l Line) Commit(b []byte) bool {
	sh := l.sh
	grown := cap(b) != cap(sh.buf)-len(sh.buf)
	if len(b) > LineSizeMax || grown && !l.w.nextBufferLocked(sh) {
		sh.dropped++
		return false
	}
	if grown {
		sh.buf = append(sh.buf, b...)
	} else {
		sh.buf = sh.buf[:len(sh.buf)+len(b)]
	}
	sh.lines++
	return true
}

// Release lets other producers of the shard continue.
func (l Line) Release() { l.sh.mu.Unlock() }

// nextBufferLocked passes the buffer of a shard to the writing goroutine and
// replaces it with an empty one. It returns false if there is none.
func (w *Writer) nextBufferLocked(sh *shard) bool {
	next, ok := w.buffers.takeIdle()
	if !ok {
		return false
	}
	if sh.buf != nil {
		w.buffers.enqueue(sh.buf)
		select {
		case w.bufferQueued <- struct{}{}:
		default: // the goroutine is awake, or will be
		}
	}
	sh.buf = next
	return true
}

// buffers has the buffers that no shard uses.
type buffers struct {
	mu        sync.Mutex // guards all below
	idle      [][]byte   // the latest one is last and is used first, because it is still in the CPU cache
	queued    [][]byte   // to be written, oldest first
	allocated int
}

// takeIdle returns an empty buffer. It returns false if all are in use.
func (f *buffers) takeIdle() ([]byte, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.idle); n > 0 {
		b := f.idle[n-1]
		f.idle = f.idle[:n-1]
		return b, true
	}
	if f.allocated == buffersMax {
		return nil, false
	}
	f.allocated++
	return make([]byte, 0, bufferSize), true
}

// enqueue adds a buffer to be written.
func (f *buffers) enqueue(b []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queued = append(f.queued, b)
}

// queuedCount returns the number of buffers to be written.
func (f *buffers) queuedCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.queued)
}

// dequeue returns the next buffer to be written. There must be one.
func (f *buffers) dequeue() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.queued[0]
	f.queued = slices.Delete(f.queued, 0, 1)
	return b
}

func (f *buffers) addIdle(b []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.idle = append(f.idle, b[:0])
}

// Run writes until ctx ends. Then it writes the rest and closes the file. It
// calls report with an error when writing begins to fail, and with nil when it
// works again. Run must be called only once.
func (w *Writer) Run(ctx context.Context, report func(errOrNil error)) error {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.writeLoop(ctx, report)
	}()
	<-ctx.Done()
	stop := time.NewTimer(stopTimeout)
	defer stop.Stop()
	select {
	case <-ended:
		return nil
	case <-stop.C:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current.setWriteDeadline(time.Unix(1, 0))
	return fmt.Errorf("cannot write the end of log %q: the file or pipe accepts no data; the last lines are lost", w.current.path)
}

func (w *Writer) writeLoop(ctx context.Context, report func(error)) {
	tick := time.NewTicker(FlushEvery)
	defer tick.Stop()
	w.switchFile()
	for {
		select {
		case <-w.bufferQueued:
			w.writeQueuedBuffers(report)
		case <-tick.C:
			w.writeAll(report)
		case <-w.flushDue:
			w.mu.Lock()
			switches := w.hasNext
			w.mu.Unlock()
			if w.writeAll(report); switches || w.failing.Load() { // earlier lines belong to the old file, if it takes them
				w.switchFile()
			}
		case <-ctx.Done():
			w.writeAll(report)
			w.switchFile()
			w.mu.Lock()
			loses := w.current.closeLosesLines()
			if w.mu.Unlock(); loses {
				report(fmt.Errorf("nobody reads the pipe %q, so the lines in it are lost", w.current.path))
			}
			return
		}
	}
}

// switchFile changes to the file that was set by setNext.
func (w *Writer) switchFile() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.hasNext {
		return
	}
	w.current.close()
	w.current, w.next, w.hasNext = w.next, target{}, false
	if w.current.endsWithinLine() {
		w.cutFile = w.current.file
	}
}

// writeAll writes all lines that have been collected.
func (w *Writer) writeAll(report func(error)) {
	for i := range w.shards {
		sh := &w.shards[i]
		sh.mu.Lock()
		if len(sh.buf) > 0 {
			w.buffers.enqueue(sh.buf)
			sh.buf = nil
		}
		sh.mu.Unlock()
	}
	w.writeQueuedBuffers(report)
}

// writeQueuedBuffers writes the buffers that are full now.
func (w *Writer) writeQueuedBuffers(report func(error)) {
	for range w.buffers.queuedCount() {
		b := w.buffers.dequeue()
		w.writeBuffer(b, report)
		w.buffers.addIdle(b)
	}
}

// writeBuffer writes b. It counts the lines that could not be written as lost.
func (w *Writer) writeBuffer(b []byte, report func(error)) {
	if w.current.file == nil { // only this goroutine changes it
		w.switchFile()
	}
	if w.current.file == nil || len(b) == 0 {
		return
	}
	n, err := 0, w.replaceIfDeleted()
	to := w.current
	if err == nil {
		n, err = w.writeLines(to.file, b)
	}
	if err != nil {
		w.failures.Add(1)
		w.linesLost.Add(countLines(b[n:]))
	}
	if failing := err != nil; failing != w.failing.Swap(failing) {
		if failing {
			err = fmt.Errorf("cannot write log %q: %w", to.path, withoutPath(err))
		}
		report(err)
	}
}

// replaceIfDeleted opens the path again if nobody can read the lines any more, as after a deployment has removed the file.
func (w *Writer) replaceIfDeleted() error {
	f, isFile := w.current.file.(*os.File)
	if !isFile || !files.IsDeleted(f) || isPathOf(w.current.path, f) {
		return nil
	}
	next, err := open(w.current.path)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.current.close()
		w.current.file = next
	}
	return err
}

// writeLines takes back a line that a full disk has cut off. If it cannot, it ends that line later, so that it does not spoil the next one.
func (w *Writer) writeLines(file io.Writer, b []byte) (int, error) {
	if w.cutFile == file {
		if _, err := file.Write([]byte{'\n'}); err != nil {
			return 0, err
		}
		w.cutFile = nil
	}
	n, err := write(file, b)
	if cut := n - bytes.LastIndexByte(b[:n], '\n') - 1; cut > 0 && !takeBack(file, cut) {
		w.cutFile = file
	}
	return n, err
}

func countLines(b []byte) (n uint64) {
	for _, c := range b {
		if c == '\n' {
			n++
		}
	}
	return n
}
