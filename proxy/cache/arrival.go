package cache

import (
	"hash/maphash"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file lets clients read a body that a member is still sending. The fetch waits for none of them, not even for its own.

// arrival is the body of an entry on its way. The Visit that fetches it writes, and each client has a Reader.
type arrival struct {
	entry  *entry // the fetch and each Reader are its users
	since  moment
	length int64        // negative: unknown
	others atomic.Int32 // Readers beside that of the fetch

	mu       sync.Mutex // guards all below
	body     []byte
	offer    *entry // has the headers, and says which requests it suits so far; nil: none
	offered  int    // how much of body these may read
	ended    bool
	complete bool
	changed  chan struct{} // closed by the next change; nil: no Reader waits
}

func (a *arrival) change(do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	if do(); a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// Relay is a writer of a body that can also take it from a Reader, without waiting for its client. It closes the Reader, and
// what it gets by Write comes after all of that.
type Relay interface {
	Relay(*Reader)
}

// beginArrival keeps the body back from the client, which reads it like the others.
func (v *Visit) beginArrival() {
	v.arrival = &arrival{entry: v.next, since: v.since, length: v.length}
	v.unsent = v.newReader(v.arrival)
	v.flight.arrival.Store(v.arrival)
	// A compressed body hides what it repeats of the request. One without a length or a time of the member may never end.
	if e := v.next; e.status == 200 && e.encoding == 0 && (v.length >= 0 || !e.isByTTL) {
		v.echoes = v.newEchoSearch()
		v.echoes.look(e.head)
	}
}

// publish lets the Readers have the body so far. Other clients get only what is known to repeat nothing of this request that theirs
// lacks.
func (v *Visit) publish(complete bool) {
	e, a, s := v.next, v.arrival, v.echoes
	offer, offered := a.offer, 0 // only this goroutine changes them
	if s != nil {
		for ; v.searched < len(e.body); v.searched = min(v.searched+pieceSize, len(e.body)) {
			s.look(e.body[max(v.searched-s.longest(), 0):min(v.searched+pieceSize, len(e.body))])
		}
		if offered = len(e.body); !complete {
			offered -= s.begun(e.body)
		}
		if s.hasID {
			offer = nil
		} else if vary := v.varyWith(e, s); offer == nil || !slices.Equal(vary, offer.vary) {
			offer = &entry{key: e.key, hash: e.hash, alias: e.alias, shared: e.shared, status: e.status, head: e.head, policy: e.policy}
			v.setVariant(offer, vary)
		}
	}
	a.change(func() {
		a.body, a.offer, a.offered, a.ended, a.complete = e.body, offer, max(offered, a.offered), complete, complete
	})
}

// catchUp gives the client what was kept back from it, unless the Relay has that.
func (v *Visit) catchUp() (err error) {
	if r := v.unsent; r != nil {
		v.unsent = nil
		defer r.Close()
		_, err = v.to.Write(r.arrival.body)
	}
	return err
}

func (v *Visit) closeReaders() {
	for _, r := range [...]*Reader{v.unsent, v.Reader} {
		if r != nil {
			r.Close()
		}
	}
	v.unsent, v.Reader = nil, nil
}

// follow reports whether the client gets the response of a flight as it arrives, and sets Reader then.
func (v *Visit) follow(f *flight, now time.Time) bool {
	a := f.arrival.Load()
	if a == nil || v.isPartial || v.IsCall || string(v.Head.Method) != "GET" {
		return false
	}
	a.mu.Lock()
	e := a.offer
	if a.ended || e == nil {
		a.mu.Unlock()
		return false
	}
	r := v.newReader(a)
	a.mu.Unlock()
	a.others.Add(1)
	r.visit, r.suited = v, e
	if !v.suits(e) || e.overdue(now) >= 0 || v.Store.isOutdated(e, a.since) {
		r.Close()
		return false
	}
	v.letGo()
	v.Result, v.entry, v.Reader = Collapsed, e, r
	return true
}

// Reader is the place of one client in a body that arrives. It is for one goroutine at a time.
type Reader struct {
	arrival *arrival
	store   *Store
	visit   *Visit // nil: it is that of the fetch
	suited  *entry // the last offer that has suited visit
	read    int
	closed  bool
}

func (v *Visit) newReader(a *arrival) *Reader {
	a.entry.users.Add(1)
	return &Reader{arrival: a, store: v.Store}
}

// Length returns that of the whole body; negative: it is unknown.
func (r *Reader) Length() int64 { return r.arrival.length }

// Next returns up to max bytes, or else a channel that is closed when it is worth calling again. The error is io.EOF after the whole
// body, and io.ErrUnexpectedEOF if this client gets no more of it.
func (r *Reader) Next(max int) (piece []byte, more <-chan struct{}, err error) {
	a := r.arrival
	a.mu.Lock()
	defer a.mu.Unlock()
	end := len(a.body)
	if r.visit != nil {
		if a.offer != r.suited && (a.offer == nil || !r.visit.suits(a.offer)) {
			return nil, nil, io.ErrUnexpectedEOF
		}
		r.suited, end = a.offer, a.offered
	}
	switch piece = a.body[r.read:min(r.read+max, end)]; {
	case len(piece) > 0:
		r.read += len(piece)
		return piece, nil, nil
	case a.complete:
		return nil, nil, io.EOF
	case a.ended:
		return nil, nil, io.ErrUnexpectedEOF
	case a.changed == nil:
		a.changed = make(chan struct{})
	}
	return nil, a.changed, nil
}

// IsShared reports whether other clients read the body of this fetch. Any goroutine can call it.
func (r *Reader) IsShared() bool { return r.arrival.others.Load() > 0 }

// EndFetch tells all Readers that no more comes. Any goroutine can call it.
func (r *Reader) EndFetch() { r.arrival.change(func() { r.arrival.ended = true }) }

// Close gives the memory back, if no other client or the Store needs it.
func (r *Reader) Close() {
	if r.closed {
		return
	}
	if r.closed = true; r.visit != nil {
		r.arrival.others.Add(-1)
	}
	r.store.letGo(r.arrival.entry)
}

// Resume closes a Reader that has ended too early, and makes its Visit a miss. The client must get the rest from a response that
// begins in the same way.
func (r *Reader) Resume() *Beginning {
	a, v := r.arrival, r.visit
	b := &Beginning{length: a.length, tag: slices.Clone(r.suited.header("etag")), missing: r.read}
	a.mu.Lock()
	read := a.body[:r.read]
	a.mu.Unlock()
	b.sum = maphash.Bytes(b.hash.Seed(), read)
	r.Close()
	v.Result, v.entry, v.Reader, v.askedAt, v.since = Miss, nil, nil, time.Now(), v.Store.now()
	return b
}
