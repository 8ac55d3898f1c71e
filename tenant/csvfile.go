package tenant

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
	"jetway/internal/value"
)

// CSVFile is the text of a tenants file that is being changed. It keeps its form, its
// comments, other columns and the order of the lines.
//
// A removed tenant keeps its line as a comment. So no other tenant gets its ID. The line never returns, because its cells, such as
// hosts and the issuer's IDs, would let its customer into a new tenant with the same name.
type CSVFile struct {
	// Used has the IDs that Add leaves to their former tenants. It can be nil.
	Used UsedIDs
	// Earlier has the IDs that each name has had in other files. It can be nil.
	Earlier map[string][]ID

	claims    map[string]string // the tenant by each host that a change has given out
	sheet     *sheet.Editor
	columns   *Columns
	rows      []*csvRow
	byName    map[string]*csvRow // without the removed ones
	maxID     ID
	gaps      Gaps   // of the text that was read, without Unended
	isUnended bool   // that text has no line end at its end
	yesOrNo   string // a cell of the column active, whose spelling new ones get
	err       error  // about the first value that was refused

	issuerIDColumn string
	issuerIDs      map[string]string // the new cells, by tenant
}

type csvRow struct {
	Entry
	at      int // in sheet
	removed bool
	changed bool // since it was read
}

// ParseCSVFile parses a tenants file as ReadCSV does.
func ParseCSVFile(content string, columns *Columns) (*CSVFile, error) {
	columns = cmp.Or(columns, &Columns{})
	f := &CSVFile{sheet: sheet.NewEditor(content, csvSchema(columns, content)), columns: columns, byName: map[string]*csvRow{}}
	for at, removed := f.sheet.Next(); at >= 0; at, removed = f.sheet.Next() {
		e, err := parseEntry(f.sheet.Reader, columns)
		if err != nil {
			f.sheet.Fail(err)
		}
		if !removed {
			f.sheet.CheckExtraCells(e.isDisabledBy)
		}
		row := &csvRow{Entry: e, at: at, removed: removed}
		if f.rows = append(f.rows, row); !removed {
			f.byName[e.Name] = row
		}
		f.maxID, f.yesOrNo = max(f.maxID, e.ID), cmp.Or(f.yesOrNo, f.sheet.Values[activeColumn])
	}
	f.gaps, f.isUnended = gapsOf(f.sheet.Reader), !strings.HasSuffix(content, "\n") && !strings.HasSuffix(content, "\r")
	return f, f.sheet.Err()
}

// current returns the row of a tenant; nil: there is none, or it was removed.
func (f *CSVFile) current(name string) *csvRow { return f.byName[strings.ToLower(name)] }

// Add adds a tenant and returns its ID. If e has none, that is the next free one, if the file has IDs.
func (f *CSVFile) Add(e Entry) (ID, error) {
	if old := f.current(e.Name); old != nil {
		return 0, fmt.Errorf("tenant %q already exists, with the id %d", old.Name, old.ID)
	}
	if f.sheet.Has(idColumn) {
		e.ID = cmp.Or(e.ID, f.Used.Next(f.maxID, e.Name))
	}
	f.Put(e, e.Hosts != "")
	return e.ID, nil
}

// NeedsID reports whether Add would give a new tenant the next free ID, and returns the one before that.
func (f *CSVFile) NeedsID(name string) (highest ID, needs bool) {
	return f.Used.Next(f.maxID, name) - 1, f.sheet.Has(idColumn)
}

// Changed returns the tenants that differ from the text that was read, and the IDs of those of them that are removed.
func (f *CSVFile) Changed() (names []string, removed []ID) {
	for _, row := range f.rows {
		if row.changed {
			names = append(names, row.Name)
		}
		if row.changed && row.removed {
			removed = append(removed, KeyOf(row.Name, int64(row.ID)))
		}
	}
	return names, removed
}

// HidesGaps reports whether the new text lacks one of the Gaps of the old one. It would then look like a whole file.
func (f *CSVFile) HidesGaps() bool { return f.isUnended || gapsOf(f.sheet.Reader) != f.gaps }

