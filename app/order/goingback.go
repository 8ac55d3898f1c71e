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
	say("0.3.0 ignores a drain or weight while its member has another ID, by the number of addresses of its host name; check %s (%d in all)", e.ordersUnderOtherID())
	return lines
}

// ordersUnderOtherID returns the keys of the drains and weights whose member has its other ID now. Without members, these
// are all that are for an address.
func (e *Env) ordersUnderOtherID() (keys []string) {
	hasMembers := len(e.Router.Table().Upstreams()) > 0
	for _, r := range slices.Concat(inEffect(e.Table(Drains)), inEffect(e.Table(Weights))) {
		isForAddress := strings.Contains(r.Key, "@")
		if _, at := MemberValue(r); !isForAddress && at == "" {
			continue
		}
		own, _ := e.Router.FindMember(r.Key)
		all, _ := e.Router.FindForEnd(r.Key)
		if len(all) > len(own) || isForAddress && !hasMembers {
			keys = append(keys, r.Key)
		}
	}
	return keys
}
