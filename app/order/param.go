package order

import (
	"cmp"
	"encoding"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/internal/value"
)

// Param is a parameter of an Op. One tagged field is the parameter, its check, its flag and its entry in OpenAPI:
//
//	Stay time.Duration `query:"stay" default:"24h" max:"720h" doc:"how long sessions may stay"`
//
// With path or header in place of query, it is a part of the path, or a header. A word of doc in single quotes names the
// value of the flag. A field is a text, a list of texts, a boolean, a number, a duration or an encoding.TextUnmarshaler.
// With names:"tenant", a name that nobody knows gets a warning, and an order first finds out who has the name now.
//
// An order takes each query parameter also as a field of a JSON body. With body in place of query, it is only there, has
// no flag, and can have any type that JSON has. A json tag says the same, for a type that clients encode.
//
// A pointer is nil if the parameter is missing, and points to the zero value if it is empty or null. But an empty boolean
// of the query counts as missing, and so does an empty number or duration unless the Op is a Patch.
type Param struct {
	Name                     string
	InPath, InHeader, InBody bool
	Type                     reflect.Type // without a pointer
	Clears                   bool         // an empty value is not the same as none

	doc, usual, least, most string
	field                   []int
	namesTenants            bool
}

// paramsOf returns the parameters of an input. body is t if it describes a whole body.
func paramsOf(t reflect.Type, method string) (list []Param, body reflect.Type) {
	for _, f := range reflect.VisibleFields(t) {
		tag := f.Tag.Get
		p := Param{Name: cmp.Or(tag("path"), tag("query"), tag("header"), tag("body")), Type: f.Type, field: f.Index,
			InPath: tag("path") != "", InHeader: tag("header") != "", InBody: tag("body") != "",
			doc: tag("doc"), usual: tag("default"), least: tag("min"), most: tag("max"),
			namesTenants: tag("names") == "tenant"}
		if name, _, _ := strings.Cut(tag("json"), ","); p.Name == "" && name != "" && name != "-" {
			p.Name, p.InBody, body = name, true, t
		}
		if f.Type.Kind() == reflect.Pointer {
			p.Type = f.Type.Elem()
			canBeEmpty := p.Type.Kind() == reflect.String || p.Type.Kind() == reflect.Slice
			p.Clears = p.InBody || method == http.MethodPatch || canBeEmpty
		}
		if p.Name != "" {
			list = append(list, p)
		}
	}
	return list, body
}

// InQuery reports whether it is a query parameter.
func (p Param) InQuery() bool { return !p.InPath && !p.InHeader && !p.InBody }

// JSONType returns the type that a parameter of the query has in a JSON body: string, boolean, integer or array.
func (p Param) JSONType() string {
	switch kind := p.Type.Kind(); {
	case kind == reflect.Slice:
		return "array"
	case p.Type == reflect.TypeFor[time.Duration]() || isText(p.Type):
		return "string"
	case kind == reflect.Bool:
		return "boolean"
	case kind >= reflect.Int && kind <= reflect.Uint64:
		return "integer"
	}
	return "string"
}

// QueryText returns the value of a field of the body as the query would have it.
func (p Param) QueryText(raw []byte) (string, error) {
	switch kind := p.JSONType(); {
	case string(raw) == "null" || p.Clears && string(raw) == `""`:
		return "", nil
	case kind == "boolean":
		return string(raw), decodeField(raw, reflect.ValueOf(new(bool)).Elem(), p.Name)
	case kind == "integer":
		return string(raw), decodeField(raw, reflect.ValueOf(new(int64)).Elem(), p.Name)
	case kind == "array" && raw[0] == '[':
		var parts []jsontext.Value
		if err := decodeField(raw, reflect.ValueOf(&parts).Elem(), p.Name); err != nil {
			return "", err
		}
		var items []string
		for i, part := range parts {
			item, err := p.itemText(part, p.Name+"["+strconv.Itoa(i)+"]")
			if items = append(items, item); err != nil {
				return "", err
			}
		}
		return strings.Join(items, ","), nil
	case kind == "array" && raw[0] != '"':
		return p.itemText(raw, p.Name)
	}
	return textOf(raw, p.Name)
}

// HasNumbers reports whether it is a list of numbers.
func (p Param) HasNumbers() bool {
	return p.Type.Kind() == reflect.Slice && p.Type.Elem().Kind() >= reflect.Int && p.Type.Elem().Kind() <= reflect.Float64
}

