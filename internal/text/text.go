// Package text is the one way in for files that people write or export. Editors
// and spreadsheets save the same text with or without a byte order mark, as UTF-8
// or UTF-16, and with three kinds of line ends. Readers get it in one form.
//
// Bytes that are not UTF-8 stay as they are, because nothing says which code page
// they are from. They do no harm in a comment, and a reader refuses them in a value.
package text

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"jetway/internal/problem"
)

// SmallFile is the largest size of a file with certificates, keys or tokens.
const SmallFile = 1 << 20

const mark = "\ufeff"

// Encoding says how a file stores its text. The zero value is UTF-8 without a
// byte order mark.
type Encoding struct {
	unit      int // bytes of a code unit: 2 or 4; 0: UTF-8
	bigEndian bool
	marked    bool
}

// Read returns the text of a file of at most max bytes, as Normalize does.
func Read(path string, max int64) ([]byte, error) {
	saved, err := ReadSaved(path, max)
	if err != nil {
		return nil, err
	}
	data, err := Normalize([]byte(saved))
	if err != nil {
		return nil, fmt.Errorf("%q %w", path, err)
	}
	return data, nil
}

// ReadSaved returns the bytes of a file. It refuses one of more than max bytes by its
// size; only a pipe is read up to the limit.
func ReadSaved(path string, max int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var size int64
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		size = info.Size()
	}
	var saved strings.Builder
	if size <= max {
		saved.Grow(int(size)) // one copy only: a tenants file can have 100 MB
		if size, err = io.Copy(&saved, io.LimitReader(f, max+1)); err != nil {
			return "", err
		}
	}
	if size > max {
		limit := fmt.Sprintf("%d KiB", max>>10)
		if max > SmallFile {
			limit = fmt.Sprintf("%d MiB", max>>20)
		}
		return "", fmt.Errorf("%q %w", path, problem.New("is larger than "+limit, "a smaller file"))
	}
	return saved.String(), nil
}

// Normalize returns the text of a file as UTF-8, with "\n" as line end and without
// byte order marks, also those that joined files have at the beginning of a line.
// Its error continues a sentence that begins with the file.
func Normalize(saved []byte) ([]byte, error) {
	s, _, err := Decode(string(saved))
	s = strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\r", "\n")
	s = strings.ReplaceAll(strings.TrimLeft(s, mark), "\n"+mark, "\n")
	return []byte(strings.TrimSuffix(s, "\x1a")), err // "copy" of Windows ends a file with Ctrl-Z
}

// Decode is Normalize for a file that is written again: it leaves the line ends alone, and
// returns the encoding.
func Decode(saved string) (string, Encoding, error) {
	if format := otherFormat(saved); format != "" {
		return "", Encoding{}, problem.New("is "+format, "plain text; save or export it as text, a table as CSV")
	}
	e := encodingOf(saved)
	if at := e.appendedAt(saved); at > 0 {
		head, _, err := Decode(saved[:at])
		tail, _, tailErr := Decode(saved[at:])
		return head + tail, e, cmp.Or(err, tailErr)
	}
	if e.unit == 0 {
		return strings.TrimPrefix(saved, mark), e, nil
	}
	if len(saved)%e.unit != 0 {
		return "", e, problem.New(fmt.Sprintf("is UTF-%d, but is cut off or has a part in another encoding", 8*e.unit), "one encoding, such as UTF-8")
	}
	var b strings.Builder
	b.Grow(len(saved) / e.unit)
	for i := 0; i < len(saved); i += e.unit {
		r := e.unitAt(saved, i)
		if utf16.IsSurrogate(r) && i+e.unit < len(saved) {
			if both := utf16.DecodeRune(r, e.unitAt(saved, i+e.unit)); both != utf8.RuneError {
				r, i = both, i+e.unit
			}
		}
		b.WriteRune(r)
	}
	return strings.TrimPrefix(b.String(), mark), e, nil
}

