package tenant

import "bytes"

// findQuery looks for the name in the query parameters.
//
// Members read a parameter that is there twice, or in an unusual spelling, in
// different ways: some take the first value, others the last. Otherwise Jetway could
// choose the member by one tenant, and the member would serve another one. So the
// name is ambiguous if any usual framework could read a different one.
func (r *rule) findQuery(f *Found, req *Request) bool {
	found, readings := false, 0
	add := func(value []byte) {
		f.addReading(value, readings == 0)
		readings++
	}
	for i, query := range [...][]byte{req.Query, QueryInPath(req.Path)} {
		for len(query) > 0 {
			var parameter []byte
			parameter, query, _ = bytes.Cut(query, []byte("&"))
			// Ruby, Perl and older versions of Python also separate parameters with ";".
			for rest := parameter; len(rest) > 0; {
				isPlain := i == 0 && len(rest) == len(parameter)
				part := rest[:endOfParameter(rest, string(r.query))]
				rest = rest[min(len(part)+1, len(rest)):]
				if len(part) < len(r.query) {
					continue
				}
				name, value, hasValue := bytes.Cut(part, []byte("="))
				if !SimilarName(name, string(r.query)) {
					continue
				}
				if isPlain && hasValue && sameSegment(name, r.query) {
					found = true
					if len(part) < len(parameter) {
						add(parameter[len(name)+1:])
					}
				}
				add(value)
			}
		}
	}
	if readings > 0 && !found { // only some members find a name
		f.ambiguous = f.ambiguous || f.nameLength > 0
		return f.ambiguous
	}
	return found
}

// QueryInPath returns what follows the first ";" of a path. For Fastify 4, the query begins there.
func QueryInPath(path []byte) []byte {
	_, query, _ := bytes.Cut(path, []byte(";"))
	return query
}

// endOfParameter returns the length of the first one in a query, which a ";" ends too. But PHP takes that for a part of the name, and
// ignores it in "tok%00;=a".
func endOfParameter(query []byte, name string) int {
	next := func(from int, separators string) int {
		if at := bytes.IndexAny(query[from:], separators); at >= 0 {
			return from + at
		}
		return len(query)
	}
	end := next(0, "&;")
	if end < len(query) && query[end] == ';' && bytes.IndexByte(query[:end], '=') < 0 && SimilarName(query[:end+1], name) {
		return next(next(end, "&="), "&;")
	}
	return end
}

// addReading stores a name that members could read, or marks the name as ambiguous
// if they could also read a different one.
func (f *Found) addReading(sent []byte, first bool) {
	if first {
		f.setName(sent)
		return
	}
	var other Found
	if other.setName(sent); !bytes.Equal(other.Name(), f.Name()) {
		f.ambiguous = true
	}
}

// similarParameter reports whether a framework could take the parameter called sent
// for name:
//
//   - All decode "%74enant". ASP.NET also decodes "%u0074enant", and ignores case.
//   - PHP ignores spaces at the beginning and all after NUL, and reads "." and " "
//     as "_".
//   - PHP, Ruby and Node.js add the values of "tenant[]" and "tenant[0]" to those of
//     "tenant".
func similarParameter(sent, name []byte) bool {
	n := 0
	for len(sent) > 0 {
		c, width := unescapeParameterByte(sent)
		if n == len(name) {
			return c == 0 || c == '[' && beginsWithIndex(sent[width:])
		}
		sent = sent[width:]
		if c == ' ' && n == 0 {
			continue
		}
		if foldParameterByte(c) != foldParameterByte(name[n]) {
			return false
		}
		n++
	}
	return n == len(name)
}

// beginsWithIndex reports whether b continues "[" with digits, blanks or nothing, and "]".
func beginsWithIndex(b []byte) bool {
	for len(b) > 0 {
		c, width := unescapeParameterByte(b)
		if c == ']' {
			return true
		}
		if (c < '0' || c > '9') && c > ' ' {
			return false
		}
		b = b[width:]
	}
	return false
}

// unescapeParameterByte is unescapeByte for names of parameters.
func unescapeParameterByte(b []byte) (c byte, width int) {
	switch {
	case b[0] == '+':
		return ' ', 1
	case len(b) >= 6 && b[0] == '%' && b[1]|0x20 == 'u' && b[2] == '0' && b[3] == '0':
		if hi, lo := unhex(b[4]), unhex(b[5]); hi >= 0 && lo >= 0 {
			return byte(hi<<4 | lo), 6
		}
	}
	return unescapeByte(b)
}

func foldParameterByte(c byte) byte {
	switch {
	case c == '.' || c == ' ':
		return '_'
	case c >= 'A' && c <= 'Z':
		return c + 'a' - 'A'
	}
	return c
}
