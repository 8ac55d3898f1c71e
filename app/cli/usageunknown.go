package cli

import (
	"fmt"
	"io"
)

// printTenantWarnings prints the warnings of a mistyped name.
func printTenantWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning: "+printable(warning))
	}
}
