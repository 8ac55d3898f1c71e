package driver

import (
	"fmt"
	"net"
	"strconv"

	"jetway/internal/command"
)

// freePortLocked returns a port for a new child that is in use neither by a child nor by any other process.
//
// The announcement of a member can outlive its process, and then leads to whatever listens on its port. So only the
// same cluster gets such a port, and only if no other is free.
func (t *processTable) freePortLocked(ports PortRange, next *child) (uint16, error) {
	taken, lastResort := map[uint16]bool{}, map[uint16]bool{}
	for _, c := range t.children {
		taken[c.Port] = taken[c.Port] || !c.Dead
	}
	for _, c := range t.lingeringLocked() {
		if c.Domain == next.Domain && c.SubDomain == next.SubDomain {
			lastResort[c.Port] = true
		} else {
			taken[c.Port] = true
		}
	}
	for _, isLastResort := range []bool{false, true} {
		for p := int(ports.First); p <= int(ports.Last); p++ {
			if port := uint16(p); !taken[port] && lastResort[port] == isLastResort && canListen(p) {
				return port, nil
			}
		}
	}
	return 0, fmt.Errorf("cannot start a process: no port of %s is free", ports)
}

// lingeringLocked returns the children that have ended, but are still listed as members, or have left processes that
// can announce them.
func (t *processTable) lingeringLocked() (list []*child) {
	groups := map[int]bool{}
	_, shortage := command.Find(func(p command.Process) bool { groups[p.Group] = true; return false }) // one look for all children
	for _, c := range t.children {
		lingers := c.Dead && t.isListed(c.Domain, c.Member)
		if c.Dead && !lingers && (groups[c.PID] || shortage != nil) {
			has, err := c.hasLeftProcesses()
			lingers = has || err != nil
		}
		if lingers {
			list = append(list, c)
		}
	}
	return list
}

func canListen(port int) bool {
	l, err := net.Listen("tcp", ":"+strconv.Itoa(port))
	if err == nil {
		l.Close()
	}
	return err == nil
}