// appendedAt returns where the last lines of a file begin, if they have another encoding; 0: nowhere. ">>" writes UTF-16 in
// Windows PowerShell, and UTF-8 elsewhere.
func (e Encoding) appendedAt(saved string) int {
	switch {
	case e.unit == 0:
		at := strings.LastIndexByte(saved[:max(strings.IndexByte(saved, 0), 0)], '\n') + 1
		if at > 0 && strings.HasSuffix(saved, "\n\x00") && encodingOf(saved[at:]).unit == 2 {
			return at
		}
	case e.unit == 2 && !e.bigEndian:
		at := strings.LastIndexByte(saved, 0) + 1
		isControl := func(r rune) bool { return r < ' ' && r != '\n' && r != '\r' && r != '\t' }
		tail, indic := saved[at:], 0
		for i := 1; i < len(tail); i += 2 {
			if tail[i] == '\n' { // as in each letter of Gurmukhi and Gujarati
				indic++
			}
		}
		if at%2 == 0 && len(tail) > 2 && strings.HasSuffix(tail, "\n") && 4*indic <= len(tail) && utf8.ValidString(tail) && !strings.ContainsFunc(tail, isControl) {
			return at
		}
	}
	return 0
}

// otherFormat names what people take for a text file, but is none.
func otherFormat(saved string) string {
	for _, f := range [...]struct{ start, name string }{
		{"PK\x03\x04", "a ZIP archive, such as an .xlsx, .ods or .docx file"},
		{"\xd0\xcf\x11\xe0\xa1\xb1", "an .xls or .doc file"},
		{"\x1f\x8b\x08", "compressed with gzip"},
		{"{\\rtf", "rich text (RTF)"},
		{"%PDF-", "a PDF file"},
		{"SQLite format 3\x00", "an SQLite database"},
	} {
		if strings.HasPrefix(saved, f.start) {
			return f.name
		}
	}
	return ""
}

func encodingOf(s string) Encoding {
	for _, e := range [...]Encoding{{4, false, true}, {4, true, true}, {2, false, true}, {2, true, true}, {0, false, true}} {
		if strings.HasPrefix(s, e.Encode("")) {
			return e
		}
	}
	// Without a mark, UTF-16 shows in its first characters: every other byte is zero.
	for _, e := range [...]Encoding{{2, false, false}, {2, true, false}} {
		plain := len(s) >= 6
		for i := 0; plain && i < 6; i += 2 {
			r := e.unitAt(s, i)
			plain = r > 0 && r < 0x100
		}
		if plain {
			return e
		}
	}
	return Encoding{}
}

func (e Encoding) unitAt(s string, at int) (r rune) {
	for i := range e.unit {
		if e.bigEndian {
			r = r<<8 | rune(s[at+i])
		} else {
			r |= rune(s[at+i]) << (8 * i)
		}
	}
	return r
}

// Encode returns the bytes of a file with this text.
func (e Encoding) Encode(s string) string {
	if e.marked {
		s = mark + s
	}
	if e.unit == 0 {
		return s
	}
	var order binary.AppendByteOrder = binary.LittleEndian
	if e.bigEndian {
		order = binary.BigEndian
	}
	b := make([]byte, 0, e.unit*len(s))
	var units [2]uint16
	for _, r := range s {
		if e.unit == 4 {
			b = order.AppendUint32(b, uint32(r))
			continue
		}
		for _, u := range utf16.AppendRune(units[:0], r) {
			b = order.AppendUint16(b, u)
		}
	}
	return string(b)
}

// IsComment reports whether a line without indentation begins like a comment of any usual language. In a file with names and secrets,
// the mark would otherwise become a part of the name, and the secret would go on working.
func IsComment(line string) bool {
	isRemark := len(line) > 3 && strings.EqualFold(line[:3], "rem") && (line[3] == ' ' || line[3] == '\t')
	return isRemark || slices.ContainsFunc([]string{"#", ";", "//", "/*", "--"}, func(mark string) bool { return strings.HasPrefix(line, mark) })
}

// Quote returns a value for a message: in quotes, with control characters escaped, and
// only its beginning if it is long.
func Quote(s string) string {
	const most = 80
	if utf8.RuneCountInString(s[:min(len(s), 4*most+1)]) > most {
		return fmt.Sprintf("%.*q...", most, s)
	}
	return fmt.Sprintf("%q", s)
}

// EscapeURL escapes the bytes that are not ASCII, which clients read in different ways, and those of also.
func EscapeURL(s, also string) string {
	if !strings.ContainsFunc(s, func(c rune) bool { return c >= utf8.RuneSelf }) && !strings.ContainsAny(s, also) {
		return s
	}
	var b []byte
	for _, c := range []byte(s) {
		if c >= utf8.RuneSelf || strings.IndexByte(also, c) >= 0 {
			b = fmt.Appendf(b, "%%%X", c)
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}
