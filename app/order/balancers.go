package order

import (
	"slices"
	"time"
)

// Forgotten is the result of taking a load balancer off the list.
type Forgotten struct {
	Head
	Name string `json:"name"`
}

// Listed is a load balancer that orders must reach.
type Listed struct {
	Name      string     `json:"name"` // or its address, if it was never reached
	Node      string     `json:"node,omitempty"`
	Site      string     `json:"site,omitempty"`
	Address   string     `json:"address,omitempty"`
	Self      bool       `json:"self"`
	Connected bool       `json:"connected"`       // never this one
	Why       string     `json:"why"`             // configured, joined, or announced (by gossip)
	Since     *time.Time `json:"since,omitempty"` // when it has joined
}

// Listed returns all load balancers that orders must reach, with this one.
func (e *Env) Listed() []Listed {
	list := []Listed{}
	for _, b := range e.Store.Standings() {
		v := Listed{Name: b.Name, Node: b.Node, Site: b.Site, Address: b.Address, Self: b.IsSelf, Connected: b.IsConnected && !b.IsSelf, Why: "announced"}
		switch {
		case b.IsConfigured:
			v.Why = "configured"
		case b.IsListed:
			v.Why = "joined"
		}
		if b.Since != 0 {
			v.Since = new(timeOf(b.Since))
		}
		list = append(list, v)
	}
	return list
}

// balancers is the kind for the list, whose records package store keeps itself.
func balancers() Kind {
	forget := Post("/peers/{name}/forget", "take a load balancer off the list, because it is gone for good", func(c *Call, in *struct {
		Name string `path:"name"`
	}) (_ *Forgotten, err error) {
		if !c.Store.Joined() {
			c.Note("this load balancer lacks a whole copy, so tenants and orders that only the other one had are lost unless it returns")
		}
		if c.round, err = c.Store.Forget(c, in.Name, c.UsageUntil(c)); err != nil {
			return nil, conflict(err)
		}
		c.Audit().Str("peer", in.Name).Msg("operator took a load balancer off the list")
		c.Note(`bills now lack any usage that only its state folder has; "jetway usage --folder" can read that`)
		if slices.ContainsFunc(c.Listed(), func(b Listed) bool {
			return b.Why == "configured" && !b.Self && !b.Connected && slices.Contains([]string{b.Name, b.Node, b.Address}, in.Name)
		}) {
			c.Note("pauses and cutovers still need it, until you remove its address from standby.peers and sites")
		}
		return &Forgotten{Name: in.Name}, nil
	})
	return Kind{Ops: []*Op{forget}, Commands: []Command{{Below: "peers", Use: "forget NAME", Op: forget, Args: []string{"name"},
		Short: "Take a load balancer off the list, because it is gone for good",
		Long: `Takes a load balancer off the list. Pauses, cutovers and bills then no longer
need it. Use this only if it serves no clients. If it returns, it joins again.
Also remove its address from standby.peers and sites. Otherwise messages name it
for that address, also if a new one there cannot be reached directly. If you have
rebuilt one with an empty folder, bills fail until you forget it.

Bills then lack the usage that only its state folder has, and tenants and orders
that only it had are lost with that folder. If it can still run,
remove its address everywhere, run "jetway upgrade" there, and stop it: it then
hands its usage over.

If a restore of the database later loses usage of a forgotten one, the bills for
that time always warn.

Run it while all others are connected. One that hears of it only after the forgotten
one has returned takes that off the list again, until it next connects; orders and
bills then miss it silently. Sign-ups at a new folder wait until its address is removed.
If it returns beside a new one with its name, bills at each ask you to forget the other.`,
		Example: "  jetway peers forget lb3",
		Print:   func(r Response) []string { return []string{r.(*Forgotten).Name + " is no longer listed"} }}}}
}
