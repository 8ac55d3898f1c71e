package config

import (
	_ "embed" // for Schema
	"reflect"
	"slices"
	"strings"

	"jetway/proxy/filter"
)

// key is one key of a file. It is a field of a struct, in the package that uses
// its value:
//
//	// largest number of request headers
//	HeaderFields int `key:"header_fields" default:"100" min:"1" max:"10000"`
//
// The comment above the field, or else the one behind it, describes the key for
// users. A value that depends on other keys needs a check like checkListeners.
// These are the tags:
//
//   - key is the name in the section around it, with a dot after each section
//     that has no struct. Options follow after commas. "required" and "restart"
//     say that the key must be there, and that a change needs a restart.
//     "optional" means that there is no value if the key is missing. "inline"
//     puts the keys of a struct into the section around it; the tag only says which
//     ones, if not all, and the tag after says where. A field _ below can replace the comment
//     and the tags of one.
//   - default is the value if the key is missing, as in a file. Without this tag
//     it is the zero value. missing describes a value that is calculated.
//   - is says what the value can be, see kinds. Without this tag, the type of the
//     field decides. words lists all values; for a bool, the first one is false.
//   - min and max limit the value; or is allowed beside them.
//   - single lets a list of sections be written as its only element.
//   - names lets a section be written as a list of names, see writeOut.
//   - want replaces the name of the kind in the message for a section in place of a value.
//   - query says what is not printed of the query of a URL: "secret" means all values, and "named" those with names such as token.
//   - check says what a file must contain, see fileChecks.
type key struct {
	name     string // "<service>" means that the user chooses the name
	tag      reflect.StructTag
	index    []int // of the field, in the struct that has the section around it; nil: a section without a struct
	kind     kind
	isList   bool
	required bool
	optional bool
	restart  bool
	isFilter bool          // its field is in filter.Config
	inner    []*key        // read it with keys
	later    func()        // adds the keys that inner still lacks
	initial  reflect.Value // see defaults
}

// Schema is a JSON schema of loadbalancer.conf for editors. TestEditorSchema
// writes it.
//
//go:embed schema.json
var Schema []byte

// keysOf returns a section with the keys of a struct.
func keysOf(t reflect.Type) *key {
	root := new(key)
	root.add(t, nil, nil, kinds())
	return root
}

// add adds the keys of a struct to a section. index is where the section's
// struct has it. around are the structs of the sections above: a section cannot be
// inside itself, so such a key is left out.
func (s *key) add(t reflect.Type, index []int, around []reflect.Type, kinds map[string]kind) {
	for i := range t.NumField() {
		f := t.Field(i)
		name, text, _ := strings.Cut(f.Tag.Get("key"), ",")
		here := append(slices.Clone(index), i)
		if text == "inline" {
			before := len(s.keys())
			s.add(f.Type, here, around, kinds)
			if only, ok := f.Tag.Lookup("only"); ok {
				names := strings.Split(only, ",")
				s.inner = append(s.inner[:before], slices.DeleteFunc(s.inner[before:], func(k *key) bool { return !slices.Contains(names, k.name) })...)
			}
			if at := slices.IndexFunc(s.inner, func(k *key) bool { return k.name == f.Tag.Get("after") }); at >= 0 {
				s.inner = slices.Concat(s.inner[:at+1], s.inner[before:], s.inner[at+1:before])
			}
		}
		if name == "" || slices.Contains(around, elementType(f.Type)) {
			continue
		}
		k, options := s.child(name), strings.Split(text, ",")
		k.tag, k.required, k.optional, k.restart = f.Tag, slices.Contains(options, "required"), slices.Contains(options, "optional"), slices.Contains(options, "restart")
		if f.Name == "_" { // it only describes a section
			continue
		}
		k.index, k.isFilter = here, t == reflect.TypeFor[filter.Config]()
		elem := elementType(f.Type)
		if elem != f.Type {
			here = nil // each section has a struct of its own
		}
		if isStructWithKeys(elem) {
			k.addLater(elem, here, append(slices.Clip(around), elem), kinds)
		} else if !k.isSection() {
			k.kind = kindOf(f.Tag, elem, kinds)
		}
		k.isList = f.Type.Kind() == reflect.Slice && !k.kind.isList && k.name[0] != '<'
	}
}

// addLater is add, but does the work when somebody asks for the keys. There are more than a thousand, and a file uses few.
func (s *key) addLater(t reflect.Type, index []int, around []reflect.Type, kinds map[string]kind) {
	s.keys() // another field can have added some
	s.later = func() {
		s.add(t, index, around, kinds)
		for _, k := range s.inner {
			k.optional = k.optional || s.isFilter && k.isFilter // there, a missing filter differs from one that is off
		}
	}
}

// keys returns the keys of a section, or of each section in a list.
func (s *key) keys() []*key {
	if add := s.later; add != nil {
		s.later = nil
		add()
	}
	return s.inner
}

