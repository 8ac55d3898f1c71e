package tenant

import (
	"bytes"
	"slices"
	"strings"
)

// PathAmbiguity returns why a member could read the path differently than
// Jetway, "" if it could not. path must begin with "/" and be as sent.
//
// It finds invalid escapes, encoded NUL, and dot segments such as /../, even if
// they are encoded, have parameters or are between backslashes.
// Identifier.EncodedSlashesAmbiguous checks backslashes and encoded slashes.
func PathAmbiguity(path []byte) string {
	if !escapes(path) {
		if bytes.Contains(path, []byte("/.")) && hasDotSegment(path) {
			return dotSegment
		}
		return ""
	}
	var buf [1 << 10]byte // longer paths need an allocation
	decoded := buf[:0]
	for i := 0; i < len(path); {
		c, w := unescapeByte(path[i:])
		switch {
		case c == '%' && w == 1:
			return "bad escape in path"
		case w == 3 && c == 0:
			return "encoded NUL in path"
		case c == '\\':
			c = '/'
		}
		decoded = append(decoded, c)
		i += w
	}
	if hasDotSegment(decoded) {
		return dotSegment
	}
	return ""
}

const dotSegment = "dot segment in path"

// HasHarmlessDots reports whether dot segments are all that PathAmbiguity finds, and no reading of them leads
// above the root.
func HasHarmlessDots(path []byte) bool {
	return PathAmbiguity(path) == dotSegment && !slices.ContainsFunc(append(OtherReadings(path), path), func(path []byte) bool {
		depth := 0
		for len(path) > 0 && depth >= 0 {
			var segment []byte
			switch segment, path = nextSegment(path); {
			case sameSegment(segment, []byte("..")):
				depth--
			case len(segment) > 0 && !sameSegment(segment, []byte(".")):
				depth++
			}
		}
		return depth < 0
	})
}

// escapes reports whether a path has escapes or backslashes.
func escapes(path []byte) bool {
	return bytes.IndexByte(path, '%') >= 0 || bytes.IndexByte(path, '\\') >= 0
}

// EncodedSlashesAmbiguous reports whether the path names another tenant for
// members that decode encoded slashes, or treat backslashes as slashes. Some
// do, others do not.
func (id *Identifier) EncodedSlashesAmbiguous(path []byte) bool {
	return slices.ContainsFunc(OtherReadings(path), func(other []byte) bool { return !id.pathsNameSameTenant(path, other) })
}

func (id *Identifier) readsPath() bool {
	return slices.ContainsFunc(id.rules, func(r rule) bool { return r.isPath() })
}

// OtherReadings returns what members could take for the path if they decode encoded slashes, or
// treat backslashes as slashes. It returns nil for most paths.
func OtherReadings(path []byte) (list [][]byte) {
	if !escapes(path) {
		return nil
	}
	for _, slashes := range [...]string{"/\\", "/", "\\"} {
		if other := withSlashes(path, slashes); other != nil {
			list = append(list, other)
		}
	}
	return list
}

// IsBelow reports whether a path is that of a folder, or below it. Like members, it decodes the
// path, and ignores empty segments and path parameters, and with anyCase also the case of letters.
// folder must be plain.
func IsBelow(path, folder []byte, anyCase bool) bool {
	for len(folder) > 0 {
		var sent, want []byte
		sent, path = nextSegment(path)
		want, folder = nextSegment(folder)
		if !sameSegment(sent, want) && !(anyCase && sameInAnyCase(sent, want)) {
			return false
		}
	}
	return true
}

// AppendNormalPath appends a path as IsBelow reads it: decoded, and without empty segments and path parameters. An
// encoded slash stays encoded.
func AppendNormalPath(b, path []byte) []byte {
	if isPlainPath(path) {
		return append(b, path...)
	}
	for len(path) > 0 {
		var segment []byte
		segment, path = nextSegment(path)
		for b = append(b, '/'); len(segment) > 0; {
			c, w := unescapeByte(segment)
			if segment = segment[w:]; c == '/' {
				b = append(b, "%2F"...)
			} else {
				b = append(b, c)
			}
		}
	}
	return b
}

// SentPart returns the part of a path that has become the bytes from begin to end in AppendNormalPath. An encoded slash
// is never cut, and the parameters of the last segment belong to the end. A segment that has only parameters, such as
// the file ";notes", belongs to a part that follows its slash and reaches the end, even if that is empty.
func SentPart(path []byte, begin, end int) []byte {
	if begin < 0 {
		return nil
	}
	if isPlainPath(path) {
		return path[begin:end]
	}
	from, fromIfLast, to, n := len(path), len(path), 0, 0
	take := func(at, width, normal int) {
		if n >= begin && n < end {
			from, to = min(from, at), at+width
		}
		n += normal
	}
	for rest := path; len(rest) > 0; {
		var segment []byte
		slash := len(path) - len(rest)
		segment, rest = nextSegment(rest)
		at := bytes.LastIndexByte(path[:len(path)-len(rest)], '/')
		if at < slash || bytes.IndexByte(path[slash:at], ';') < 0 {
			slash = at
		}
		if n == begin || n+1 == begin {
			fromIfLast = slash + begin - n
		}
		if n == begin && n+1 < end {
			slash = at
		}
		take(slash, 1, 1)
		for at++; len(segment) > 0; {
			c, w := unescapeByte(segment)
			if c == '/' {
				take(at, w, len("%2F"))
			} else {
				take(at, w, 1)
			}
			segment, at = segment[w:], at+w
		}
	}
	if end == n {
		from, to = min(from, fromIfLast), len(path)
	}
	return path[min(from, to):to]
}

// AfterSegments returns the rest of a path after its first n segments, as IsBelow counts them. The parameters of the
// last one stay if the path ends there.
func AfterSegments(path []byte, n int) []byte {
	for ; n > 0; n-- {
		segment, rest := nextSegment(path)
		if len(rest) == 0 && len(segment) > 0 {
			return path[bytes.LastIndexByte(path, '/')+1+len(segment):]
		}
		path = rest
	}
	return path
}

// withSlashes returns the path with these characters replaced by plain slashes,
// whether they are encoded or not. It returns nil if there are none.
func withSlashes(path []byte, characters string) []byte {
	var b []byte
	kept := 0
	for i := 0; i < len(path); {
		c, w := unescapeByte(path[i:])
		if (w == 3 || c == '\\') && strings.IndexByte(characters, c) >= 0 {
			b = append(append(b, path[kept:i]...), '/')
			kept = i + w
		}
		i += w
	}
	if kept == 0 {
		return nil
	}
	return append(b, path[kept:]...)
}

// pathsNameSameTenant reports whether the path rules find the same name in both
// forms of a path.
func (id *Identifier) pathsNameSameTenant(a, b []byte) bool {
	var fa, fb Found
	for i := range id.rules {
		r := &id.rules[i]
		if !r.isPath() {
			continue
		}
		inA, inB := r.find(&fa, &Request{Path: a}), r.find(&fb, &Request{Path: b})
		if inA != inB {
			return false
		}
		if inA {
			return fa.nameLength > 0 && bytes.Equal(fa.Name(), fb.Name())
		}
	}
	return true
}

// hasDotSegment reports whether a segment of the path is "." or "..", without
// its parameters.
func hasDotSegment(path []byte) bool {
	for len(path) > 0 {
		var segment []byte
		segment, path = nextSegment(path)
		if string(segment) == "." || string(segment) == ".." {
			return true
		}
	}
	return false
}
