package cli

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// TestSettingsThatDoNotFitTogether: a change can be valid alone, but not with what the tenant has.
func TestSettingsThatDoNotFitTogether(t *testing.T) {
	file := writeConf(t, goodConf+"tenants: {identify: [{query: t}], directory: {file: tenants.csv, settings_column: settings}}\n")
	f := func(command, amounts string, code int) {
		t.Helper()
		args := []string{"tenants", command, "acme", "-c", file}
		for _, name := range strings.Fields(amounts) {
			args = append(args, "--set", fmt.Sprintf("daily_quota.amounts.%s=1", name))
		}
		var out bytes.Buffer
		if got := execute(args, &out, &out); got != code {
			t.Errorf("%s %s = %d: %s", command, amounts, got, &out)
		}
	}
	f("add", "a b c d e f g h", 0)
	f("set", "i j", 1)
	f("set", "a a", exitUsage)
}
