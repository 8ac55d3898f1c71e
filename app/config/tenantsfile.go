package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/tenant"
)

const (
	// TenantsFileSizeMax is the largest size of a tenants file that is a table. In YAML the
	// limits are yamlSizeMax and yamlTenantsMax.
	TenantsFileSizeMax = 2 << 30
	yamlTenantsMax     = 100_000

	tenantsFileNames = "a name that ends in .csv, .tsv, .txt, .yaml or .yml; save a workbook as CSV"
)

// IsTable reports whether a tenants file with this name is a table.
func IsTable(path string) bool {
	return slices.Contains([]string{".csv", ".tsv", ".txt"}, strings.ToLower(filepath.Ext(path)))
}

func isTenantsFileName(path string) bool {
	return IsTable(path) || slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(filepath.Ext(path)))
}

// TenantsFile is a valid tenants file.
type TenantsFile struct {
	Entries      []tenant.Entry
	HasHosts     bool // it says which hosts tenants have, even if they have none
	List         *tenant.List
	Warnings     []Problem
	PlanWarnings []Problem // those of Warnings that are about unknown plans
	// It has the columns that the configuration names.
	HasDomains, HasStates, HasSettings bool
	OmitsActive, OmitsPlan             bool // see tenant.File

	lines    []int32 // of each entry
	folded   *sheet.LineError
	mayBeCut bool
	text     string // as the file has it
}

// ReadTenantList reads the tenants file, and adds its warnings to those of c. It returns nil if
// there is none. Call it before other goroutines get c.
func (c *Config) ReadTenantList(numbers *tenant.PlanNumbers) (*tenant.List, error) {
	if c.Tenants.DirectoryPlaces {
		for name := range c.domainNames() {
			numbers.KeepDomain(name)
		}
	}
	if c.tenantsFile == "" {
		return nil, nil
	}
	f, err := c.Tenants.LoadFile(c.tenantsFile, numbers)
	if err != nil {
		return nil, err
	}
	warnings, err := c.checkFilePlaces(c.tenantsFile, f)
	if err != nil {
		return nil, err
	}
	for _, w := range slices.Concat(f.Warnings, warnings, c.strayOwnHosts(f)) {
		if !slices.Contains(c.Warnings, w) {
			c.Warnings = append(c.Warnings, w)
		}
	}
	if c.tenantsText = new(atomic.Pointer[string]); c.StateDir != "" {
		c.tenantsText.Store(new(f.text))
	}
	return f.List, nil
}

// LoadFile reads a tenants file: a table with name, id, active, plan and hosts, or YAML with a
// list of sections with these keys. Errors and warnings have the file and the line. numbers may be nil.
func (t *Tenants) LoadFile(path string, numbers *tenant.PlanNumbers) (*TenantsFile, error) {
	saved, err := readTenantsFile(path)
	if err != nil {
		return nil, err
	}
	f, err := t.parseFile(path, saved)
	if err != nil {
		return nil, err
	}
	for _, p := range t.Plans { // first, because there are only so many numbers
		numbers.FindOrAdd(p.Name)
	}
	list, err := tenant.NewList(f.Entries, numbers)
	if wrong, ok := errors.AsType[*tenant.EntryError](err); ok {
		return nil, Problems{problemInLine(path, &sheet.LineError{Line: int(f.Lines[wrong.Index]), Err: wrong.Err})}
	}
	for i := range f.Entries { // YAML keeps the case
		f.NoteName(f.Entries[i].Name, int(f.Lines[i]))
	}
	if f.Folded != nil {
		f.Warnings = append(f.Warnings, f.Folded)
	}
	list.SetRemoved(f.Removed)
	// UTF-16 has a zero byte beside each line end.
	if end := strings.TrimRight(saved, "\x00"); len(f.Entries) > 0 && !strings.HasSuffix(end, "\n") && !strings.HasSuffix(end, "\r") && (IsTable(path) || !isWholeList(saved)) {
		f.Gaps.Unended = strings.ToLower(strings.Clone(f.Entries[len(f.Entries)-1].Name))
	}
	list.SetGaps(f.Gaps)
	result := &TenantsFile{Entries: f.Entries, HasHosts: f.HasHosts, List: list, HasDomains: f.HasDomains, HasStates: f.HasStates, HasSettings: f.HasSettings,
		OmitsActive: f.OmitsActive, OmitsPlan: f.OmitsPlan, lines: f.Lines, text: saved, folded: f.Folded, mayBeCut: f.EndsShort && f.Gaps.Unended != ""}
	inLines := func(warnings []*sheet.LineError) (list []Problem) {
		for _, w := range warnings {
			list = append(list, problemInLine(path, w))
		}
		return list
	}
	result.PlanWarnings = inLines(t.unknownPlans(f))
	result.Warnings = slices.Concat(inLines(f.Warnings), result.PlanWarnings, inLines(repeatedHosts(f, list)), inLines(reusedIDs(f, list)))
	return result, nil
}

