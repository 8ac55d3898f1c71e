// Package trace continues W3C trace contexts, decides which requests are stored, and sends their spans to an
// OpenTelemetry collector. A request that is not stored allocates nothing, and none waits for the collector.
package trace

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"

	"jetway/proxy/http1"
)

// SpanID identifies a span; zero: none.
type SpanID [8]byte

// NewSpanID returns a random ID.
func NewSpanID() (id SpanID) {
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1))
	return id
}

// Context is the place of a request in its trace.
type Context struct {
	Trace   [16]byte
	Parent  SpanID // of the client; zero: the trace begins here
	Sampled bool   // the request is stored, and members are told to do the same

	isRandom   bool // the flag of Trace Context Level 2
	hasHeaders bool
	keepsState bool // the client's tracestate is valid
}

const (
	flagSampled = 1
	flagRandom  = 2

	parentSize      = len("00-") + 32 + len("-") + 16 + len("-00")
	stateEntriesMax = 32
	stateTextMax    = 256 // of a key, and of a value
)

// read continues the trace that the headers name, or else begins one.
func (c *Context) read(h *http1.Header) {
	*c = Context{}
	var parent []byte
	parents, entries, stateValid := 0, 0, true
	for i := range h.Fields {
		switch f := &h.Fields[i]; {
		case f.Drop:
		case len(f.Name) == len("traceparent") && http1.EqualFold(f.Name, "traceparent"):
			parent, c.hasHeaders = f.Value, true
			parents++
		case len(f.Name) == len("tracestate") && http1.EqualFold(f.Name, "tracestate"):
			n, valid := countState(f.Value)
			entries, stateValid, c.hasHeaders = entries+n, stateValid && valid, true
		}
	}
	if parents == 1 && c.parseParent(parent) {
		c.keepsState = stateValid && entries > 0 && entries <= stateEntriesMax
		return
	}
	binary.BigEndian.PutUint64(c.Trace[:], max(rand.Uint64(), 1))
	binary.BigEndian.PutUint64(c.Trace[8:], rand.Uint64())
	c.Parent = SpanID{}
}

// parseParent parses a traceparent. Later versions may have more fields.
func (c *Context) parseParent(b []byte) bool {
	var version, flags [1]byte
	if len(b) < parentSize || b[2] != '-' || b[35] != '-' || b[52] != '-' ||
		!decode(version[:], b[:2]) || !decode(c.Trace[:], b[3:35]) || !decode(c.Parent[:], b[36:52]) || !decode(flags[:], b[53:55]) ||
		version[0] == 0xff || len(b) > parentSize && (version[0] == 0 || b[parentSize] != '-') || c.Trace == [16]byte{} || c.Parent == (SpanID{}) {
		return false
	}
	c.Sampled, c.isRandom = flags[0]&flagSampled != 0, flags[0]&flagRandom != 0
	return true
}

// decode decodes hexadecimal digits in lower case.
func decode(to, digits []byte) bool {
	for _, c := range digits {
		if c >= 'A' && c <= 'F' {
			return false
		}
	}
	_, err := hex.Decode(to, digits)
	return err == nil
}

// countState returns the number of entries in one tracestate header, and whether all are valid.
func countState(list []byte) (n int, valid bool) {
	for entry := range bytes.SplitSeq(list, []byte(",")) {
		if entry = http1.Trim(entry); len(entry) == 0 {
			continue
		}
		key, value, _ := bytes.Cut(entry, []byte("="))
		if len(key) == 0 || len(key) > stateTextMax || len(value) == 0 || len(value) > stateTextMax {
			return n, false
		}
		for i, c := range key {
			if (c < 'a' || c > 'z') && (c < '0' || c > '9') && (i == 0 || c != '_' && c != '-' && c != '*' && c != '/' && c != '@') {
				return n, false
			}
		}
		for _, c := range value {
			if c < ' ' || c > '~' || c == '=' {
				return n, false
			}
		}
		n++
	}
	return n, true
}

// DropReplaced drops the client's headers that a member must not get.
func (c *Context) DropReplaced(h *http1.Header) {
	if !c.hasHeaders {
		return
	}
	if h.Drop("traceparent"); !c.keepsState {
		h.Drop("tracestate")
	}
}

// State returns the valid tracestate of the headers; empty: there is none, or it is too long to keep.
func (c *Context) State(h *http1.Header) string {
	var all [][]byte
	for value, next := h.Field("tracestate", 0); next >= 0 && c.keepsState; value, next = h.Field("tracestate", next) {
		if len(value) > 0 {
			all = append(all, value)
		}
	}
	if text := bytes.Join(all, []byte(",")); len(text) <= textMax {
		return string(text)
	}
	return ""
}

// AppendHeader appends the header for a request that continues a span.
func (c *Context) AppendHeader(b []byte, span SpanID) []byte {
	b = hex.AppendEncode(append(b, "traceparent: 00-"...), c.Trace[:])
	b = hex.AppendEncode(append(b, '-'), span[:])
	flags := byte('0')
	if c.Sampled {
		flags += flagSampled
	}
	if c.isRandom {
		flags += flagRandom
	}
	return append(b, '-', '0', flags, '\r', '\n')
}

// ReplaceSpan changes the header of AppendHeader in place, if head still has it.
func (c *Context) ReplaceSpan(head []byte, old, next SpanID) {
	if i := bytes.Index(head, c.AppendHeader(nil, old)); i >= 0 {
		c.AppendHeader(head[:i], next)
	}
}
