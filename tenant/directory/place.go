package directory

import (
	"database/sql"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"jetway/tenant"
)

// This file reads the domain, the state and the settings of a tenant.

// scanners returns where the columns of a query go. Those that named has can be anywhere. The others are id, active
// and plan, in this order. They begin later if the first has the name "active" or "plan".
func scanners(e *tenant.Entry, columns []string, named *tenant.Columns) ([]any, error) {
	values, rest := make([]any, len(columns)), len(columns)
	for _, c := range placeColumns(e, named) {
		at := slices.IndexFunc(columns, func(name string) bool { return strings.EqualFold(name, c.name) })
		if at < 0 {
			return nil, invalidResponse("the query returns no column %q", c.name)
		}
		values[at] = c
		rest--
	}
	usual := []any{idColumn{e}, activeColumn{e}, planColumn{e}}
	if first := slices.Index(values, nil); first >= 0 {
		usual = usual[slices.Index([]string{"active", "plan"}, strings.ToLower(columns[first]))+1:]
	}
	if rest > len(usual) {
		return nil, invalidResponse("the query returns %d columns, expected at most %d", len(columns), len(columns)-rest+len(usual))
	}
	for i := range values {
		if values[i] == nil {
			values[i], usual = usual[0], usual[1:]
		}
	}
	return values, nil
}

// placeColumn is the column or field with the domain, the state or the settings.
type placeColumn struct {
	name   string
	set    func(value string) error
	isJSON bool // it can be an object
}

func placeColumns(e *tenant.Entry, named *tenant.Columns) []placeColumn {
	return slices.DeleteFunc([]placeColumn{
		{named.Domain, func(value string) error {
			e.Domain = strings.TrimSpace(value)
			return nil
		}, false},
		{named.State, func(value string) error { return e.State.UnmarshalText([]byte(strings.TrimSpace(value))) }, false},
		{named.Settings, func(value string) error {
			e.Settings = value // the cache decides about invalid ones
			return nil
		}, true},
	}, func(c placeColumn) bool { return c.name == "" })
}

// Scan implements sql.Scanner. NULL is like an empty text.
func (c placeColumn) Scan(v any) error {
	var value sql.NullString
	if err := value.Scan(v); err != nil {
		return err
	}
	return c.set(value.String)
}

// readPlace reads the fields that named has from a JSON object. One that is missing or null is like an empty text.
func readPlace(e *tenant.Entry, named *tenant.Columns, body []byte) error {
	var fields map[string]json.RawMessage
	for _, c := range placeColumns(e, named) {
		if fields == nil && json.Unmarshal(body, &fields) != nil {
			return invalidResponse("it is no JSON object")
		}
		raw, value := fields[c.name], ""
		for name, other := range fields { // as for the other fields, the case does not matter
			if raw == nil && strings.EqualFold(name, c.name) {
				raw = other
			}
		}
		if _, err := strconv.ParseUint(string(raw), 10, 64); err == nil { // domains can be numbered
			value = string(raw)
		} else if raw != nil && json.Unmarshal(raw, &value) != nil {
			if value = string(raw); !c.isJSON {
				return invalidResponse("the field %q is no text", c.name)
			}
		}
		if err := c.set(value); err != nil {
			return invalidResponse("%v", err)
		}
	}
	return nil
}
