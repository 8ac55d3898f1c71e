package webhook

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/store"
)

// BatchMax is how many events a record can have. Usage comes in batches, because the store keeps an end for each record.
const BatchMax = 32

// batch is the value of a record. Its key is the ID of the first event, and its number says when its lifetime begins.
//
// As text, the first line has queued, eventType, count, and RECEIVER=BITS for each entry of done. The bodies follow.
type batch struct {
	queued    int64 // in Unix milliseconds
	eventType string
	count     int
	done      map[string]uint32 // by receiver: a bit for each event that it needs no more
	bodies    string            // with a line end between them
}

// parseBatch returns the zero batch for an end, and for what it cannot read.
func parseBatch(value string) (b batch) {
	head, bodies, _ := strings.Cut(value, "\n")
	fields := strings.Fields(head)
	if len(fields) < 3 {
		return b
	}
	b.queued, _ = strconv.ParseInt(fields[0], 10, 64) // it only orders
	count, err := strconv.Atoi(fields[2])
	if err != nil || count < 1 || count > BatchMax {
		return batch{}
	}
	b.eventType, b.count, b.bodies = fields[1], count, bodies
	for _, field := range fields[3:] {
		receiver, text, _ := strings.Cut(field, "=")
		has, _ := strconv.ParseUint(text, 16, 32) // then they are sent again
		b.markDone(receiver, uint32(has))
	}
	return b
}

func (b *batch) String() string {
	head := fmt.Sprint(b.queued, " ", b.eventType, " ", b.count)
	for _, receiver := range slices.Sorted(maps.Keys(b.done)) {
		head += fmt.Sprintf(" %s=%x", receiver, b.done[receiver])
	}
	return head + "\n" + b.bodies
}

func (b *batch) markDone(receiver string, events uint32) {
	if b.done == nil {
		b.done = map[string]uint32{}
	}
	b.done[receiver] |= events
}

// lacking returns a bit for each event that a receiver is still to get.
func (b *batch) lacking(r *receiver) uint32 {
	if !r.wants(b.eventType) {
		return 0
	}
	return uint32(uint64(1)<<b.count-1) &^ b.done[r.id]
}

func (b *batch) countLacking(r *receiver) int { return bits.OnesCount32(b.lacking(r)) }

// event returns the ID and the body of an event.
func (b *batch) event(index int) (id, body string) {
	rest := b.bodies
	for range index + 1 {
		body, rest, _ = strings.Cut(rest, "\n")
	}
	id, _, _ = strings.Cut(strings.TrimPrefix(body, `{"id":"`), `"`)
	return id, body
}

// merge keeps the text of the one who has seen the fact first, and all deliveries. An end wins. The result lives as long
// as any of its parts, so that none of them can bring a delivered event back.
func merge(x, y store.Record) store.Record {
	merged := store.Record{Key: strings.Clone(x.Key), Version: store.Version{Number: max(x.Number, y.Number)}, Ended: x.Ended || y.Ended}
	if merged.Ended { // the key is a copy, because one that was read shares its memory with the value
		return merged
	}
	a, b := parseBatch(x.Value), parseBatch(y.Value)
	if cmp.Or(cmp.Compare(b.queued, a.queued), strings.Compare(b.bodies, a.bodies)) < 0 {
		a, b = b, a
	}
	for receiver, events := range b.done {
		a.markDone(receiver, events)
	}
	merged.Value = a.String()
	return merged
}
