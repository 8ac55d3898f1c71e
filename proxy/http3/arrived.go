package http3

import (
	"io"
	"slices"
	"sync"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/qlogwriter"
)

// quic-go keeps each piece of a stream by itself until it is read, and its windows count only the bytes. A client with small
// pieces needs over a hundred times as much memory, also on streams that carry no request, or whose request has ended. Only the
// events of quic-go tell this.

const (
	pieceMemory = 176 // what quic-go needs beside the data of a piece
	// From pooledMin bytes on, a piece has a buffer for a whole packet.
	pooledMin, pooledMemory = 128, 1536
	// runMemory is how exactly the memory of a stream is known, and wakeMemory how much can arrive before the owner learns it.
	runMemory, wakeMemory = 16 << 10, 64 << 10
)

// arrived estimates the memory of what a client has sent, and Jetway has not read. It is the qlogwriter.Trace of a connection.
type arrived struct {
	wake       func()
	streamsMax int64 // how many requests the client may begin at first

	mu               sync.Mutex // guards all below, and the pieces
	streams          map[quic.StreamID]*pieces
	accepted         quic.StreamID // the requests below it have been in streams
	memory, reported int64
	consumed         int64   // bytes that Jetway has read and no longer keeps
	ended            int64   // requests
	left             []int64 // memory of those with unread pieces that quic-go may still have, sorted
}

// pieces is what waits of one stream.
type pieces struct {
	read int64 // offset
	runs []run
}

// run is the memory of some pieces, which is free when the stream is read up to end.
type run struct{ end, memory int64 }

func (a *arrived) AddProducer() qlogwriter.Recorder { return a }
func (a *arrived) Close() error                     { return nil }

// RecordEvent implements qlogwriter.Recorder.
func (a *arrived) RecordEvent(event qlogwriter.Event) {
	switch packet := event.(type) {
	case qlog.PacketReceived:
		if a.add(packet.Frames) {
			a.wake()
		}
	case qlog.PacketSent:
		for _, f := range packet.Frames {
			if more, ok := f.Frame.(*qlog.MaxStreamsFrame); ok { // only requests are replaced
				a.noteForgotten(int64(more.MaxStreamNum) - a.streamsMax)
			}
		}
	}
}

// add counts the frames of a packet, and reports whether the owner must learn it now.
func (a *arrived) add(frames []qlog.Frame) (isMuch bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range frames {
		switch f := f.Frame.(type) {
		case *qlog.CryptoFrame:
			a.memory += pieceMemory
		case *qlog.StreamFrame:
			a.addLocked(f)
		}
	}
	if isMuch = a.memory > a.reported+wakeMemory; isMuch {
		a.reported = a.memory
	}
	return isMuch
}

func (a *arrived) addLocked(f *qlog.StreamFrame) {
	p, end := a.ofLocked(f.StreamID), f.Offset+f.Length
	if p == nil || f.Length == 0 || end <= p.read {
		return
	}
	memory := pieceMemory + f.Length
	if f.Length >= pooledMin {
		memory = pieceMemory + pooledMemory
	}
	if n := len(p.runs); n == 0 || p.runs[n-1].memory >= runMemory {
		p.runs = append(p.runs, run{})
	}
	last := &p.runs[len(p.runs)-1]
	last.end, last.memory, a.memory = max(last.end, end), last.memory+memory, a.memory+memory
}

// ofLocked returns the pieces of a stream; nil: its request has ended, so quic-go drops new ones.
func (a *arrived) ofLocked(id quic.StreamID) *pieces {
	p := a.streams[id]
	if p == nil && (!isRequest(id) || id >= a.accepted) {
		p = new(pieces)
		a.streams[id] = p
	}
	return p
}

func isRequest(id quic.StreamID) bool { return id%4 == 0 } // RFC 9000, 2.1

// accept returns the pieces of a new stream. Requests must come in their order.
func (a *arrived) accept(id quic.StreamID) *pieces {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.ofLocked(id)
	if isRequest(id) {
		a.accepted = id + 1
	}
	return p
}

// consume notes that Jetway has read more of a stream, and no longer keeps it.
func (a *arrived) consume(p *pieces, n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.consumed += n
	for p.read += n; len(p.runs) > 0 && p.runs[0].end <= p.read; p.runs = p.runs[1:] {
		a.memory -= p.runs[0].memory
	}
}

// end notes that a request is not read any more. Its rest stays in quic-go until the client has agreed to the end.
func (a *arrived) end(id quic.StreamID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p, memory := a.streams[id], int64(0)
	for _, r := range p.runs {
		memory += r.memory
	}
	delete(a.streams, id)
	if a.ended, p.runs = a.ended+1, nil; memory > 0 {
		i, _ := slices.BinarySearch(a.left, memory)
		a.left = slices.Insert(a.left, i, memory)
	}
}

// noteForgotten notes how many requests quic-go has forgotten in all. It does not say which ones, so the largest stay.
func (a *arrived) noteForgotten(n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for ; int64(len(a.left)) > max(a.ended-n, 0); a.left = a.left[1:] {
		a.memory -= a.left[0]
	}
}

// report returns the memory, and how many bytes Jetway has read in all.
func (a *arrived) report() (memory, consumed int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reported = a.memory
	return a.memory, a.consumed
}

// consumer reads a stream that carries no request.
type consumer struct {
	stream  io.Reader
	arrived *arrived
	pieces  *pieces
}

func (c consumer) Read(b []byte) (int, error) {
	n, err := c.stream.Read(b)
	c.arrived.consume(c.pieces, int64(n))
	return n, err
}
