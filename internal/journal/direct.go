package journal

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// directPatience is how long a line of a Direct can keep its producer waiting.
	directPatience = time.Second
	// directBacklogMax is how many bytes can wait for a reader that has stalled.
	directBacklogMax = 1 << 20
)

// Direct is for the log on standard error, whose lines must be written before the process can end. So unlike a Writer, it
// waits for each line. But once that takes too long, nobody waits until the reader has caught up.
type Direct struct {
	out    io.Writer
	report func(dropped int)

	mu       sync.Mutex   // guards all below
	backlog  []directLine // while there is one, a goroutine writes the first
	size     int          // of the backlog, in bytes
	isBehind bool
}

type directLine struct {
	text         []byte
	written      chan struct{}
	droppedAfter int
}

// NewDirect returns a Direct that gives out one line at a time. Where lines are missing, it calls report, which may write to out.
func NewDirect(out io.Writer, report func(dropped int)) *Direct {
	return &Direct{out: out, report: report}
}

// Write takes one line. It never fails, because there is no other place for its errors.
func (d *Direct) Write(line []byte) (int, error) {
	if written := d.add(line); written != nil {
		select {
		case <-written:
		case <-time.After(directPatience):
			d.mu.Lock()
			d.isBehind = len(d.backlog) > 0
			d.mu.Unlock()
		}
	}
	return len(line), nil
}

// add returns what the producer must wait for; nil: nothing.
func (d *Direct) add(text []byte) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isBehind && d.size+len(text) > directBacklogMax {
		d.backlog[len(d.backlog)-1].droppedAfter++
		return nil
	}
	line := directLine{text: bytes.Clone(text), written: make(chan struct{})}
	if d.backlog, d.size = append(d.backlog, line), d.size+len(text); len(d.backlog) == 1 {
		go d.writeBacklog()
	}
	if d.isBehind {
		return nil
	}
	return line.written
}

func (d *Direct) writeBacklog() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.backlog) > 0 {
		line := d.backlog[0]
		d.mu.Unlock()
		d.out.Write(line.text)
		d.mu.Lock()
		for d.backlog[0].droppedAfter > 0 {
			dropped := d.backlog[0].droppedAfter
			d.backlog[0].droppedAfter = 0
			d.mu.Unlock()
			d.report(dropped)
			d.mu.Lock()
		}
		d.backlog, d.size = d.backlog[1:], d.size-len(line.text)
		close(line.written)
	}
	d.backlog, d.isBehind = nil, false
}
