// Package text is the one way in for files that people write or export. Editors and spreadsheets save the same text as
// UTF-8, with or without a byte order mark, or as UTF-16 with one, and with three kinds of line ends. Readers get it in
// one form.
//
// Bytes that are not UTF-8 stay as they are, because nothing says which code page
// they are from. They do no harm in a comment, and a reader refuses them in a value.
package text

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"jetway/internal/problem"
)

// SmallFile is the largest size of a file with certificates, keys or tokens.
const SmallFile = 1 << 20

// Encoding says how a file stores its text. It is the byte order mark of the file, so the zero value is plain UTF-8.
type Encoding string

const (
	mark = "\ufeff"

	markedUTF8   Encoding = mark
	littleEndian Encoding = "\xff\xfe"
	bigEndian    Encoding = "\xfe\xff"
)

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
func Decode(saved string) (content string, e Encoding, _ error) {
	for _, known := range [...]Encoding{markedUTF8, littleEndian, bigEndian} {
		if strings.HasPrefix(saved, string(known)) {
			e = known
		}
	}
	content, _, err := transform.String(unicode.BOMOverride(transform.Nop), saved)
	if err != nil {
		return "", e, err
	}
	mistake := func(at int, what string) error {
		return problem.New(fmt.Sprintf("%s in line %d", what, 1+strings.Count(content[:at], "\n")),
			"plain text, all of it in UTF-8, or in UTF-16 with a byte order mark; save a table as CSV")
	}
	if at := strings.IndexByte(content, 0); at >= 0 { // as in other encodings, archives and spreadsheets
		return "", e, mistake(at, "is no text: it has a zero byte")
	}
	if at := strings.Index(content, string(utf8.RuneError)); at >= 0 && (e == littleEndian || e == bigEndian) {
		return "", e, mistake(at, "is UTF-16, but is cut off or has another encoding")
	}
	return content, e, nil
}

// Encode returns the bytes of a file with this text.
func (e Encoding) Encode(s string) string {
	switch e { // an encoder of UTF-16 fails for no input
	case littleEndian:
		s, _ = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(s)
	case bigEndian:
		s, _ = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewEncoder().String(s)
	}
	return string(e) + s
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
