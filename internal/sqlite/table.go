package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ErrNoTable means that the database has no table with this name.
var ErrNoTable = errors.New("no such table")

// Table is a table of a File.
type Table struct {
	file    *File
	name    string
	root    uint32
	columns []column // in the order in which rows store them
}

// column is what CREATE TABLE says about a column. All its words are in upper case, except the text of a DEFAULT.
type column struct {
	name    string
	words   []string // after the name
	isRowID bool     // rows store NULL in its place
}

// Table finds a table by its name.
func (f *File) Table(name string) (t *Table, err error) {
	w := walk{f, map[uint32]bool{}, func(_ int64, row []Value) error { // type, name, table, first page, SQL
		if len(row) != 5 || !strings.EqualFold(row[1].Text, name) || row[0].Text == "trigger" {
			return nil
		}
		root, _ := strconv.ParseUint(row[3].Text, 10, 32)
		if t = (&Table{f, name, uint32(root), parseColumns(row[4].Text)}); root == 0 || t.columns == nil {
			return fmt.Errorf("%s is a view or a virtual table, or its key names a column twice; expected an ordinary table", name)
		}
		return nil
	}}
	if f.pages > 0 {
		err = w.tree(1, 0)
	}
	if err == nil && t == nil {
		err = fmt.Errorf("%w: %s", ErrNoTable, name)
	}
	return t, err
}

// IgnoresCase reports whether SQLite compares the texts of a column without case.
func (t *Table) IgnoresCase(name string) bool {
	i := t.find(name)
	return i >= 0 && after(outsideParentheses(t.columns[i].words), "COLLATE") == "NOCASE"
}

func outsideParentheses(words []string) (outside []string) {
	depth := 0
	for _, word := range words {
		switch {
		case word == "(":
			depth++
		case word == ")":
			depth--
		case depth == 0:
			outside = append(outside, word)
		}
	}
	return outside
}

func (t *Table) find(name string) int {
	return slices.IndexFunc(t.columns, func(c column) bool { return c.name == strings.ToUpper(name) })
}

// Rows calls row with these columns of each row, until it returns an error. The slice is valid only
// during the call.
func (t *Table) Rows(names []string, row func([]Value) error) error {
	at, chosen := make([]int, len(names)), make([]Value, len(names))
	for i, name := range names {
		if at[i] = t.find(name); at[i] < 0 {
			return fmt.Errorf("table %s has no stored column %s", t.name, name)
		}
	}
	w := walk{t.file, map[uint32]bool{}, func(id int64, values []Value) error {
		for i, n := range at {
			switch c := &t.columns[n]; {
			case c.isRowID:
				chosen[i] = Value{Text: strconv.FormatInt(id, 10)}
			case n < len(values):
				chosen[i] = values[n]
			default: // the row is older than the column
				chosen[i] = c.defaultValue()
			}
		}
		return row(chosen)
	}}
	return w.tree(t.root, 0)
}

// defaultValue returns the last DEFAULT. SET DEFAULT belongs to a foreign key.
func (c *column) defaultValue() Value {
	for i := len(c.words) - 1; i >= 0; i-- {
		if c.words[i] != "DEFAULT" || i > 0 && c.words[i-1] == "SET" {
			continue
		}
		rest := slices.DeleteFunc(slices.Clone(c.words[i+1:]), func(word string) bool { return word == "(" })
		if len(rest) > 0 && isText(rest[0]) {
			quote := rest[0][:1]
			return Value{Text: strings.ReplaceAll(rest[0][1:len(rest[0])-1], quote+quote, quote)}
		}
		if text := after(c.words[i:], "DEFAULT"); text != "NULL" {
			return Value{Text: strings.ToLower(text)}
		}
		break
	}
	return Value{Null: true}
}

func isText(word string) bool { return len(word) > 1 && (word[0] == '\'' || word[0] == '"') }

