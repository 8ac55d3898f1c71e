package order

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"jetway/internal/text"
)

// This file reads JSON bodies. Package json alone would take a name in any case, let the last of two equal names win, and
// replace what is not UTF-8.

// FieldError is an error in one parameter or field, such as "hosts[2]" or "settings.rate". The response names it in "field".
type FieldError struct {
	Field string
	Err   error
}

// Error implements error.
func (e *FieldError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *FieldError) Unwrap() error { return e.Err }

// FieldOf returns the field that an error is about; empty: none.
func FieldOf(err error) string {
	if e, is := errors.AsType[*FieldError](err); is {
		return e.Field
	}
	return ""
}

func badField(name, problem string) error {
	return &FieldError{name, fmt.Errorf("field %s %s", text.Quote(name), problem)}
}

func mistyped(name string, raw []byte, want string) error {
	is := "a number"
	switch raw[0] {
	case '"':
		is = "a text"
	case '{':
		is = "an object"
	case '[':
		is = "a list"
	case 't', 'f', 'n':
		is = string(raw)
	default:
		if len(raw) <= 24 {
			is = string(raw)
		}
	}
	return badField(name, "is "+is+"; expected "+want)
}

// UnknownField returns the error for a field that is not among the known ones.
func UnknownField(name string, known []string) error {
	return badField(name, "is unknown; expected "+cmp.Or(strings.Join(known, " or "), "none"))
}

// Field is a field of a JSON object.
type Field struct {
	Name  string
	Value json.RawMessage
}

// ReadObject returns the fields of a body, which must be exactly one JSON object.
func ReadObject(body []byte) ([]Field, error) {
	var problem string
	switch raw := bytes.Trim(body, jsonSpace); {
	case bytes.HasPrefix(body, []byte("\uFEFF")):
		problem = "it begins with a byte order mark"
	case !json.Valid(raw):
		problem = json.Unmarshal(raw, new(json.RawMessage)).Error()
	case raw[0] != '{':
		problem = "it is no object"
	default:
		return fieldsOf(raw, "")
	}
	return nil, &Refusal{http.StatusBadRequest, errors.New("the body is not the expected JSON: " + problem)}
}

// CheckObject finds repeated names and texts that are not UTF-8 in a body that package json has accepted.
func CheckObject(body []byte) error {
	fields, err := ReadObject(body)
	if FieldOf(err) != "" {
		return err
	}
	for _, f := range fields {
		if err := checkValue(f.Value, f.Name, 0); err != nil {
			return err
		}
	}
	return nil
}

const jsonSpace = " \t\r\n"

