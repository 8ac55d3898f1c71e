package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"jetway/test/harness"
)

// documentedKey is a key as users see it.
type documentedKey struct {
	*key
	path    string // "<block>" is services.defaults, a service, a domain and a sub-domain
	field   reflect.StructField
	comment string
}

// modulePath returns the path that go.mod gives the module.
func modulePath() string { return strings.TrimSuffix(reflect.TypeFor[key]().PkgPath(), "/app/config") }

// fieldComments returns the comments of all fields with keys in a package, by type
// and tag.
func fieldComments(t *testing.T, pkg string) map[string]string {
	t.Helper()
	files, err := filepath.Glob("../../" + strings.TrimPrefix(pkg, modulePath()+"/") + "/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("package %s: %d files, %v", pkg, len(files), err)
	}
	comments := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") || !bytes.Contains(text, []byte(`key:"`)) {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if fields, ok := spec.Type.(*ast.StructType); ok {
				for _, field := range fields.Fields.List {
					text := field.Doc.Text()
					if text == "" {
						text = field.Comment.Text()
					}
					if field.Tag != nil {
						comments[spec.Name.Name+field.Tag.Value] = strings.Join(strings.Fields(text), " ")
					}
				}
			}
			return false
		})
	}
	return comments
}

// documentedKeys returns all keys of loadbalancer.conf in the order of the
// documentation.
func documentedKeys(t *testing.T) (all []documentedKey) {
	fields := map[string]documentedKey{}
	packages := map[string]map[string]string{}
	var describe func(s reflect.Type, path string, around ...reflect.Type)
	describe = func(s reflect.Type, path string, around ...reflect.Type) {
		if packages[s.PkgPath()] == nil {
			packages[s.PkgPath()] = fieldComments(t, s.PkgPath())
		}
		for i := range s.NumField() {
			f := s.Field(i)
			name, options, _ := strings.Cut(f.Tag.Get("key"), ",")
			at := strings.Trim(path+"."+name, ".")
			if comment := packages[s.PkgPath()][s.Name()+"`"+string(f.Tag)+"`"]; name != "" && comment != "" {
				fields[at] = documentedKey{field: f, comment: comment}
			}
			elem := f.Type
			for elem.Kind() == reflect.Slice || elem.Kind() == reflect.Pointer {
				if elem.Kind() == reflect.Slice && !strings.HasSuffix(name, ">") {
					at += "[]"
				}
				elem = elem.Elem()
			}
			switch {
			case !strings.HasPrefix(elem.PkgPath(), modulePath()+"/") || elem.Kind() != reflect.Struct:
			case options == "inline":
				describe(elem, at, around...)
			case name != "" && !slices.Contains(around, elem):
				describe(elem, at, append(around, elem)...)
			}
		}
	}
	describe(reflect.TypeFor[configFile](), "")
	root := keysOf(reflect.TypeFor[configFile]())
	blockKeys := keysOf(reflect.TypeFor[block]())
	var walk func(s *key, path string)
	walk = func(s *key, path string) {
		for _, k := range s.keys() {
			at := strings.TrimPrefix(path+"."+k.name, ".")
			if strings.HasPrefix(path, "services.<") && blockKeys.find(k.name) != nil {
				continue // in the table of <block>
			}
			d := fields[strings.Replace(at, "<block>", "services.defaults", 1)]
			if d.comment == "" {
				t.Errorf("key %s has no comment", at)
			}
			all = append(all, documentedKey{k, at, d.field, d.comment})
			if k.isList {
				at += "[]"
			}
			if at != "services.defaults" {
				walk(k, at)
			}
		}
	}
	walk(root, "")
	walk(blockKeys, "<block>")
	return all
}

// limits returns the limits of a value.
func (k *key) limits() string {
	least, most, or := k.tag.Get("min"), k.tag.Get("max"), k.tag.Get("or")
	if or != "" {
		or = ", or " + or
	}
	switch {
	case least == "1ms" && most == "":
		return "above 0s"
	case least != "" && most != "":
		return least + " to " + most + or
	case least != "":
		return "at least " + least + or
	case most != "":
		return "at most " + most
	}
	return ""
}

// standard returns the default as in a file.
func (k documentedKey) standard() string {
	text, ok := k.tag.Lookup("default")
	switch {
	case k.isList:
		return "[" + text + "]"
	case !ok:
		text = k.kind.format(reflect.Zero(k.field.Type))
	}
	if text == "" || text == "*" {
		return strconv.Quote(text)
	}
	return text
}

// row returns the key as a row of a table.
func (k documentedKey) row() string {
	standard := ""
	switch missing := k.tag.Get("missing"); {
	case k.required:
		standard = "**required** "
	case missing != "":
		standard = missing + " "
	case k.optional, k.isSection() && !k.isList, k.kind.read != nil && k.kind.parse == nil, strings.HasPrefix(k.path, "tenants.plans.<plan>.") && !k.isList:
	default:
		standard = "`" + k.standard() + "` "
	}
	parts := k.parts()
	meaning := parts[0]
	if limits := k.limits(); limits != "" {
		meaning += "; " + limits
	}
	if len(parts) > 1 {
		meaning += "; more below the table"
	}
	if k.restart {
		meaning += " ↻"
	}
	return fmt.Sprintf("| `%s` | %s | %s| %s |\n", k.path, k.valueName(), standard, meaning)
}

// updateGolden writes or compares a file that is made from the code.
func updateGolden(t *testing.T, file, text string) {
	t.Helper()
	if os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if old, err := os.ReadFile(file); err != nil || string(old) != text {
		t.Errorf("%s does not have all keys as in the code; run UPDATE_GOLDEN=1 go test ./app/config (%v)", file, err)
	}
}

// TestEditorSchema wants schema.json to have all keys just as the code has them.
func TestEditorSchema(t *testing.T) {
	harness.SingleGoroutine(t)
	keys := map[string]documentedKey{}
	for _, k := range documentedKeys(t) {
		keys[k.path] = k
	}
	anyCase := func(words string) string {
		return regexp.MustCompile(`[a-z]`).ReplaceAllStringFunc(words, func(c string) string { return "[" + c + strings.ToUpper(c) + "]" })
	}
	const onWords, offWords = "true|yes|on|y|t|1", "false|no|off|n|f|0"
	var section func(s *key, path string) map[string]any
	value := func(k documentedKey) map[string]any {
		words, names := k.tag.Get("words"), strings.Split(k.kind.name, ", ")
		number := func(kind string) map[string]any {
			n := map[string]any{"type": kind}
			for name, tag := range map[string]string{"minimum": "min", "maximum": "max"} {
				if limit, err := strconv.Atoi(k.tag.Get(tag)); err == nil && k.tag.Get("or") == "" {
					n[name] = limit
				}
			}
			return n
		}
		text := map[string]any{"type": []string{"string", "number", "boolean"}}
		switch {
		case k.kind.name == "section":
			return map[string]any{"type": "object"}
		case k.kind.name == "number or section":
			return map[string]any{"type": []string{"integer", "string", "object"}}
		case k.kind.name == "text or list", k.kind.name == "status codes":
			return map[string]any{"type": []string{"string", "number", "array"}}
		case k.kind.read != nil: // balance
			return map[string]any{"anyOf": []any{map[string]any{"enum": names[:len(names)-1]}, map[string]any{"type": []string{"string", "object"}}}}
		case k.kind.name == "true or false":
			return map[string]any{"type": []string{"boolean", "string", "integer"}, "minimum": 0, "maximum": 1,
				"pattern": `\$\{|^(` + anyCase(onWords+"|"+offWords) + `)$`}
		case words != "":
			list := strings.Split(strings.ToLower(words), ",")
			forms := []any{map[string]any{"enum": list}, map[string]any{"type": "string", "pattern": `\$\{|^(` + anyCase(strings.Join(list, "|")) + `)$`}}
			if slices.Contains(list, "off") { // Helm reads it as false
				forms = append(forms, map[string]any{"const": false})
			}
			return map[string]any{"anyOf": forms}
		case k.kind.name == "number" && k.field.Type.Kind() != reflect.Float64, k.kind.name == "port":
			text = number("integer")
		case k.kind.name == "number", k.kind.name == "rate":
			text = map[string]any{"type": "number"}
		case k.kind.name == "duration":
			text = map[string]any{"type": []string{"string", "integer"}, "minimum": 0, "maximum": 0, "pattern": `^0$|^([0-9.]+ *[A-Za-zµμ]+ *)+$`}
		case k.kind.name == "size":
			text = map[string]any{"type": []string{"string", "integer"}, "minimum": 0, "maximum": 0, "pattern": `^0$|^[0-9.]+ *([KMGTkmgt][Ii]?[Bb]|[KMGTkmgt][Ii]|[Bb])$`}
		case k.kind.name == "percentage":
			text = map[string]any{"type": "string", "pattern": `^[0-9.]+%$`}
		default:
			return text
		}
		return map[string]any{"anyOf": []any{text, map[string]any{"type": "string", "pattern": `\$\{`}}}
	}
	section = func(s *key, path string) map[string]any {
		all := map[string]any{"type": "object", "additionalProperties": false}
		properties, required := map[string]any{}, []string{}
		for _, k := range s.keys() {
			at := strings.TrimPrefix(path+"."+k.name, ".")
			if strings.HasPrefix(path, "services.<") && keys[at].key == nil {
				properties[k.name] = map[string]any{"$ref": "#/properties/services/properties/defaults/properties/" + k.name}
				continue
			}
			d, ok := keys[strings.Replace(at, "services.defaults.", "<block>.", 1)]
			if !ok {
				t.Fatalf("key %s is not documented", at)
			}
			if k.isList {
				at += "[]"
			}
			v := value(d)
			if k.isSection() {
				v = section(k, at)
			}
			if k.isWordList() {
				v = map[string]any{"type": []string{"array", "string"}, "items": v}
			} else if k.tag.Get("single") != "" {
				v = map[string]any{"anyOf": []any{map[string]any{"type": "array", "items": v}, v}}
			} else if k.tag.Get("names") != "" {
				v = map[string]any{"anyOf": []any{v, map[string]any{"type": []string{"array", "string"}, "items": map[string]any{"type": "string"}}}}
			} else if k.isList {
				v = map[string]any{"type": "array", "items": v}
			}
			if k.isFilter {
				forms := []any{v, map[string]any{"enum": []any{"off", false, 0}}, map[string]any{"type": "string", "pattern": `\$\{|^(` + anyCase(offWords) + `)$`}}
				if k.isSection() && !k.isList {
					delete(v, "required") // they can be inherited
					if forms = append(forms, map[string]any{"enum": []any{"on", true, 1}}, map[string]any{"type": "string", "pattern": `^(` + anyCase(onWords) + `)$`}); k.tag.Get("short") != "" {
						forms = append(forms, map[string]any{"type": []string{"string", "number", "array"}})
					}
				}
				v = map[string]any{"anyOf": forms}
			} else if k.tag.Get("short") != "" {
				v = map[string]any{"anyOf": []any{v, map[string]any{"type": "string"}}}
			}
			v["description"] = d.comment
			if k.name[0] == '<' {
				all["additionalProperties"] = v
				continue
			}
			if _, ok := k.tag.Lookup("default"); ok && !k.isList {
				v["default"] = d.standard()
				if text, kinds := d.standard(), fmt.Sprint(v); json.Valid([]byte(text)) && (text[0] == '"' || strings.Contains(kinds, "integer") || strings.Contains(kinds, "number") || strings.Contains(kinds, "boolean")) {
					v["default"] = json.RawMessage(text)
				}
			}
			properties[k.name] = v
			if at == "services" {
				all["anyOf"] = []any{map[string]any{"required": []string{at}}, map[string]any{"required": []string{"ingress"}}}
			} else if k.required {
				required = append(required, k.name)
			}
		}
		all["properties"] = properties
		if len(required) > 0 {
			all["required"] = required
		}
		return all
	}
	schema := section(keysOf(reflect.TypeFor[configFile]()), "")
	schema["patternProperties"] = map[string]any{"^x-": map[string]any{}} // for anchors
	schema["$schema"], schema["title"] = "http://json-schema.org/draft-07/schema#", "loadbalancer.conf of Jetway"
	encode := func(v any) string {
		var b bytes.Buffer
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		e.SetIndent("", " ")
		if err := e.Encode(v); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	updateGolden(t, "schema.json", encode(schema))

	// Helm checks the same keys before it installs Jetway.
	const chart = "../../contrib/helm/jetway/values.schema.json"
	data, err := os.ReadFile(chart)
	var values map[string]any
	if err == nil {
		err = json.Unmarshal(data, &values)
	}
	if err != nil {
		t.Fatal(err)
	}
	schema["$id"] = "loadbalancer.schema.json" // its references begin there
	values["properties"].(map[string]any)["config"] = schema
	updateGolden(t, chart, encode(values))
}

// TestSchemaTakesSpellingsOfParser: an editor or Helm must not refuse these valid values.
func TestSchemaTakesSpellingsOfParser(t *testing.T) {
	harness.Thorough(t)
	type node struct {
		Properties map[string]node
		AnyOf      []node
		Pattern    string
	}
	var root node
	data, err := os.ReadFile("schema.json")
	if err == nil {
		err = json.Unmarshal(data, &root)
	}
	if err != nil {
		t.Fatal(err)
	}
	for path, texts := range map[string][]string{
		"limits.dry_run": {"ON", "oN", "1", "t", "F"},
		"limits.body":    {"0", "1KIB", "1ki", "5000b", "1  GB"},
		"timeouts.total": {"1h  30m", "90000000µs"},
		"compress":       {"ON", "yes", "1", "OFF", "no", "0"},
		"rules":          {"OFF", "no"},
	} {
		at, keys := root.Properties["services"].Properties["defaults"], "VALUE"
		for name := range strings.SplitSeq(path, ".") {
			at, keys = at.Properties[name], strings.Replace(keys, "VALUE", "{"+name+": VALUE}", 1)
		}
		for _, text := range texts {
			mustParse(t, `services: {a: {hosts: [a.test], members: ["10.0.0.1:80"]}, defaults: `+strings.Replace(keys, "VALUE", strconv.Quote(text), 1)+"}", nil)
			if !slices.ContainsFunc(append(at.AnyOf, at), func(n node) bool { return n.Pattern != "" && regexp.MustCompile(n.Pattern).MatchString(text) }) {
				t.Errorf("no pattern of %s takes %q", path, text)
			}
		}
	}
}

// TestExamples parses every YAML example of the documentation that is a whole
// file.
func TestExamples(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	environment := map[string]string{"JETWAY_NAME": "lb1", "JETWAY_IP": "10.0.0.4", "JETWAY_PRIORITY": "110"}
	lookup := func(name string) (string, bool) { value, ok := environment[name]; return value, ok }
	n := 0
	for _, page := range append(pages, "../../README.md") {
		data, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, example := range regexp.MustCompile("(?ms)^```yaml\n((?:loadbalancer|membership|services|tenants):.*?)^```").FindAllSubmatch(data, -1) {
			if !regexp.MustCompile(`(?ms)^services:.*\bhosts:`).Match(example[1]) {
				continue // only a part of the file
			}
			n++
			if _, err := alsoLive(Parse("example", example[1], lookup)); err != nil {
				t.Errorf("%s:\n%s%v", page, example[1], err)
			}
		}
	}
	if n < 10 {
		t.Errorf("the documentation has only %d examples of a whole file", n)
	}
}

// TestShippedFile: loadbalancer.conf and the sample of the packages are valid, also with everything that they show as a
// comment.
func TestShippedFile(t *testing.T) {
	testShippedFile(t, "../../loadbalancer.conf")
	testShippedFile(t, "../../contrib/sample/loadbalancer.conf")
}

func testShippedFile(t *testing.T, file string) {
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.RoutingConfig(nil, nil); err != nil {
		t.Error(err)
	}
	if len(c.Warnings) > 0 {
		t.Errorf("warnings: %v", c.Warnings)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	all := regexp.MustCompile(`(?m)^( *)#([^ #|])`).ReplaceAll(data, []byte("$1$2"))
	if _, err := Parse("loadbalancer.conf", all, nil); err != nil {
		t.Errorf("with everything switched on: %v", err)
	}
}

// TestSchemaIsDecoded puts something impossible at every key of the schema:
// each must be looked at and refused.
func TestSchemaIsDecoded(t *testing.T) {
	harness.SingleGoroutine(t)
	harness.Thorough(t)
	for _, k := range documentedKeys(t) {
		path := strings.NewReplacer("<block>", "services.app", "<service>", "app", "<domain>", "d", "<sub_domain>", "s", "<plan>", "p", "<site>", "eu").Replace(k.path)
		value := `["\u0001"]` // no section, no text, and no good element of a list
		file := value
		steps := strings.Split(path, ".")
		for i := len(steps) - 1; i >= 0; i-- {
			name, list := strings.CutSuffix(steps[i], "[]")
			if list {
				file = "[" + file + "]"
			}
			file = fmt.Sprintf("{%q: %s}", name, file)
		}
		_, err := Parse("lb", []byte(file), nil)
		at := fmt.Sprintf("lb:1:%d: ", strings.Index(file, value)+1)
		inside := fmt.Sprintf("lb:1:%d: ", strings.Index(file, value)+2)
		if s := fmt.Sprint(err); !strings.Contains(s, at) && !strings.Contains(s, inside) {
			t.Errorf("%s is not decoded:\n%s\n%v", k.path, file, err)
		}
		if strings.Contains(fmt.Sprint(err), "is unknown in") {
			t.Errorf("%s is unknown:\n%s\n%v", k.path, file, err)
		}
	}
}
