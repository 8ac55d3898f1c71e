package order

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// LostInLastRelease returns a line for each guard in effect that release 0.3.0 would ignore.
func (e *Env) LostInLastRelease() (lines []string) {
	if e.usesStore() {
		lines = append(lines, `0.3.0 cannot read tenants in the store; run "jetway tenants export", and make that file the directory`)
	}
	say := func(format string, all []string) {
		if len(all) > 0 {
			lines = append(lines, fmt.Sprintf(format, slices.Min(all), len(all)))
		}
	}
	var namesakes, closed, blocked []string
	tenants := e.Router.Table().Tenants()
	tenants.EachID(func(name []byte, id tenant.ID) {
		if e.Book.NameLoss(string(name)).For(id) != 0 {
			namesakes = append(namesakes, string(name))
		}
		if t := e.Stored.WithID(id); t.Exists() && t.Name == string(name) && strings.Contains(t.Entry().Settings, "allow_from=") {
			closed = append(closed, t.Name)
		}
	})
	e.eachBlock(math.MaxInt, func(b Block, _ store.Record) { blocked = append(blocked, b.Address) })
	say("with 0.3.0, unexpired tokens and client certificates of an earlier tenant count for the one that has its name now, such as %s (%d in all)", namesakes)
	say("0.3.0 ignores the allow_from of tenants, such as that of %s (%d in all)", closed)
	say("0.3.0 ignores blocks, such as that of %s (%d in all)", blocked)
	return lines
}
