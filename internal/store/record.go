package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/bits"
	"strings"

	"jetway/internal/replica"
)

// Version orders the records of one key.
type Version struct {
	Number int64  // of the order; about its time in Unix milliseconds
	Step   int32  // of what has followed from it
	Nonce  uint64 // random, for two orders with one number
}

// Record is the last order for a key. The zero value means that there is none.
type Record struct {
	Key string
	Version
	Value string
	Ended bool
	By    string // who gave the order
}

// IsOn reports whether there is a record, and it is no end.
func (r Record) IsOn() bool { return r.Key != "" && !r.Ended }

// Later returns the record that wins by rule 1.
func Later(a, b Record) Record {
	if cmp.Or(cmp.Compare(b.Number, a.Number), cmp.Compare(b.Step, a.Step), cmp.Compare(b.Nonce, a.Nonce),
		cmp.Compare(number(b.Ended), number(a.Ended)), strings.Compare(b.Value, a.Value), strings.Compare(b.By, a.By)) > 0 {
		return b
	}
	return a
}

func number(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// entry is a record in a table. It is immutable.
type entry struct {
	Record
	table *Table
	sum   uint64
}

func (e *entry) keyHash() uint32 { return uint32(hash(0, e.Key)) }

// size is about the length of the encoded record.
func (e *entry) size() int64 {
	return int64(len(e.table.Name) + len(e.Key) + len(e.Value) + len(e.By) + 20)
}

// appendTo encodes the record, in the same way for files and for messages.
func (e *entry) appendTo(b []byte) []byte {
	w := replica.Encoder{Bytes: b}
	w.Text(e.table.Name)
	w.Text(e.Key)
	w.Text(e.Value)
	w.Text(e.By)
	w.Uint(uint64(e.Number))
	w.Uint(uint64(uint32(e.Step)))
	w.Uint(e.Nonce)
	w.Uint(number(e.Ended) | uint64(e.table.Reach)<<1) // a peer that lacks a kind must know how far to pass it on
	return w.Bytes
}

var errMalformed = errors.New("malformed record")

// decodeRecords calls f with each record. kind is valid only during the call.
func decodeRecords(encoded []byte, f func(kind []byte, reach Reach, r Record)) error {
	var by string
	for d := (replica.Decoder{Bytes: encoded}); len(d.Bytes) > 0; {
		kind, key, value := d.Text(), d.Text(), d.Text()
		if who := d.Text(); string(who) != by { // neighbours often share it
			by = string(who)
		}
		both := string(key) + string(value)
		r := Record{Key: both[:len(key)], Value: both[len(key):], By: by, Version: Version{int64(d.Uint()), int32(d.Uint()), d.Uint()}}
		flags := d.Uint()
		if d.Invalid || r.Key == "" {
			return errMalformed
		}
		r.Ended = flags&1 != 0
		f(kind, Reach(flags>>1&3), r)
	}
	return nil
}

// hash is the same on all load balancers and in all releases, because it chooses shards and makes their checksums.
func hash[T string | []byte](h uint64, text T) uint64 {
	for ; len(text) >= 8; text = text[8:] {
		h = mix(h, uint64(text[0])|uint64(text[1])<<8|uint64(text[2])<<16|uint64(text[3])<<24|uint64(text[4])<<32|uint64(text[5])<<40|uint64(text[6])<<48|uint64(text[7])<<56)
	}
	var rest [8]byte
	rest[7] = byte(copy(rest[:], text))
	return mix(h, binary.LittleEndian.Uint64(rest[:]))
}

func mix(h, v uint64) uint64 {
	hi, lo := bits.Mul64(h^v^0xa0761d6478bd642f, 0xe7037ed1a0b428db)
	hi, lo = bits.Mul64(hi^lo^0x8ebc6af09c88c6e3, 0x589965cc75374cc3)
	return hi ^ lo
}

func checksum(kind string, r *Record) uint64 {
	h := hash(hash(hash(hash(0, kind), r.Key), r.Value), r.By)
	return mix(mix(mix(h, uint64(r.Number)), r.Nonce), uint64(uint32(r.Step))<<1|number(r.Ended))
}
