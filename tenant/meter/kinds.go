package meter

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"
)

// This file remembers which kinds of requests use an amount, so that the others reserve none. That depends on the
// application, so all tenants share it.

// Kind stands for the requests with one service, rule, method and folded path.
type Kind struct {
	path    uint64
	group   uint64 // of the path, it has only the first segment and the ending
	isFetch bool   // GET or HEAD
}

// kindSet has hashes. Each word has the last two that have come to it.
type kindSet [1 << 13]atomic.Uint64

func (s *kindSet) has(hash uint64) bool {
	both, mark := s[hash%uint64(len(s))].Load(), hash>>32|1
	return both>>32 == mark || both&(1<<32-1) == mark
}

func (s *kindSet) add(hash uint64) {
	if !s.has(hash) { // most calls write nothing that cores share
		both := &s[hash%uint64(len(s))]
		both.Store(both.Load()<<32 | hash>>32 | 1)
	}
}

// KindOf returns the kind of a request.
func (m *Meter) KindOf(service, rule string, method, path []byte) Kind {
	var room [2 * pathSizeMax]byte
	text, where := appendFolded(room[:0], method, path), 3*maphash.String(m.seed, service)+5*maphash.String(m.seed, rule)
	first, _, _ := bytes.Cut(text[bytes.IndexByte(text, '/')+1:], []byte("/"))
	_, ending := cutEnding(path[bytes.LastIndexByte(path, '/')+1:])
	return Kind{where + maphash.Bytes(m.seed, text), where + 7*maphash.Bytes(m.seed, first) + 9*maphash.Bytes(m.seed, ending),
		string(method) == "GET" || string(method) == "HEAD"}
}

// HashPath returns a hash of a method and a path, with IDs folded together.
func (m *Meter) HashPath(method, path []byte) uint64 {
	var room [2 * pathSizeMax]byte
	return maphash.Bytes(m.seed, appendFolded(room[:0], method, path))
}

// NoteUse says that a member has reported some of an amount for a request.
func (m *Meter) NoteUse(k Kind, amount string) {
	name := maphash.String(m.seed, amount)
	m.costly.add(k.path ^ name)
	m.costly.add(k.group ^ name)
}

// NoteNoUse says that a request has succeeded without any of an amount.
func (m *Meter) NoteNoUse(k Kind, amount string) {
	m.free.add(k.path ^ maphash.String(m.seed, amount))
}

// mayUse reports whether a request must reserve an amount. With inDoubt, that of a new kind always must.
func (m *Meter) mayUse(k Kind, amount string, inDoubt bool) bool {
	name := maphash.String(m.seed, amount)
	return m.costly.has(k.path^name) || !m.free.has(k.path^name) && (inDoubt || !k.isFetch || m.costly.has(k.group^name))
}