func (p Param) itemText(raw []byte, name string) (string, error) {
	if p.HasNumbers() {
		return string(raw), decodeField(raw, reflect.ValueOf(new(float64)).Elem(), name)
	}
	item, err := textOf(raw, name)
	if err == nil && len(value.List(item)) != 1 {
		err = badField(name, "is "+text.Quote(item)+"; expected one value")
	}
	return item, err
}

func textOf(raw []byte, name string) (s string, err error) {
	err = decodeField(raw, reflect.ValueOf(&s).Elem(), name)
	return s, err
}

// Usage describes the flag. A word in backquotes names its value.
func (p Param) Usage() string {
	if before, rest, has := strings.Cut(" "+p.doc, " '"); has {
		return strings.TrimSpace(before + " `" + strings.Replace(rest, "'", "`", 1))
	}
	return p.doc
}

// Default returns the value that counts if it is missing; empty: it has none.
func (p Param) Default() string { return p.usual }

// Description describes the parameter for OpenAPI.
func (p Param) Description() string {
	text := strings.ReplaceAll(p.Usage(), "`", "")
	if p.usual != "" {
		text += " (default " + p.usual + ")"
	}
	switch {
	case p.InQuery() && p.Type == reflect.TypeFor[[]string]():
		return text + "; in the query, several have commas between them"
	case p.most != "":
		return text + "; " + p.limits()
	}
	return text
}

func (p Param) limits() string {
	if p.least == "" {
		return "at most " + p.most
	}
	return p.least + " to " + p.most
}

// read stores the parameter of a call in its field.
func (p Param) read(c *Call, field reflect.Value) error {
	raw, inBody := c.Body[p.Name]
	switch {
	case p.InBody && inBody:
		return decodeField(raw, field, p.Name)
	case p.InBody:
		return nil
	case p.Name == "If-Match" && c.Param(p) == "" && c.Has != nil && c.Has(p):
		return badField(p.Name, "is empty; expected an ETag")
	case p.Clears && p.Type.Kind() != reflect.Bool && c.Param(p) == "" && c.Has != nil && c.Has(p):
		field.Set(reflect.New(p.Type))
		return nil
	}
	if err := p.set(field, c.Param(p)); err != nil {
		return &FieldError{p.Name, err}
	}
	return nil
}

// set stores the value of the parameter in its field.
func (p Param) set(field reflect.Value, given string) error {
	if given = cmp.Or(given, p.usual); given == "" {
		return nil
	}
	if field.Kind() == reflect.Pointer {
		field.Set(reflect.New(p.Type))
		field = field.Elem()
	}
	if u, is := field.Addr().Interface().(encoding.TextUnmarshaler); is {
		return u.UnmarshalText([]byte(given))
	}
	var want string
	switch field.Interface().(type) {
	case string:
		field.SetString(given)
	case []string:
		field.Set(reflect.ValueOf(value.List(given)))
	case bool:
		b, err := value.Bool(given)
		if field.SetBool(b); err != nil {
			want = problem.Of(err).Want
		}
	case time.Duration:
		want = p.setNumber(field, given, "a duration such as 90s or 10m", func(s string) (int64, error) {
			d, err := value.Duration(s)
			return int64(d), err
		})
	default:
		want = p.setNumber(field, given, "a number", func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) })
	}
	if want != "" {
		return fmt.Errorf("parameter %q is %s; expected %s", p.Name, text.Quote(given), want)
	}
	return nil
}

// setNumber returns what was expected, if the text is not a number within the limits. No number is negative.
func (p Param) setNumber(field reflect.Value, given, what string, parse func(string) (int64, error)) (want string) {
	n, err := parse(given)
	least, _ := parse(p.least) // without a limit it is 0
	most, _ := parse(p.most)
	switch field.SetInt(n); {
	case err == nil && n >= least && (p.most == "" || n <= most):
		return ""
	case p.most == "":
		return what
	}
	return what + ", " + p.limits()
}

// Line is one line of text for people.
type Line string

const lineMax = 1000

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Line) UnmarshalText(b []byte) error {
	if *l = Line(strings.TrimSpace(string(b))); !utf8.Valid(b) || strings.ContainsFunc(string(*l), unicode.IsControl) || utf8.RuneCountInString(string(*l)) > lineMax {
		return errors.New("the message is wrong; expected one line of at most " + strconv.Itoa(lineMax) + " characters, in UTF-8")
	}
	return nil
}
