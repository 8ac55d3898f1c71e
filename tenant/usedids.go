package tenant

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// UsedIDs has the highest IDs that a tenants file has ever had, with the last name of each. An editor can remove the last lines
// of the file, and the next tenant would then get the ID of another one, with its orders, bill and data.
type UsedIDs map[ID]string

// usedIDsMax is how many of them are kept.
const usedIDsMax = 1000

// ParseUsedIDs parses the result of String. It leaves out a line that is damaged.
func ParseUsedIDs(text string) UsedIDs {
	u := UsedIDs{}
	for line := range strings.Lines(text) {
		number, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if id, err := strconv.ParseInt(number, 10, 64); err == nil && id > 0 && id <= maxID {
			u[ID(id)] = name
		}
	}
	return u
}

// String returns a line with the ID and the name for each.
func (u UsedIDs) String() string {
	var b strings.Builder
	for _, id := range slices.Sorted(maps.Keys(u)) {
		fmt.Fprintf(&b, "%d %s\n", id, u[id])
	}
	return b.String()
}

// Add adds the tenants of a list.
func (u UsedIDs) Add(l *List) {
	var floor ID
	l.Each(func(name []byte, f Facts) bool {
		if f.ID > floor && !f.ID.IsOfText() {
			if u[f.ID] = string(name); len(u) >= 2*usedIDsMax {
				floor = u.dropLowest()
			}
		}
		return true
	})
	u.dropLowest()
}

// dropLowest keeps usedIDsMax, and returns the highest one that it has dropped.
func (u UsedIDs) dropLowest() (highest ID) {
	for _, id := range slices.Sorted(maps.Keys(u))[:max(len(u)-usedIDsMax, 0)] {
		delete(u, id)
		highest = id
	}
	return highest
}

// Next returns the first ID above another one that no tenant with another name has had.
func (u UsedIDs) Next(above ID, name string) ID {
	id := above + 1
	if all := slices.Sorted(maps.Keys(u)); len(all) >= usedIDsMax && id < all[0] { // it can be one that was dropped
		return all[len(all)-1] + 1
	}
	for u[id] != "" && !strings.EqualFold(u[id], name) {
		id++
	}
	return id
}
