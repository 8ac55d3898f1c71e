package config

import (
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// warnOfEmptyVariable warns if a key lets more clients or members in without a value. Lists refuse such a variable, see splitList.
func (d *decoder) warnOfEmptyVariable(k *key, n *yaml.Node) {
	var effect string
	switch k.name {
	case "headers", "query_params":
		effect = "any client can meet this condition with an empty value"
	case "tenant_header":
		effect = "each user of the login reaches all tenants"
	case "claim":
		effect = "no claim must name the tenant"
	case "state_column", "settings_column":
		effect = "this column of the directory does not count"
	case "public_key_file":
		effect = "members may need no signature"
	default:
		if isCondition(k) {
			d.warnOfEmptyPart(n)
		}
		return
	}
	d.warn(n, fmt.Sprintf("%s is empty, so %s", quoteValue(n.Value), effect), "a value for the variable, or ${NAME:-} if that is meant")
}

// isCondition reports whether a key selects the requests of a rule by a text that a client sends.
func isCondition(k *key) bool {
	return k.tag.Get("is") == "rule path" || slices.Contains([]string{"path_regex", "headers", "query_params", "headers_regex", "query_params_regex"}, k.name)
}

func (d *decoder) warnOfEmptyPart(n *yaml.Node) {
	if name := d.emptyVariableIn(n.Value); name != "" {
		d.warn(n, fmt.Sprintf("variable %s is empty, so other requests can meet this condition", quote(name)), "a value for it, or ${"+name+":-} if that is meant")
	}
}

// emptyVariableIn returns the first variable without a default that is set and empty; empty: there is none.
func (d *decoder) emptyVariableIn(raw string) string {
	for _, after := range strings.Split(strings.ReplaceAll(raw, "$${", ""), "${")[1:] {
		name, _, _ := strings.Cut(after, "}")
		if value, isSet := lookupVariable(name, d.lookupEnv); isSet && value == "" {
			return name
		}
	}
	return ""
}
