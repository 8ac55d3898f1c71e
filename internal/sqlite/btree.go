package sqlite

import (
	"encoding/binary"
	"math"
	"strconv"
	"unicode/utf16"
)

// Value is one column of a row. Numbers are text, too.
type Value struct {
	Text string
	Null bool
}

// The kinds of pages. A table WITHOUT ROWID is stored as an index.
const (
	indexInterior = 2
	tableInterior = 5
	indexLeaf     = 10
	tableLeaf     = 13

	depthMax = 32
)

// walk is one pass through the pages of a table.
type walk struct {
	*File
	seen map[uint32]bool // in a damaged file, pages can form a circle
	row  func(id int64, values []Value) error
}

func (w *walk) visit(n uint32) ([]byte, error) {
	if w.seen[n] {
		return nil, errDamaged
	}
	w.seen[n] = true
	return w.page(n)
}

// tree calls w.row for all rows on a page and below it.
func (w *walk) tree(n uint32, depth int) error {
	page, err := w.visit(n)
	if err != nil {
		return err
	}
	head := page
	if n == 1 {
		head = page[headerSize:]
	}
	kind, cells, pointers := head[0], int(binary.BigEndian.Uint16(head[3:])), head[8:]
	isInterior := kind == indexInterior || kind == tableInterior
	if isInterior {
		pointers = head[12:]
	}
	if !isInterior && kind != indexLeaf && kind != tableLeaf || 2*cells > len(pointers) || depth > depthMax {
		return errDamaged
	}
	for i := range cells {
		at := int(binary.BigEndian.Uint16(pointers[2*i:]))
		if at+4 > len(page) {
			return errDamaged
		}
		cell := page[at:]
		if isInterior {
			err, cell = w.tree(binary.BigEndian.Uint32(cell), depth+1), cell[4:]
		}
		if err == nil && kind != tableInterior {
			err = w.cell(cell, kind == tableLeaf)
		}
		if err != nil {
			return err
		}
	}
	if isInterior {
		return w.tree(binary.BigEndian.Uint32(head[8:]), depth+1)
	}
	return nil
}

// cell reads one row. What does not fit into its page is in a chain of other pages.
func (w *walk) cell(b []byte, hasID bool) error {
	var id uint64
	size, b := varint(b)
	most, least := (w.usable-12)*64/255-23, (w.usable-12)*32/255-23
	if hasID {
		id, b = varint(b)
		most = w.usable - 35
	}
	if b == nil || size > uint64(w.pages)*uint64(w.usable) {
		return errDamaged
	}
	local, link := int(size), 0
	if local > most {
		if local, link = least+(local-least)%(w.usable-4), 4; local > most {
			local = least
		}
	}
	if local+link > len(b) {
		return errDamaged
	}
	record, next := b[:local:local], b[local:]
	for len(record) < int(size) {
		var err error
		if next, err = w.visit(binary.BigEndian.Uint32(next)); err != nil {
			return err
		}
		record = append(record, next[4:min(len(next), 4+int(size)-len(record))]...)
	}
	values, err := w.values(record)
	if err != nil {
		return err
	}
	return w.row(int64(id), values)
}

// values decodes a record: the size of its header, the type of each column, and their data.
func (f *File) values(record []byte) (values []Value, err error) {
	size, rest := varint(record)
	if rest == nil || size > uint64(len(record)) || int(size) < len(record)-len(rest) {
		return nil, errDamaged
	}
	for types, data := record[len(record)-len(rest):size], record[size:]; len(types) > 0; {
		var kind uint64
		kind, types = varint(types)
		n := (kind - 12) / 2
		if kind < 12 {
			n = [12]uint64{0, 1, 2, 3, 4, 6, 8, 8}[kind]
		}
		if types == nil || n > uint64(len(data)) || kind == 10 || kind == 11 {
			return nil, errDamaged
		}
		values, data = append(values, Value{f.text(kind, data[:n]), kind == 0}), data[n:]
	}
	return values, nil
}

// text returns the data of a column of this type.
func (f *File) text(kind uint64, b []byte) string {
	switch {
	case kind == 0:
		return ""
	case kind <= 6:
		n := int64(int8(b[0]))
		for _, c := range b[1:] {
			n = n<<8 | int64(c)
		}
		return strconv.FormatInt(n, 10)
	case kind == 7:
		x := math.Float64frombits(binary.BigEndian.Uint64(b))
		if math.Abs(x) < 1<<53 && x == math.Trunc(x) { // drivers for JavaScript store whole numbers like this
			return strconv.FormatInt(int64(x), 10)
		}
		return strconv.FormatFloat(x, 'g', -1, 64)
	case kind <= 9:
		return strconv.FormatUint(kind-8, 10)
	case kind%2 == 0 || f.utf16 == nil:
		return string(b)
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = f.utf16.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}

// varint reads a number of one to nine bytes. rest is nil if b ends too early.
func varint(b []byte) (n uint64, rest []byte) {
	for i, c := range b {
		if i == 8 {
			return n<<8 | uint64(c), b[i+1:]
		}
		if n = n<<7 | uint64(c&0x7f); c < 0x80 {
			return n, b[i+1:]
		}
	}
	return 0, nil
}
