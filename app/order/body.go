package order

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"jetway/internal/text"
)

// This file reads JSON bodies with package json, and turns its errors into ones that name the field.

// FieldError is an error in one parameter or field, such as "hosts[2]" or "settings.rate". The response names it in
// "field".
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

// UnknownField returns the error for a field that is not among the known ones.
func UnknownField(name string, known []string) error {
	return badField(name, "is unknown; expected "+cmp.Or(strings.Join(known, " or "), "none"))
}

const isTwice = "is there twice; expected it once"

// ReadObject returns the fields of a body, which must be exactly one JSON object. The values are parts of body, because
// that can be too large to keep twice.
func ReadObject(body []byte) (map[string]jsontext.Value, error) {
	notJSON := func(cause error) error {
		return &Refusal{http.StatusBadRequest, fmt.Errorf("the body is not the expected JSON: %w", cause)}
	}
	// decodeField refuses both in a value, and can name the field.
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if first, err := d.ReadToken(); err != nil || first.Kind() != '{' {
		return nil, notJSON(cmp.Or(err, errors.New("it is no object")))
	}
	fields := map[string]jsontext.Value{}
	for {
		token, err := d.ReadToken()
		if err != nil {
			return nil, notJSON(err)
		} else if token.Kind() == '}' {
			break
		}
		name := token.String()
		raw, err := d.ReadValue()
		if err != nil {
			return nil, notJSON(err)
		} else if fields[name] != nil {
			return nil, badField(name, isTwice)
		}
		fields[name] = body[int(d.InputOffset())-len(raw) : d.InputOffset()]
	}
	if _, err := d.ReadToken(); err != io.EOF {
		return nil, notJSON(errors.New("there is more data after it"))
	}
	return fields, nil
}

// decodeField stores a field of the body in v. null is the zero value. At a pointer, so is an empty text, and the
// pointer is not nil.
func decodeField(raw jsontext.Value, v reflect.Value, name string) error {
	if v.Kind() == reflect.Pointer {
		if v.Set(reflect.New(v.Type().Elem())); string(raw) == `""` {
			return nil
		}
		v = v.Elem()
	}
	nulls := json.JoinUnmarshalers(json.UnmarshalFromFunc(refuseNullInList), json.UnmarshalFromFunc(skipNullInMap))
	err := json.Unmarshal(raw, v.Addr().Interface(), json.RejectUnknownMembers(true), json.WithUnmarshalers(nulls))
	if e, is := errors.AsType[*jsontext.SyntacticError](err); is {
		if errors.Is(err, jsontext.ErrDuplicateName) {
			return badField(fieldAt(name, e.JSONPointer), isTwice)
		}
		return badField(fieldAt(name, e.JSONPointer), "is not UTF-8") // ReadObject has found all else
	}
	e, is := errors.AsType[*json.SemanticError](err)
	if !is {
		return inField(name, err)
	}
	switch name = fieldAt(name, e.JSONPointer); {
	case errors.Is(err, json.ErrUnknownName):
		return UnknownField(name, FieldNames(e.GoType))
	case errors.Is(err, errNullInList):
		return badField(name, "is null; expected a value")
	case e.Err != nil && e.JSONKind == '"' && kindOfType(e.GoType) == "a text":
		return inField(name, e.Err)
	}
	return badField(name, "is "+kindOfValue(e)+"; expected "+kindOfType(e.GoType))
}

var errNullInList = errors.New("null in a list")

// refuseNullInList and skipNullInMap keep null from becoming a zero, which can mean "no limit".
func refuseNullInList(d *jsontext.Decoder, _ any) error {
	if parent, _ := d.StackIndex(d.StackDepth()); parent == '[' && d.PeekKind() == 'n' {
		return errNullInList
	}
	return errors.ErrUnsupported // package json goes on
}

func skipNullInMap(d *jsontext.Decoder, into *map[string]int64) error {
	var all map[string]*int64
	err := json.UnmarshalDecode(d, &all)
	*into = map[string]int64{}
	for key, n := range all {
		if n != nil {
			(*into)[key] = *n
		}
	}
	return err
}

// fieldAt returns the name of a part of a field, such as "hosts[2].target".
func fieldAt(name string, part jsontext.Pointer) string {
	for token := range part.Tokens() {
		if _, err := strconv.Atoi(token); err == nil {
			name += "[" + token + "]"
		} else {
			name += "." + token
		}
	}
	return name
}

func kindOfValue(e *json.SemanticError) string {
	switch e.JSONKind {
	case '"':
		return "a text"
	case '{':
		return "an object"
	case '[':
		return "a list"
	case '0':
		return cmp.Or(fmt.Sprintf("%.24s", string(e.JSONValue)), "a number")
	}
	return e.JSONKind.String()
}

func kindOfType(t reflect.Type) string {
	switch kind := t.Kind(); {
	case kind == reflect.String || isText(t) || t == reflect.TypeFor[[]byte]():
		return "a text"
	case kind == reflect.Bool:
		return "true or false"
	case kind == reflect.Float64:
		return "a number"
	case kind == reflect.Slice:
		return "a list"
	case kind == reflect.Array:
		return fmt.Sprintf("a list of %d values", t.Len())
	case kind == reflect.Struct || kind == reflect.Map:
		return "an object"
	}
	return "a whole number"
}

// isText reports whether a type reads itself from a text.
func isText(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// FieldNames returns the names that the fields of a struct have in JSON.
func FieldNames(t reflect.Type) (names []string) {
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "-" && f.IsExported() && !f.Anonymous {
			names = append(names, cmp.Or(name, f.Name))
		}
	}
	return names
}
