package tenant

import (
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
)

// activeSwitch is a column of an imported table that says which tenants are active.
type activeSwitch struct {
	column string
	at     int             // in the table
	isOn   map[string]bool // by the values of the flags, in lower case
}

// Switch says which values of a column make a tenant active, or inactive. condition is COLUMN=VALUE,VALUE.
func (m *Mapping) Switch(condition string, isOn bool) error {
	column, list, _ := strings.Cut(condition, "=")
	values := strings.Split(strings.ToLower(list), ",")
	for i := range values {
		values[i] = strings.TrimSpace(values[i])
	}
	if strings.TrimSpace(column) == "" || slices.Contains(values, "") {
		return problem.New("", "COLUMN=VALUE,VALUE, with null for an empty cell")
	}
	at := slices.IndexFunc(m.switches, func(s activeSwitch) bool { return sheet.IsSameName(s.column, column) })
	if at < 0 {
		at, m.switches = len(m.switches), append(m.switches, activeSwitch{column: column, isOn: map[string]bool{}})
	}
	for _, v := range values {
		if was, has := m.switches[at].isOn[v]; has && was != isOn {
			return problem.New(text.Quote(v)+" would be both active and inactive", "each value once")
		}
		m.switches[at].isOn[v] = isOn
	}
	return nil
}

// read reports whether a cell lets its tenant be active. It refuses a value that the flags do not cover: to serve
// that tenant would be a guess, and so would it be to disable it.
func (s *activeSwitch) read(cell string) (bool, error) {
	value := strings.ToLower(cell)
	kind, opposite := kindOfCell(value)
	for _, name := range []string{value, kind} {
		if isOn, has := s.isOn[name]; has {
			return isOn, nil
		}
	}
	if isOn, has := s.isOn[opposite]; has {
		return !isOn, nil
	}
	if kind == "null" {
		value = kind
	}
	return false, problem.New("no flag says whether a tenant with "+text.Quote(cell)+" is active",
		"--active-if or --inactive-if with "+text.Quote(s.column+"="+value))
}

// kindOfCell returns true, false, null or date for a cell in lower case, and the kind that means the opposite. Both
// are empty for any other cell.
func kindOfCell(cell string) (kind, opposite string) {
	switch cell {
	case "true", "t", "1", "yes", "y":
		return "true", "false"
	case "false", "f", "0", "no", "n":
		return "false", "true"
	case "", "null", `\n`:
		return "null", "date"
	}
	// Programs write dates in too many ways to parse them. 0000-00-00 is how MySQL writes that there is none.
	digits := strings.Map(func(r rune) rune {
		if r < '0' || r > '9' {
			return -1
		}
		return r
	}, cell)
	if len(digits) >= 4 && strings.Trim(digits, "0") != "" {
		return "date", "null"
	}
	return "", ""
}

// switchWords returns what applications and billers call the columns that switch a customer off, and their values.
// A word too many costs the user a flag, and a missing one lets a former customer in.
func switchWords() []string {
	return []string{
		"status", "state", "active", "inactive", "activated", "deactivated", "enabled", "disabled", "suspended",
		"suspension", "deleted", "removed", "archived", "discarded", "trashed", "cancel", "canceled", "cancelled",
		"blocked", "banned", "locked", "closed", "frozen", "paused", "terminated", "churned", "revoked", "expired",
		"expires", "expiry", "expiration", "endsat", "endedat", "until", "delinquent", "overdue", "pastdue", "unpaid",
		"deactivation", "deletion", "destroyed", "termination",
	}
}

func isNameOfSwitch(column string) bool {
	column = sheet.Fold(column)
	return slices.ContainsFunc(switchWords(), func(word string) bool { return strings.Contains(column, word) })
}

func isValueOfSwitch(cell string) bool { return slices.Contains(switchWords(), sheet.Fold(cell)) }

func undecidedSwitches(columns []string) error {
	what := "the column " + quoteAll(columns)
	if len(columns) > 1 {
		what = "the columns " + quoteAll(columns)
	}
	return problem.New(what+" may switch tenants off", "--active-if for each that does (as in is_active=true, "+
		"deleted_at=null or status=active), and --ignore for each that does not")
}
