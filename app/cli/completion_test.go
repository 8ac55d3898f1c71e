package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestCompletionOfFixedValues(t *testing.T) {
	f := func(line, value string) {
		t.Helper()
		var out strings.Builder
		execute(append(strings.Fields(cobra.ShellCompRequestCmd+" "+line), ""), &out, io.Discard)
		if got := strings.Fields(out.String()); !slices.Contains(got, value) || !slices.Contains(got, fmt.Sprint(":", int(cobra.ShellCompDirectiveNoFileComp))) {
			t.Errorf("%s: %q", line, got)
		}
	}
	f("status -o", "json")
	f("usage -o", "csv")
	f("run --log-format", "console")
	f("run --log-level", "warn")
	f("tenants set acme --state", "read-only")
	f("tenants list --state", "paused")
	f("tenants top --by", "bytes")
	f("tokens create signup --scope", "tenants")
}