// parseColumns returns the stored columns of a statement CREATE TABLE, which SQLite has checked.
func parseColumns(sql string) (columns []column) {
	parts, end := splitStatement(sql)
	var key []string
	for _, words := range parts {
		isPrimary := after(words, "PRIMARY") == "KEY"
		switch {
		case len(words) == 0:
		case slices.Contains([]string{"CONSTRAINT", "PRIMARY", "UNIQUE", "CHECK", "FOREIGN"}, words[0]):
			for i := slices.Index(words, "PRIMARY") + 3; isPrimary && i < len(words) && words[i-1] != ")"; i++ {
				if words[i] != "(" && (words[i-1] == "(" || words[i-1] == ",") {
					key = append(key, unquote(words[i]))
				}
			}
		case !isGenerated(words) || isStored(words):
			if columns = append(columns, column{name: unquote(words[0]), words: words[1:]}); isPrimary {
				key = []string{unquote(words[0])}
			}
		}
	}
	if slices.Contains(end, "ROWID") { // the key comes first
		if len(slices.Compact(slices.Sorted(slices.Values(key)))) < len(key) { // whether rows have such a column twice depends on its collations
			return nil
		}
		place := func(c column) uint { return uint(slices.Index(key, c.name)) } // -1 becomes the greatest
		slices.SortStableFunc(columns, func(a, b column) int { return cmp.Compare(place(a), place(b)) })
		return columns
	}
	for i := range columns {
		c := &columns[i]
		c.isRowID = len(key) == 1 && key[0] == c.name && isInteger(c.words) && after(c.words, "KEY") != "DESC"
	}
	return columns
}

// isInteger reports whether the whole type of a column is INTEGER. Words that SQLite does not know, such as UNSIGNED, belong to it.
func isInteger(words []string) bool {
	constraints := []string{"CONSTRAINT", "PRIMARY", "NOT", "NULL", "UNIQUE", "CHECK", "DEFAULT", "COLLATE", "REFERENCES", "DEFERRABLE"}
	return len(words) > 0 && unquote(words[0]) == "INTEGER" && (len(words) == 1 || slices.Contains(constraints, words[1]))
}

// isGenerated reports whether the definition of a column has AS, other than in a CAST.
func isGenerated(words []string) bool { return slices.Contains(outsideParentheses(words), "AS") }

// isStored reports whether STORED follows the expression of a generated column. Elsewhere it can be a name.
func isStored(words []string) bool { return after(outsideParentheses(words[1:]), "AS") == "STORED" }

// splitStatement returns the words between the commas of the first parentheses, and those after them.
func splitStatement(sql string) (parts [][]string, end []string) {
	words := regexp.MustCompile(`(?s)--[^\n]*|/\*.*?\*/|'(?:[^']|'')*'|"(?:[^"]|"")*"|\[[^\]]*\]|` + "`[^`]*`" + `|[\w$\x{80}-\x{10ffff}]+|\S`)
	depth, isDefault := 0, false
	for _, word := range words.FindAllString(sql, -1) {
		if !isDefault || !isText(word) {
			word = strings.ToUpper(word)
		}
		if isDefault = word == "DEFAULT" || isDefault && word == "("; word == ")" {
			depth--
		}
		switch {
		case strings.HasPrefix(word, "--") || strings.HasPrefix(word, "/*"):
		case depth == 0 && word == "(", depth == 1 && word == ",":
			parts, end = append(parts, nil), nil
		case depth > 0 && len(parts) > 0:
			parts[len(parts)-1] = append(parts[len(parts)-1], word)
		default:
			end = append(end, word)
		}
		if word == "(" {
			depth++
		}
	}
	return parts, end
}

// after returns the word that follows another one, without parentheses and quotes; empty: there is none.
func after(words []string, word string) string {
	for i := slices.Index(words, word) + 1; i > 0 && i < len(words); i++ {
		if words[i] == "-" && i+1 < len(words) {
			return "-" + words[i+1]
		} else if words[i] != "(" && words[i] != "+" {
			return unquote(words[i])
		}
	}
	return ""
}

func unquote(word string) string { return strings.Trim(word, "'\"`[]") }