// Get returns the entry of a tenant; the zero value: there is none.
func (f *CSVFile) Get(name string) Entry { return cmp.Or(f.current(name), &csvRow{}).Entry }

// Set changes a tenant. It calls change with the current entry.
func (f *CSVFile) Set(name string, change func(*Entry)) error {
	row := f.current(name)
	if row == nil {
		return fmt.Errorf("cannot change tenant %q: %w", name, f.notFound(name))
	}
	e := row.Entry
	change(&e)
	f.Put(e, true)
	return nil
}

// IsNew reports whether the file has no tenant, not even a removed one.
func (f *CSVFile) IsNew() bool { return len(f.rows) == 0 }

// HasRemovedRow reports whether a command has removed a tenant with this name.
func (f *CSVFile) HasRemovedRow(name string) bool {
	return slices.ContainsFunc(f.rows, func(r *csvRow) bool { return r.removed && strings.EqualFold(r.Name, name) })
}

// Remove removes a tenant.
func (f *CSVFile) Remove(name string) error {
	row := f.current(name)
	if row == nil && f.HasRemovedRow(name) {
		return fmt.Errorf("cannot remove tenant %q: %w; it is removed already, and \"jetway status\" says if that change waits", strings.ToLower(name), ErrNotFound)
	}
	if row == nil {
		return fmt.Errorf("cannot remove tenant %q: %w", strings.ToLower(name), f.notFound(name))
	}
	row.removed, row.changed = true, true
	delete(f.byName, row.Name)
	f.sheet.Remove(row.at)
	return nil
}

// notFound returns ErrNotFound with the nearest name.
func (f *CSVFile) notFound(name string) error {
	var known []string
	for _, row := range f.rows {
		if !row.removed {
			known = append(known, row.Name)
		}
	}
	return fmt.Errorf("%w%s", ErrNotFound, value.DidYouMean(name, known))
}

// Put adds a tenant, or replaces the one with the same name. That one keeps its hosts unless
// withHosts is set. Text reports a value that is refused.
func (f *CSVFile) Put(e Entry, withHosts bool) {
	e.Name = strings.ToLower(e.Name)
	row := f.current(e.Name)
	exists := row != nil
	if !exists {
		row = &csvRow{at: f.sheet.Add()}
		f.rows = append(f.rows, row)
		f.sheet.Set(row.at, nameColumn, e.Name)
	}
	f.byName[e.Name] = row
	if !withHosts {
		e.Hosts = row.Hosts
	}
	if e.ID = cmp.Or(e.ID, row.ID); e.ID != row.ID {
		f.sheet.Set(row.at, idColumn, strconv.FormatInt(int64(e.ID), 10))
	}
	if e.Inactive != row.Inactive || !exists && f.sheet.Has(activeColumn) {
		f.sheet.Set(row.at, activeColumn, spellLike(f.yesOrNo, !e.Inactive))
	}
	if e.Plan != row.Plan {
		f.sheet.Set(row.at, planColumn, e.Plan)
		if sheet.Harmless(e.Plan) != e.Plan {
			f.refuse(e.Name, problem.New("the plan "+text.Quote(e.Plan)+" has a control character, or a spreadsheet would run it as a formula", "the name of a plan"))
		}
	}
	if e.Hosts != row.Hosts {
		f.noteRemovedHosts(e.Name, row.Hosts, e.Hosts)
		f.noteClaims(e.Name, row.Hosts, e.Hosts)
		f.sheet.Set(row.at, hostsColumn, strings.Join(strings.Fields(e.Hosts), " "))
		_, err := ParseOwnHosts(e.Name, e.Hosts)
		if hosts := strings.Join(strings.Fields(e.Hosts), " "); err == nil && sheet.Harmless(hosts) != hosts {
			err = problem.New("a spreadsheet would run a part of "+text.Quote(hosts)+" as a formula", "a path without a comma")
		}
		f.refuse(e.Name, err)
	}
	if e.Domain != row.Domain {
		f.setNamed(row.at, domainColumn, f.columns.Domain, "domain_column", &e, e.Domain)
	}
	if e.State != row.State {
		f.setNamed(row.at, stateColumn, f.columns.State, "state_column", &e, e.State.String())
	}
	if e.Settings != row.Settings {
		f.setNamed(row.at, settingsColumn, f.columns.Settings, "settings_column", &e, e.Settings)
	}
	f.err = cmp.Or(f.err, e.Check())
	row.changed = row.changed || row.Entry != e
	row.Entry, f.maxID = e, max(f.maxID, e.ID)
}

