package http2

import "sync"

// queue has data that has arrived but was not read, in buffers from a pool. So its
// memory follows the amount of data, and nothing moves.
type queue struct {
	pool  *sync.Pool // of *[]byte
	list  []*[]byte
	first [1]*[]byte // memory for list
	start int        // how much of the first buffer was read
	end   int        // how much of the last one is used
	size  int        // of the data
}

// write adds data.
func (q *queue) write(b []byte) {
	if q.size += len(b); q.list == nil {
		q.list = q.first[:0]
	}
	for len(b) > 0 {
		if len(q.list) == 0 || q.end == len(*q.list[len(q.list)-1]) {
			q.list, q.end = append(q.list, q.pool.Get().(*[]byte)), 0
		}
		n := copy((*q.list[len(q.list)-1])[q.end:], b)
		q.end += n
		b = b[n:]
	}
}

// read moves data to b and returns how much.
func (q *queue) read(b []byte) (n int) {
	for n < len(b) && q.size > 0 {
		first := *q.list[0]
		if len(q.list) == 1 {
			first = first[:q.end]
		}
		m := copy(b[n:], first[q.start:])
		n += m
		q.start += m
		q.size -= m
		if q.start == len(first) {
			q.pool.Put(q.list[0])
			q.list[0], q.list, q.start = nil, q.list[1:], 0
		}
	}
	if q.size == 0 {
		q.clear()
	}
	return n
}

// clear drops all data.
func (q *queue) clear() {
	for _, b := range q.list {
		q.pool.Put(b)
	}
	q.list, q.first[0], q.start, q.end, q.size = nil, nil, 0, 0, 0
}
