package tenant

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
)

// Mapping says how an import reads a table that another program has written. Its messages name the flags of
// "jetway tenants import". A column that it names loses the meaning that its name has in a tenants file.
type Mapping struct {
	// IsDirectory says that the table is the tenants file in use, so Columns.Ignored is about its columns.
	IsDirectory bool

	columns  map[int]string // of the table, by those of a tenants file
	switches []activeSwitch
	ignored  []string
}

// mappedFields returns the names of the columns of a tenants file, in their order.
func mappedFields() []string {
	return []string{"name", "id", "active", "plan", "hosts", "domain", "state", "settings"}
}

// Map takes a field from a column. pair is FIELD=COLUMN.
func (m *Mapping) Map(pair string) error {
	field, column, _ := strings.Cut(pair, "=")
	at := slices.Index(mappedFields(), field)
	switch {
	case at < 0 || strings.TrimSpace(column) == "":
		return problem.New("", "FIELD=COLUMN, with one of the fields "+strings.Join(mappedFields(), ", "))
	case m.columns[at] != "":
		return problem.New(field+" comes from the column "+text.Quote(m.columns[at])+" already", "each field once")
	case at == activeColumn:
		return m.Switch(column+"=true", true)
	case m.columns == nil:
		m.columns = map[int]string{}
	}
	m.columns[at] = column
	return nil
}

// Ignore leaves columns out. list has commas between them.
func (m *Mapping) Ignore(list string) error {
	for column := range strings.SplitSeq(list, ",") {
		if strings.TrimSpace(column) == "" {
			return problem.New("", "names of columns, with commas between them")
		}
		m.ignored = append(m.ignored, column)
	}
	return nil
}

// IsEmpty reports whether m names no column.
func (m *Mapping) IsEmpty() bool { return len(m.used())+len(m.ignored) == 0 }

// used returns the columns from which m takes something.
func (m *Mapping) used() []string {
	list := slices.Sorted(maps.Values(m.columns))
	for _, s := range m.switches {
		list = append(list, s.column)
	}
	return list
}

// names reports whether m names a column. m can be nil.
func (m *Mapping) names(column string) bool {
	return m != nil && len(sheet.Find(append(m.used(), m.ignored...), column)) > 0
}

// rename changes the columns of a tenants file to those of the table. m can be nil.
func (m *Mapping) rename(columns []sheet.Column) []sheet.Column {
	for i := 0; i < len(columns) && m != nil; i++ {
		c := &columns[i]
		c.Aliases = slices.DeleteFunc(c.Aliases, m.names)
		if mapped := m.columns[i]; mapped != "" {
			c.Name, c.Aliases = mapped, nil
		} else if m.names(c.Name) {
			c.Name = ""
		}
	}
	return columns
}

// mappedTable is a Mapping for one table.
type mappedTable struct {
	r        *sheet.Reader
	header   []string
	switches []activeSwitch
	unread   []int // the columns of which nobody has said anything
}

// open compares the mapping with the header of a table. It returns nil if there is no mapping.
func (c *Columns) open(r *sheet.Reader) (*mappedTable, error) {
	m := c.Import
	if m == nil {
		return nil, nil
	}
	t := &mappedTable{r: r, header: r.Header(), switches: slices.Clone(m.switches)}
	if err := t.checkNamed(m); err != nil {
		return nil, err
	}
	for i := range t.switches {
		t.switches[i].at = sheet.Find(t.header, t.switches[i].column)[0]
	}
	var doubtful []string
	for at, name := range t.header {
		if name == "" || r.Reads(at) || m.names(name) || m.IsDirectory && len(sheet.Find(c.Ignored, name)) > 0 {
			continue
		}
		if t.unread = append(t.unread, at); isNameOfSwitch(name) {
			doubtful = append(doubtful, name)
		}
	}
	if len(doubtful) > 0 {
		return nil, &sheet.LineError{Line: r.HeaderLine(), Err: undecidedSwitches(doubtful)}
	}
	return t, nil
}

// checkNamed refuses a table that lacks a column of m, or has it twice.
func (t *mappedTable) checkNamed(m *Mapping) error {
	line := max(t.r.HeaderLine(), 1)
	wrong, _ := t.r.Err().(*sheet.LineError)
	switch name := m.columns[nameColumn]; {
	case t.header == nil && name != "":
		return &sheet.LineError{Line: line, Err: problem.New("found no header with the column "+text.Quote(name),
			"a first row with the names of the columns")}
	case t.header == nil && wrong != nil:
		e := problem.Of(wrong.Err)
		return &sheet.LineError{Line: wrong.Line, Err: problem.New(e.What, e.Want+"; or --column name=COLUMN")}
	case wrong != nil:
		return wrong
	}
	used := m.used()
	for i, name := range append(used, m.ignored...) {
		if found := len(sheet.Find(t.header, name)); found == 0 {
			want := "a first row with the names of the columns"
			if t.header != nil {
				want = "one of " + quoteAll(t.header)
			}
			return &sheet.LineError{Line: line, Err: problem.New("the table has no column "+text.Quote(name), want)}
		} else if found > 1 && i < len(used) {
			what := fmt.Sprintf("the table has %d columns %s", found, text.Quote(name))
			return &sheet.LineError{Line: line, Err: problem.New(what, "another name for all but one")}
		}
	}
	return nil
}

// finish applies the switches to the entry of the current row. t can be nil.
func (t *mappedTable) finish(e *Entry) error {
	if t == nil {
		return nil
	}
	cells := t.r.Cells()
	if name := t.r.Values[nameColumn]; sheet.IsNull(name) {
		return inColumn(t.r.NameOf(nameColumn), problem.New(text.Quote(name)+" is not a tenant name", "a name"))
	}
	if t.hasSwitches() && len(cells) != len(t.header) { // a switch would get the cell of another column, or none
		return problem.New(fmt.Sprintf("the row has %d cells, and the header %d", len(cells), len(t.header)),
			"a cell for each column, and quotes around one that contains the separator")
	}
	for _, at := range t.unread {
		if at < len(cells) && isValueOfSwitch(cells[at]) {
			undecided := problem.Of(undecidedSwitches(t.header[at : at+1]))
			return problem.New(undecided.What+", because it has "+text.Quote(cells[at]), undecided.Want)
		}
	}
	for _, s := range t.switches {
		isOn, err := s.read(cells[s.at])
		if err != nil {
			return inColumn(t.header[s.at], err)
		}
		e.Inactive = e.Inactive || !isOn
	}
	return nil
}

func (t *mappedTable) hasSwitches() bool { return t != nil && len(t.switches) > 0 }

// blame names the column of an error in an import, whose table can have many that look alike. err can be nil.
func (c *Columns) blame(r *sheet.Reader, column int, err error) error {
	if err == nil || c.Import == nil {
		return err
	}
	return inColumn(r.NameOf(column), err)
}

// inColumn adds to the error about a cell which column that is in.
func inColumn(name string, err error) error {
	e := problem.Of(err)
	return problem.New("column "+text.Quote(name)+": "+e.What, e.Want)
}

func quoteAll(list []string) string {
	quoted := make([]string, len(list))
	for i, s := range list {
		quoted[i] = text.Quote(s)
	}
	return strings.Join(quoted, ", ")
}