// split returns the values of a valid list, or the names and values of a valid object.
func split(raw []byte) (parts [][]byte) {
	depth, begin := 0, 1
	for i := 0; i < len(raw); i++ {
		switch raw[i] {
		case '"':
			for i++; raw[i] != '"'; i++ {
				if raw[i] == '\\' {
					i++
				}
			}
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if depth == 0 || depth == 1 && (raw[i] == ',' || raw[i] == ':') {
			if part := bytes.Trim(raw[begin:i], jsonSpace); len(part) > 0 {
				parts = append(parts, part)
			}
			begin = i + 1
		}
	}
	return parts
}

// fieldsOf returns the fields of a valid object. prefix is its own name and a dot.
func fieldsOf(raw []byte, prefix string) ([]Field, error) {
	parts := split(raw)
	fields, seen := make([]Field, 0, len(parts)/2), map[string]bool{}
	for pair := range slices.Chunk(parts, 2) {
		name, ok := unquote(pair[0])
		switch {
		case !ok:
			return nil, badField(prefix+name, "has a name that is not UTF-8")
		case seen[name]:
			return nil, badField(prefix+name, "is there twice; expected it once")
		}
		fields, seen[name] = append(fields, Field{name, pair[1]}), true
	}
	return fields, nil
}

// unquote returns the text of a valid JSON string, and whether nothing in it had to be replaced.
func unquote(raw []byte) (s string, ok bool) {
	if ok = utf8.Valid(raw); ok && !bytes.Contains(raw, []byte{'\\'}) {
		return string(raw[1 : len(raw)-1]), true
	}
	json.Unmarshal(raw, &s) // it is valid
	escaped := func(i int) rune {
		if !bytes.HasPrefix(raw[i:], []byte(`\u`)) {
			return 0
		}
		n, _ := strconv.ParseUint(string(raw[i+2:i+6]), 16, 16)
		return rune(n)
	}
	for i := 0; i < len(raw) && ok; i++ {
		if r := escaped(i); utf16.IsSurrogate(r) {
			ok = utf16.DecodeRune(r, escaped(i+6)) != utf8.RuneError
			i += 11
		} else if raw[i] == '\\' {
			i++
		}
	}
	return s, ok
}

func textOf(raw []byte, name string) (string, error) {
	if raw[0] != '"' {
		return "", mistyped(name, raw, "a text")
	}
	s, ok := unquote(raw)
	if !ok {
		return "", badField(name, "is not UTF-8")
	}
	return s, nil
}

// decodeField stores valid JSON in v. null is the zero value. At a pointer, so is an empty text, and the pointer is not nil.
func decodeField(raw []byte, v reflect.Value, name string) error {
	return decoder{}.field(raw, v, name)
}

// decoder remembers the fields of each struct, because a list can have thousands of the same.
type decoder map[reflect.Type]structFields

// structFields has the names that the fields of a struct have in JSON, and where they are.
type structFields struct {
	names   []string
	indexes [][]int
}

func (d decoder) field(raw []byte, v reflect.Value, name string) error {
	if v.Kind() == reflect.Pointer {
		if v.Set(reflect.New(v.Type().Elem())); string(raw) == `""` {
			return nil
		}
		v = v.Elem()
	}
	if string(raw) == "null" {
		return nil
	}
	var err error
	switch u := v.Addr().Interface().(type) {
	case json.Unmarshaler:
		if err := checkValue(raw, name, 0); err != nil {
			return err
		}
		err = u.UnmarshalJSON(raw)
	case encoding.TextUnmarshaler:
		s, notText := textOf(raw, name)
		if notText != nil {
			return notText
		}
		err = u.UnmarshalText([]byte(s))
	default:
		return d.plain(raw, v, name)
	}
	if err != nil {
		return &FieldError{name, fmt.Errorf("field %s: %w", text.Quote(name), err)}
	}
	return nil
}

func (d decoder) plain(raw []byte, v reflect.Value, name string) error {
	want := "a whole number"
	switch v.Kind() {
	case reflect.String:
		s, err := textOf(raw, name)
		v.SetString(s)
		return err
	case reflect.Struct, reflect.Map:
		return d.object(raw, v, name)
	case reflect.Slice:
		if raw[0] != '[' {
			return mistyped(name, raw, "a list")
		}
		parts := split(raw)
		v.Set(reflect.MakeSlice(v.Type(), len(parts), len(parts)))
		for i, part := range parts {
			at := name + "[" + strconv.Itoa(i) + "]"
			if string(part) == "null" {
				return mistyped(at, part, "a value")
			}
			if err := d.field(part, v.Index(i), at); err != nil {
				return err
			}
		}
		return nil
	case reflect.Bool:
		want = "true or false"
	case reflect.Float32, reflect.Float64:
		want = "a number"
	}
	if json.Unmarshal(raw, v.Addr().Interface()) != nil {
		return mistyped(name, raw, want)
	}
	return nil
}

func (d decoder) object(raw []byte, v reflect.Value, name string) error {
	if raw[0] != '{' {
		return mistyped(name, raw, "an object")
	}
	fields, err := fieldsOf(raw, name+".")
	if err != nil {
		return err
	}
	if v.Kind() == reflect.Map {
		v.Set(reflect.MakeMap(v.Type()))
		for _, f := range fields {
			key, entry := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			if err := cmp.Or(d.field([]byte(encode(f.Name)), key, name+"."+f.Name), d.field(f.Value, entry, name+"."+f.Name)); err != nil {
				return err
			}
			if !lacksNumber(f.Value, entry.Type()) {
				v.SetMapIndex(key, entry)
			}
		}
		return nil
	}
	known := d.fieldsOf(v.Type())
	for _, f := range fields {
		i := slices.Index(known.names, f.Name)
		if i < 0 {
			return UnknownField(name+"."+f.Name, known.names)
		}
		field := v.FieldByIndex(known.indexes[i])
		if field.Kind() == reflect.Pointer && lacksNumber(f.Value, field.Type().Elem()) {
			continue
		}
		if err := d.field(f.Value, field, name+"."+f.Name); err != nil {
			return err
		}
	}
	return nil
}

// lacksNumber reports whether a number or boolean in an object has no value. It is then missing, because 0 can mean "no limit".
func lacksNumber(raw []byte, t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Int, reflect.Int64, reflect.Float64, reflect.Bool:
		return string(raw) == "null" || string(raw) == `""`
	}
	return false
}

func (d decoder) fieldsOf(t reflect.Type) structFields {
	s, ok := d[t]
	if ok {
		return s
	}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "-" && f.IsExported() && !f.Anonymous {
			s.names, s.indexes = append(s.names, cmp.Or(name, f.Name)), append(s.indexes, f.Index)
		}
	}
	d[t] = s
	return s
}

const depthMax = 16

// checkValue finds repeated names and texts that are not UTF-8 in a value that decodes itself.
func checkValue(raw []byte, name string, depth int) (err error) {
	var fields []Field
	switch {
	case depth > depthMax:
		return badField(name, "is nested too deeply")
	case raw[0] == '"':
		_, err = textOf(raw, name)
	case raw[0] == '{':
		fields, err = fieldsOf(raw, name+".")
		for i := 0; i < len(fields) && err == nil; i++ {
			err = checkValue(fields[i].Value, name+"."+fields[i].Name, depth+1)
		}
	case raw[0] == '[':
		for i, part := range split(raw) {
			err = cmp.Or(err, checkValue(part, name+"["+strconv.Itoa(i)+"]", depth+1))
		}
	}
	return err
}