func (k *key) isSection() bool { return k.later != nil || len(k.inner) > 0 }

// isStructWithKeys reports whether t is a struct with keys.
func isStructWithKeys(t reflect.Type) bool {
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if t.Field(i).Tag.Get("key") != "" {
			return true
		}
	}
	return false
}

// elementType returns a type without the list and the pointer around it.
func elementType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// child returns the key at a path below a section. It adds what is missing.
func (s *key) child(path string) *key {
	name, rest, more := strings.Cut(path, ".")
	k := s.find(name)
	if k == nil {
		k = &key{name: name}
		s.inner = append(s.inner, k)
	}
	if more {
		return k.child(rest)
	}
	return k
}

// find returns the key with this name; nil: there is none.
func (s *key) find(name string) *key {
	if i := slices.IndexFunc(s.keys(), func(k *key) bool { return k.name == name }); i >= 0 {
		return s.keys()[i]
	}
	return nil
}

// valueName says what the value of a key is, for messages and the
// documentation.
func (k *key) valueName() string {
	name := k.kind.name
	if k.isSection() {
		name = "section"
	}
	if !k.isList {
		return name
	}
	if !strings.Contains(name, ":") && k.tag.Get("words") == "" {
		name += "s"
	}
	return "list of " + name
}

// title returns the name of a section for messages.
func (k *key) title() string {
	switch {
	case k.name == "":
		return "this file"
	case k.name[0] == '<':
		return "a " + strings.Trim(strings.ReplaceAll(k.name, "_", "-"), "<>")
	}
	return k.name
}

// set sets a field to the value that a file has for the key.
func (k *key) set(field reflect.Value, text string) error {
	_, hasDefault := k.tag.Lookup("default")
	_, isCalculated := k.tag.Lookup("missing")
	if text == "" && (field.Kind() == reflect.String || k.kind.isList) && !k.isList && !k.required && !k.optional && !hasDefault && !isCalculated {
		field.SetZero()
		return nil
	}
	v, err := k.kind.parse(k, text)
	if err == nil {
		field.Set(reflect.ValueOf(v).Convert(field.Type()))
	}
	return err
}

// defaults returns a struct of type t, which has a section, with the defaults. There can be
// thousands of such sections, so it parses the defaults only once.
func (s *key) defaults(t reflect.Type) reflect.Value {
	if !s.initial.IsValid() {
		s.initial = reflect.New(t).Elem()
		s.setDefaults(s.initial)
	}
	return s.initial
}

// initialize sets the defaults in the struct of a section.
func (s *key) initialize(v reflect.Value) { v.Set(s.defaults(v.Type())) }

// setDefaults sets the fields of a new struct v whose default is not the zero
// value.
func (s *key) setDefaults(v reflect.Value) {
	for _, k := range s.keys() {
		if k.isSection() && (k.index == nil || v.FieldByIndex(k.index).Kind() == reflect.Struct) {
			k.setDefaults(v)
		}
		text, ok := k.tag.Lookup("default")
		if !ok {
			continue
		}
		field, texts := v.FieldByIndex(k.index), []string{text}
		if k.isList {
			texts = strings.Split(text, ", ")
			field.Set(reflect.MakeSlice(field.Type(), len(texts), len(texts)))
		}
		for i, text := range texts {
			to := field
			if k.isList {
				to = field.Index(i)
			}
			if err := k.set(to, text); err != nil {
				panic("BUG: the default of key " + k.name + " is invalid: " + err.Error())
			}
		}
	}
}

// changesNeedingRestart returns the keys that differ in a and b, and take effect
// only after a restart. path is that of the section.
func (s *key) changesNeedingRestart(path string, a, b reflect.Value) (changed []string) {
	for _, k := range s.keys() {
		at := path + k.name
		if k.index == nil {
			changed = append(changed, k.changesNeedingRestart(at+".", a, b)...)
			continue
		}
		x, y := a.FieldByIndex(k.index), b.FieldByIndex(k.index)
		switch {
		case x.Kind() == reflect.Pointer && !x.IsNil() && !y.IsNil():
			changed = append(changed, k.changesNeedingRestart(at+".", x.Elem(), y.Elem())...)
		case x.Kind() == reflect.Struct && k.isSection():
			changed = append(changed, k.changesNeedingRestart(at+".", a, b)...)
		case k.restart && !reflect.DeepEqual(x.Interface(), y.Interface()):
			changed = append(changed, at)
		}
	}
	return changed
}

// KeysNeedingRestart returns the keys that have another value in next, but take
// effect only after a restart.
func (c *Config) KeysNeedingRestart(next *Config) []string {
	changed := keysOf(reflect.TypeFor[Config]()).changesNeedingRestart("", reflect.ValueOf(c).Elem(), reflect.ValueOf(next).Elem())
	if c.Name != next.Name { // the default folder has the name in its path
		changed = slices.DeleteFunc(changed, func(k string) bool { return k == "loadbalancer.state_dir" })
	}
	return changed
}
