package order

import (
	"fmt"
	"slices"
	"strings"

	"jetway/tenant"
	"jetway/tenant/stored"
)

// An import takes the names and hosts that a tenants file can have, and notes those that a sign-up refuses.

// checkedNamesMax is for the new names of one call, because each is compared with all hosts.
const checkedNamesMax = 500

// importNotes has the first tenant for each kind of surprise.
type importNotes []importNote

type importNote struct {
	kind, tenant, detail string
	count                int
}

// add does nothing if detail is empty.
func (n *importNotes) add(kind, tenant, detail string) {
	switch i := slices.IndexFunc(*n, func(o importNote) bool { return o.kind == kind }); {
	case detail == "":
	case i < 0:
		*n = append(*n, importNote{kind, tenant, detail, 1})
	default:
		(*n)[i].count++
	}
}

func (n importNotes) texts() (list []string) {
	for _, o := range n {
		list = append(list, fmt.Sprintf("%d tenants, such as %s, %s: %s", o.count, o.tenant, o.kind, o.detail))
	}
	return list
}

// importHosts is setHosts for an import.
func (c *Call) importHosts(t *stored.Tenant, hosts []Host, notes *importNotes) error {
	had, isEmpty, lost := map[string]bool{}, len(hosts) == 0, ""
	for _, old := range t.Hosts() {
		isListed := func(h Host) bool { return strings.EqualFold(strings.TrimSuffix(h.Host, "."), old.Host) }
		switch had[old.Host] = true; {
		case slices.ContainsFunc(hosts, isListed):
		case t.IsHostUnproved(old.Host): // an export lacks it
			hosts = append(slices.Clip(hosts), Host{Host: old.Host})
		case lost == "" && !isEmpty:
			lost = old.Host
			notes.add("lose a host", t.Name, "the new list lacks "+lost)
		}
	}
	err := c.replaceHosts(t, hosts, notes)
	for _, h := range t.Hosts() {
		if !had[h.Host] { // the operator vouches for it, and an export has only hosts that were proved
			t.SetHostUnproved(h.Host, false)
		}
	}
	return err
}

// replaceHosts also takes hosts that the configuration does not serve, with a note.
func (c *Call) replaceHosts(t *stored.Tenant, hosts []Host, notes *importNotes) error {
	if c.usesStore() {
		err := c.setHosts(t, hosts, true)
		if err == nil {
			return nil
		}
		notes.add("have a host that may not work", t.Name, err.Error())
	}
	return c.setHosts(t, hosts, false)
}

// watchImport comes before an import. Its result comes afterwards, and compares how each tenant is served.
func (c *Call) watchImport(list []WholeTenant) func(*importNotes) {
	if c.dryRun || !c.usesStore() {
		return func(*importNotes) {}
	}
	table, before := c.Router.Table(), make([]tenant.Found, len(list))
	var ofNames importNotes
	for i, checked := 0, 0; i < len(list); i++ {
		name := strings.ToLower(list[i].Name)
		if before[i] = table.Tenants().Peek(name); before[i].ID <= 0 && checked < checkedNamesMax {
			checked++
			if _, err := c.newName(name); err != nil {
				ofNames.add("have a name that a sign-up refuses", name, err.Error())
			}
		}
	}
	return func(notes *importNotes) {
		*notes = append(*notes, ofNames...)
		for i := range list {
			name := strings.ToLower(list[i].Name)
			was, is := &before[i], table.Tenants().Peek(name)
			if was.ID > 0 && (was.Plan != is.Plan || was.Domain != is.Domain) {
				notes.add("have a new place", name, strings.Join(table.ProtectionLostByEntry(was, &is, len(hostsOf(c.Stored.Named(name))) > 0), "; "))
			}
			if s := list[i].State; s != nil && *s < c.Book.Of([]byte(name), is.ID).StateIn("").State {
				notes.add("keep a stricter state", name, fmt.Sprintf(`"jetway tenants state %s active" ends it`, name))
			}
		}
	}
}
