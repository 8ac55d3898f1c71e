package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

const (
	referenceFile = "../../docs/configuration.md"

	inRule = "<block>.rules[]."
)

// isBelow reports whether a key is inside the section at path.
func (k documentedKey) isBelow(path string) bool {
	return strings.HasPrefix(k.path, path+".") || strings.HasPrefix(k.path, path+"[].")
}

// parts returns the meaning of a key; one that is too long for a cell, as its sentences.
func (k documentedKey) parts() []string {
	const cellMax = 450
	meaning := strings.ReplaceAll(k.comment, "a <block>", "a `<block>`")
	if len(meaning) <= cellMax {
		return []string{meaning}
	}
	return strings.Split(regexp.MustCompile("\\. ([A-Z`])").ReplaceAllString(meaning, "\n$1"), "\n")
}

// notes returns what the row of a key leaves out.
func (k documentedKey) notes() string {
	parts := k.parts()
	if len(parts) == 1 {
		return ""
	}
	return "\n**`" + k.path + "`**\n- " + strings.Join(parts[1:], ".\n- ") + ".\n"
}

// rowsBelow returns the rows of the keys in a section, without the path of the section.
func rowsBelow(keys []documentedKey, path string) (rows string) {
	for _, k := range keys {
		if k.isBelow(path) {
			k.path = strings.TrimPrefix(k.path, path)
			rows += k.row() + k.notes()
		}
	}
	return rows
}

// referenceKeys returns the keys that get a row. A section with the same keys as an earlier one only names that, and the
// row of rules names the filters.
func referenceKeys(all []documentedKey) (keys []documentedKey) {
	var filters, repeated []string
	firstWith := map[string]string{}
	for _, k := range all {
		if slices.ContainsFunc(repeated, k.isBelow) {
			continue
		}
		if name, ok := strings.CutPrefix(k.path, inRule); ok && k.isFilter {
			filters, repeated = append(filters, "`"+name+"`"), append(repeated, k.path)
			continue
		}
		if k.isSection() {
			if rows := rowsBelow(all, k.path); firstWith[rows] == "" {
				firstWith[rows] = k.path
			} else if rows != "" {
				k.comment, repeated = k.comment+"; it has the keys of `"+firstWith[rows]+"`", append(repeated, k.path)
			}
		}
		keys = append(keys, k)
	}
	rules := slices.IndexFunc(keys, func(k documentedKey) bool { return k.path == "<block>.rules" })
	keys[rules].comment += ". A rule can also have these keys of a <block>: " + strings.Join(filters, ", ")
	return keys
}

// TestDocumentation wants the tables of docs/configuration.md to have all keys just as the code has them, each once.
func TestDocumentation(t *testing.T) {
	harness.SingleGoroutine(t)
	data, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	all := documentedKeys(t)
	keys := referenceKeys(all)
	section := func(path string) string { name, _, _ := strings.Cut(path, "."); return name }
	text := regexp.MustCompile("(?m)(^\\| `.*\n)+(\n\\*\\*`.*\n(- .*\n)+)*").ReplaceAllStringFunc(string(data), func(rows string) string {
		path, _, _ := strings.Cut(rows[3:], "`")
		var b, notes strings.Builder
		for _, k := range keys {
			if section(k.path) == section(path) {
				b.WriteString(k.row())
				notes.WriteString(k.notes())
			}
		}
		return b.String() + notes.String()
	})
	updateGolden(t, referenceFile, text)

	for _, k := range keys {
		if n := strings.Count(text, "\n| `"+k.path+"` |"); n != 1 {
			t.Errorf("%s has %d rows; each section at the top of the file needs one table", k.path, n)
		}
	}
	for _, k := range all { // also those without a row of their own
		if slices.ContainsFunc(k.parts(), func(part string) bool { return !strings.Contains(text, part) }) {
			t.Errorf("the meaning of %s is missing", k.path)
		}
	}
	if strings.Contains(text, "`"+inRule+"cors") || strings.Count(text, ".jwt.issuer` |") != 1 {
		t.Error("a section stands twice")
	}
}
