package tenant

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
)

// The columns of a tenants file, in the order of csvSchema.
const (
	nameColumn = iota
	idColumn
	activeColumn
	planColumn
	hostsColumn
	domainColumn
	stateColumn
	settingsColumn
)

// csvSchema describes a tenants file. Existing files have other columns, which mean
// something else: a new optional one must not get a name that they may have. UM_ are the
// columns of the table UM_TENANT of WSO2.
func csvSchema(c *Columns, content string) sheet.Schema {
	s := sheet.Schema{
		Row: "tenant", Unnamed: hostsColumn, Ignored: c.Ignored, HowToIgnore: ", and the columns in tenants.directory.ignore_columns",
		Columns: csvColumns(c),
		Check: func(values []string) error {
			_, err := parseNameAndID(values, false) // without an ID, any title would be a tenant
			return err
		},
	}
	if m := c.Import; m != nil {
		s.Ignored = slices.Concat(c.Ignored, m.used(), m.ignored)
		s.HowToIgnore, s.ListsAll, s.IsExport = ", and the columns in --ignore", true, true
	}
	s.Columns[idColumn].Required = s.Columns[idColumn].Name != ""
	if c.IDColumnOptional && sheet.NewReader(content, s).Err() != nil {
		s.Columns[idColumn].Required = false
	}
	return s
}

func csvColumns(c *Columns) []sheet.Column {
	return c.Import.rename([]sheet.Column{
		{Name: "name", Aliases: []string{"UM_DOMAIN_NAME", "tenant domain", "tenant name", "tenant"}, Required: true},
		{Name: "id", Aliases: []string{"UM_ID", "tenant id"}},
		{Name: "active", Aliases: []string{"UM_ACTIVE"}},
		{Name: "plan"},
		{Name: "hosts"},
		{Name: c.Domain},
		{Name: c.State},
		{Name: c.Settings},
	})
}

// File is the content of a tenants file.
type File struct {
	Entries  []Entry
	Lines    []int32 // of each entry
	HasHosts bool    // it has a column for hosts
	// It has those that Columns names.
	HasDomains, HasStates, HasSettings bool
	// It lacks this column. Unlike in Gaps, it need not have a header.
	OmitsActive, OmitsPlan bool
	Warnings               []*sheet.LineError
	Removed                Removed
	Gaps                   Gaps
	EndsShort              bool             // its last row is a tenant, and has no cell for a column of the header
	Folded                 *sheet.LineError // see NoteName
}

// NoteName notes the first name that is valid only in lower case, such as İzmir. It can be meant as another tenant than izmir.
func (f *File) NoteName(written string, line int) {
	if f.Folded == nil && utf8.RuneCountInString(written) != len(written) {
		f.Folded = &sheet.LineError{Line: line, Err: problem.New("the name "+text.Quote(written)+" counts as "+text.Quote(strings.ToLower(written)), "only letters of ASCII")}
	}
}

// ReadCSV reads a table with the columns name, id, active, plan and hosts, in any form that
// package sheet knows. Without a header it has the first four. columns can be nil.
// The entries keep parts of content. The error is a *sheet.LineError.
func ReadCSV(content string, columns *Columns) (*File, error) {
	columns = cmp.Or(columns, &Columns{})
	size := min(strings.Count(content, "\n")+1, 1<<20) // the lines can be empty
	f := &File{Entries: make([]Entry, 0, size), Lines: make([]int32, 0, size)}
	r := sheet.NewReader(content, csvSchema(columns, content))
	mapped, err := columns.open(r)
	if err != nil {
		return nil, err
	}
	var hosts []OwnHost
	var hasBit, hasEmpty bool // in the column active
	for r.Next() {
		if f.EndsShort = !r.IsComment() && r.IsShort(); r.IsComment() {
			f.Removed.note(r, columns)
			continue
		}
		e, err := parseEntry(r, columns)
		if err == nil {
			hosts, err = appendOwnHosts(hosts[:0], e.Name, e.Hosts)
			err = columns.blame(r, hostsColumn, err)
		}
		if err == nil {
			err = mapped.finish(&e)
		}
		if hasBit, hasEmpty = hasBit || r.Values[activeColumn] == "\x01", hasEmpty || r.Values[activeColumn] == ""; hasBit && hasEmpty {
			err = problem.New("the column active has bits and empty cells, which is how some programs print the bit 0", "numbers, as from active+0")
		}
		if err != nil {
			r.Fail(err)
		}
		f.NoteName(r.Values[nameColumn], r.Line())
		r.CheckExtraCells(e.isDisabledBy)
		f.Entries, f.Lines = append(f.Entries, e), append(f.Lines, int32(r.Line()))
	}
	if err := r.Err(); err != nil {
		return nil, err
	}
	f.HasHosts, f.HasDomains, f.HasStates, f.Warnings = r.Has(hostsColumn), r.Has(domainColumn), r.Has(stateColumn), r.Warnings
	f.HasSettings, f.Gaps = r.Has(settingsColumn), gapsOf(r)
	f.OmitsActive, f.OmitsPlan = !r.Shows(activeColumn) && !mapped.hasSwitches(), !r.Shows(planColumn)
	if last := len(f.Entries) - 1; last > 1 && slices.Contains([]string{"total", "totals", "sum", "summe", "gesamt", "totale", "totaal"}, f.Entries[last].Name) {
		f.Warnings = append(f.Warnings, &sheet.LineError{Line: int(f.Lines[last]), Err: problem.New(text.Quote(f.Entries[last].Name)+" counts as a tenant, but looks like a row of totals", "only tenants")})
	} else if f.EndsShort && slices.Contains([]string{"commit", "rollback", "reset"}, f.Entries[last].Name) {
		f.Warnings = append(f.Warnings, &sheet.LineError{Line: int(f.Lines[last]), Err: problem.New(text.Quote(f.Entries[last].Name)+" counts as a tenant, but looks like a message of psql", "only tenants, as from psql --quiet")})
	}
	return f, nil
}

