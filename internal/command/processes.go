package command

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/files"
)

// Process is a process of this machine.
type Process struct {
	PID, Group, Session int
	shortage            *error // the result of Find
}

// Find returns the IDs of the running processes that match; without the /proc of Linux, none. It finds what a program
// has left behind, which has another parent by then. After a shortage, the list can lack some.
func Find(match func(Process) bool) (found []int, shortage error) {
	entries, err := os.ReadDir("/proc")
	shortage = files.OnlyShortage(err)
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		p, state, parent := Process{PID: pid, shortage: &shortage}, "", 0
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat") // it may have ended
		shortage = cmp.Or(shortage, files.OnlyShortage(err))
		afterName := string(stat[bytes.LastIndexByte(stat, ')')+1:])
		if _, err := fmt.Sscan(afterName, &state, &parent, &p.Group, &p.Session); err == nil && state != "Z" && state != "X" && match(p) {
			found = append(found, pid)
		}
	}
	return found, shortage
}

// Has reports whether p was started with a variable, given as NAME=value. Only root sees those of other users.
// Call it in the match of Find, which then reports a shortage.
func (p Process) Has(variable string) bool {
	all, err := os.ReadFile("/proc/" + strconv.Itoa(p.PID) + "/environ")
	*p.shortage = cmp.Or(*p.shortage, files.OnlyShortage(err))
	return slices.Contains(strings.Split(string(all), "\x00"), variable)
}