// CheckImport refuses what a directory settles by the file before it. An import has no such file, and replaces tenants by name.
func (f *TenantsFile) CheckImport(path string) error {
	if f.folded != nil {
		return Problems{problemInLine(path, f.folded)}
	}
	h, n := f.List.RepeatedHosts()
	if n == 0 {
		return f.CheckLastRow(path)
	}
	at := indexOfTenant(f.Entries, h.Tenant)
	return Problems{{File: path, Line: int(f.lines[at]), Expected: "each host once",
		Message: fmt.Sprintf("the host %s of tenant %s is listed before, for tenant %s", quote(h.Host), quote(h.Tenant), quote(f.List.Hosts(nil).Find(h.Host).Tenant))}}
}

// CheckLastRow refuses a table that looks cut off. The missing cells would count as empty ones.
func (f *TenantsFile) CheckLastRow(path string) error {
	if !f.mayBeCut {
		return nil
	}
	return Problems{{File: path, Line: int(f.lines[len(f.lines)-1]), Message: "the last row lacks cells and a line end, so the file may be cut off", Expected: "a line end, if it is whole"}}
}

// InLineOf gives an error about a tenant of the file the line of that tenant.
func (f *TenantsFile) InLineOf(path, name string, err error) error {
	return fmt.Errorf("%s:%d: %w", path, f.lines[indexOfTenant(f.Entries, strings.ToLower(name))], err)
}

func problemInLine(path string, at *sheet.LineError) Problem {
	e := problem.Of(at.Err)
	return Problem{File: path, Line: at.Line, Message: e.What, Expected: e.Want}
}

func readTenantsFile(path string) (string, error) {
	if !isTenantsFileName(path) {
		return "", fmt.Errorf("cannot read tenants file %q: expected %s", path, tenantsFileNames)
	}
	limit := int64(yamlSizeMax)
	if IsTable(path) {
		limit = TenantsFileSizeMax
	}
	saved, err := text.ReadSaved(path, limit)
	if err != nil {
		return "", fmt.Errorf("cannot read tenants file: %w", err)
	}
	return saved, nil
}

func (t *Tenants) parseFile(path, saved string) (*tenant.File, error) {
	if !IsTable(path) {
		return parseTenantsYAML(path, []byte(saved), &t.Directory.Columns)
	}
	content, _, err := text.Decode(saved)
	if err != nil {
		return nil, fmt.Errorf("tenants file %q %w", path, err)
	}
	f, err := tenant.ReadCSV(content, &t.Directory.Columns)
	if wrong, ok := errors.AsType[*sheet.LineError](err); ok {
		return nil, Problems{problemInLine(path, wrong)}
	}
	if content == "" {
		f.Warnings = append(f.Warnings, &sheet.LineError{Line: 1, Err: problem.New("the file is empty", "at least the header name,id")})
	}
	return f, nil
}

// unknownPlans warns of the first plans that the configuration does not have.
func (t *Tenants) unknownPlans(f *tenant.File) (warnings []*sheet.LineError) {
	var names []string
	for _, p := range t.Plans {
		names = append(names, p.Name)
	}
	seen := map[string]bool{"": true}
	for i := 0; i < len(f.Entries) && len(warnings) < 10; i++ {
		name := f.Entries[i].Plan
		if seen[name] {
			continue
		}
		if seen[name] = true; !tenant.HasPlan(t.Plans, name) {
			want := "a plan of tenants.plans"
			if near := value.Nearest(name, names); near != "" {
				want = quote(near)
			}
			warnings = append(warnings, &sheet.LineError{Line: int(f.Lines[i]), Err: problem.New("no plan is called "+quote(name)+", so its tenants get the limits of the service", want)})
		}
	}
	return warnings
}