// Err returns the error about the first value that Put has refused.
func (f *CSVFile) Err() error { return f.err }

func (f *CSVFile) noteClaims(name, before, after string) {
	old, _ := ParseOwnHosts(name, before) // Put refuses what is invalid
	all, _ := ParseOwnHosts(name, after)
	for _, h := range all {
		if f.claims == nil {
			f.claims = map[string]string{}
		}
		if !slices.ContainsFunc(old, func(o OwnHost) bool { return o.Host == h.Host }) {
			f.claims[h.Host] = name
		}
	}
}

// checkClaims refuses a change that gives out the host of another tenant.
func (f *CSVFile) checkClaims() error {
	for i := 0; i < len(f.rows) && len(f.claims) > 0; i++ {
		row := f.rows[i]
		hosts, _ := ParseOwnHosts(row.Name, row.Hosts)
		for _, h := range hosts {
			if claimant := f.claims[h.Host]; claimant != "" && claimant != row.Name && !row.removed {
				return fmt.Errorf("tenant %q cannot have the host %s, because tenant %q has it; take it from that one first", claimant, h.Host, row.Name)
			}
		}
	}
	return nil
}

// setNamed changes a cell of a column that has its name from a key of the configuration.
func (f *CSVFile) setNamed(row, column int, name, key string, e *Entry, value string) {
	switch {
	case name == "":
		f.refuse(e.Name, problem.New("the configuration names no column for "+text.Quote(value), "tenants.directory."+key))
	case sheet.Harmless(value) != value:
		f.refuse(e.Name, problem.New(text.Quote(value)+" has a control character, or a spreadsheet would run it as a formula", "the name of a domain"))
	default:
		f.sheet.Set(row, column, value)
	}
}

func (f *CSVFile) refuse(name string, err error) {
	if f.err == nil && err != nil {
		f.err = fmt.Errorf("tenant %q: %w", name, err)
	}
}

// spellLike returns yes or no in the language and the case of sample.
func spellLike(sample string, yes bool) string {
	all := activeWords()
	at := slices.IndexFunc(all[:], func(w [2]string) bool {
		return strings.EqualFold(w[0], withoutDecimals(sample)) || strings.EqualFold(w[1], withoutDecimals(sample))
	})
	word := all[max(at, 0)][1]
	if yes {
		word = all[max(at, 0)][0]
	}
	switch {
	case sample == strings.ToLower(sample):
		return word
	case sample == strings.ToUpper(sample):
		return strings.ToUpper(word)
	}
	return strings.ToUpper(word[:1]) + word[1:]
}

// Text returns the new text of the file. It returns an error if a value is invalid, or if a
// tenant has the ID of another one, even of a removed one, or gets its host.
func (f *CSVFile) Text() (string, error) {
	if err := cmp.Or(f.err, f.checkClaims()); err != nil {
		return "", err
	}
	ids := make(map[ID]string, len(f.rows))
	var want []Entry
	for _, row := range f.rows {
		if other, taken := ids[row.ID]; taken && other != row.Name && row.ID != 0 {
			return "", fmt.Errorf("tenants %q and %q would have the same id %d; removed tenants keep their ids", other, row.Name, row.ID)
		}
		if ids[row.ID] = row.Name; !row.removed {
			want = append(want, row.Entry)
		}
	}
	// Never write what Jetway would refuse or read differently.
	content, err := f.withIssuerIDs()
	if err != nil {
		return "", err
	}
	got, err := ReadCSV(content, f.columns)
	if err != nil {
		return "", err
	}
	if !slices.EqualFunc(got.Entries, want, func(a, b Entry) bool {
		return a.Name == b.Name && a.ID == b.ID && a.Inactive == b.Inactive && a.State == b.State && a.Settings == b.Settings
	}) {
		return "", errors.New("it would have other tenants than it should; change it with an editor")
	}
	return content, nil
}