func gapsOf(r *sheet.Reader) Gaps {
	return Gaps{NoActive: !r.Has(activeColumn), NoPlan: !r.Has(planColumn)}
}

// isDisabledBy reports whether a cell that is in no column may be meant to disable the tenant.
func (e *Entry) isDisabledBy(cell string) bool {
	active, known := findActive(cell)
	return known && !active && !e.Inactive
}

func parseEntry(r *sheet.Reader, c *Columns) (Entry, error) {
	values := r.Values
	e, err := parseNameAndID(values, c.IDCellOptional || !r.Has(idColumn))
	if err != nil && ValidName(e.Name) {
		return e, c.blame(r, idColumn, err)
	} else if err != nil {
		return e, c.blame(r, nameColumn, err)
	}
	e.Domain = values[domainColumn]
	if e.State, err = ParseState(values[stateColumn]); err != nil {
		return e, c.blame(r, stateColumn, err)
	}
	if e.Settings = values[settingsColumn]; e.Settings != "" && !c.anySettings {
		e.Settings, err = ChangeSettings("", e.Settings)
	}
	if err != nil {
		return e, c.blame(r, settingsColumn, err)
	}
	active, err := ParseActive(values[activeColumn])
	e.Inactive, e.Plan, e.Hosts = !active, values[planColumn], values[hostsColumn]
	return e, c.blame(r, activeColumn, err)
}

func parseNameAndID(values []string, idOptional bool) (e Entry, err error) {
	name, id := values[nameColumn], values[idColumn]
	e.Name = strings.ToLower(name)
	switch {
	case name == "":
		return e, problem.New("the name is empty", "name,id")
	case id == "" && idOptional:
		return e, e.Check()
	case id == "":
		return e, problem.New(text.Quote(name)+" has no id", "name,id")
	}
	if e.ID, err = parseIDCell(id); err != nil {
		return e, err
	}
	return e, e.Check()
}

// parseIDCell parses an ID that a spreadsheet may have formatted as a number.
func parseIDCell(cell string) (ID, error) {
	id, err := parseID(withoutDecimals(cell))
	switch {
	case err == nil || cell[0] < '1' || cell[0] > '9':
	case strings.Trim(cell, "0123456789.,Ee+") == "" && strings.ContainsAny(cell, "Ee"):
		err = problem.New("the id "+text.Quote(cell)+" has an exponent, so digits may be lost", "all its digits; format the column as text")
	case strings.Trim(cell, "0123456789.,' \u00a0\u202f\u2019") == "" && strings.Trim(cell, "0123456789") != "":
		err = problem.New("the id "+text.Quote(cell)+" has decimals or a separator for thousands", "only digits; format the column as text")
	}
	return id, err
}

// withoutDecimals returns 42 for 42.0, 42,00 and 4.2E+01. It leaves 42.000, which can also be 42000,
// and 4E+01, which can be rounded.
func withoutDecimals(cell string) string {
	at := strings.IndexAny(cell, ".,Ee")
	if at < 1 || strings.Trim(cell, "0123456789.,Ee+") != "" {
		return cell
	}
	number, exponent, hasExponent := strings.Cut(strings.ToUpper(cell), "E+")
	whole, decimals := number[:min(at, len(number))], number[min(at+1, len(number)):]
	shift, err := strconv.ParseUint(cmp.Or(exponent, "0"), 10, 5)
	if err != nil || int(shift) > len(decimals) || !hasExponent && (len(decimals) == 3 || decimals == "" || cell[at] > '9') ||
		strings.Trim(decimals[shift:], "0") != "" {
		return cell
	}
	return whole + decimals[:shift]
}

// activeWords returns how people, databases and the spreadsheets of several languages write yes and no.
func activeWords() [24][2]string {
	return [...][2]string{
		{"true", "false"}, {"1", "0"}, {"yes", "no"}, {"t", "f"}, {"y", "n"}, {"active", "inactive"}, {"on", "off"}, {"enabled", "disabled"},
		{"-1", "0"}, {"\x01", "\x00"}, {"b'1'", "b'0'"}, {"0x01", "0x00"},
		{"wahr", "falsch"}, {"ja", "nein"}, {"vrai", "faux"}, {"oui", "non"}, {"verdadero", "falso"}, {"sí", "no"}, {"si", "no"},
		{"verdadeiro", "falso"}, {"sim", "não"}, {"vero", "falso"}, {"waar", "onwaar"}, {"active", "suspended"},
	}
}

func findActive(s string) (active, known bool) {
	if s == "" || s == "true" { // most cells
		return true, true
	}
	s = withoutDecimals(s)
	for _, words := range activeWords() {
		if active = strings.EqualFold(s, words[0]); active || strings.EqualFold(s, words[1]) {
			return active, true
		}
	}
	return false, false
}

// ParseActive parses whether a tenant is active, in the usual spellings of
// people and databases. An empty string means active.
func ParseActive(s string) (bool, error) {
	active, known := findActive(s)
	if !known {
		return false, problem.New(text.Quote(s)+" does not say whether the tenant is active", "true or false")
	}
	return active, nil
}