// repeatedHosts warns of the first host that is listed twice.
func repeatedHosts(f *tenant.File, list *tenant.List) []*sheet.LineError {
	h, n := list.RepeatedHosts()
	if n == 0 {
		return nil
	}
	what := fmt.Sprintf("the host %s of tenant %s is listed before, for tenant %s, and stays with the one that had it alone",
		quote(h.Host), quote(h.Tenant), quote(list.Hosts(nil).Find(h.Host).Tenant))
	if n > 1 {
		what += fmt.Sprintf(" (the same for %d more)", n-1)
	}
	at := indexOfTenant(f.Entries, h.Tenant)
	return []*sheet.LineError{{Line: int(f.Lines[at]), Err: problem.New(what, "each host once")}}
}

// reusedIDs warns of the first tenant that an editor has given the ID of a removed one.
func reusedIDs(f *tenant.File, list *tenant.List) []*sheet.LineError {
	for i := range f.Entries {
		e := &f.Entries[i]
		if former := list.RemovedName(e.ID); former != "" && !strings.EqualFold(former, e.Name) {
			what := fmt.Sprintf("tenant %s has the ID of the removed tenant %s, so members can give it that one's data, and commands cannot change this file", quote(e.Name), quote(former))
			return []*sheet.LineError{{Line: int(f.Lines[i]), Err: problem.New(what, "a new ID; if it is the same tenant, delete the line #removed with this ID")}}
		}
	}
	return nil
}

func indexOfTenant(list []tenant.Entry, name string) int {
	return slices.IndexFunc(list, func(e tenant.Entry) bool {
		own, _ := tenant.CleanName(e.Name)
		return own == name
	})
}

func parseTenantsYAML(path string, data []byte, columns *tenant.Columns) (*tenant.File, error) {
	d := newDecoder(path, variablesOf(path))
	root, problems, warnings := parseTree(path, data, "a list of tenants, each with name and id")
	d.problems = problems
	if root == nil {
		return nil, d.problems
	}
	if len(root.Content) > yamlTenantsMax {
		return nil, fmt.Errorf("tenants file %q lists %d tenants; expected at most %d in YAML, more as .csv", path, len(root.Content), yamlTenantsMax)
	}
	var file struct {
		Tenants []tenant.Entry `key:"tenants"`
	}
	f, places := &tenant.File{}, make([]tenant.Entry, len(root.Content))
	if root.Kind == yaml.SequenceNode {
		has := func(key string) bool { // like a column of a table
			return key != "" && slices.ContainsFunc(root.Content, func(n *yaml.Node) bool { return valueOf(n, key) != nil })
		}
		f.HasHosts, f.HasDomains, f.HasStates, f.HasSettings = has("hosts"), has(columns.Domain), has(columns.State), has(columns.Settings)
		f.OmitsActive, f.OmitsPlan = !has("active"), !has("plan")
		hasIDs := !columns.IDColumnOptional || has("id")
		for i, n := range root.Content {
			places[i].Domain, places[i].State = d.takePlace(n, columns)
			places[i].Settings = d.takeSettings(n, columns.Settings)
		}
		v := reflect.ValueOf(&file).Elem()
		k := keysOf(v.Type()).keys()[0]
		k.find("id").required = hasIDs && !columns.IDCellOptional
		for _, name := range []string{columns.Domain, columns.State, columns.Settings} { // only for messages, because their values are taken out
			if name != "" && name[0] != '<' && k.find(name) == nil {
				k.inner = append(k.keys(), &key{name: name})
			}
		}
		d.value(k, root, v)
	} else {
		d.problem(root, "found "+kindName(root)+" instead of the list of tenants", "- {name: acme.com, id: 1}")
	}
	if len(d.problems) > 0 {
		return nil, d.problems.sortAndCompact()
	}
	for _, w := range warnings {
		f.Warnings = append(f.Warnings, &sheet.LineError{Line: w.Line, Err: problem.New(w.Message, w.Expected)})
	}
	f.Entries = file.Tenants
	for i, n := range root.Content {
		f.Entries[i].Domain, f.Entries[i].State, f.Entries[i].Settings = places[i].Domain, places[i].State, places[i].Settings
		f.Lines = append(f.Lines, int32(n.Line))
	}
	return f, nil
}

// isWholeList reports whether a text is in brackets, as JSON is. Without its end, YAML would refuse it.
func isWholeList(saved string) bool {
	content, _, _ := text.Decode(saved) // it has been parsed
	content = strings.TrimSpace(content)
	return strings.HasPrefix(content, "[") && strings.HasSuffix(content, "]")
}
