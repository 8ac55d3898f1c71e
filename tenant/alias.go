package tenant

import (
	"errors"
	"strings"
)

// ErrLookupFailed means that the directory has not said whether it has something.
var ErrLookupFailed = errors.New("the tenant directory is unavailable")

// CleanName returns a name in lower case, and whether it is that of a tenant. No letter outside of ASCII counts as
// one inside.
func CleanName(s string) (string, bool) {
	name := strings.ToLower(s)
	return name, len(name) == len(s) && ValidName(name)
}
