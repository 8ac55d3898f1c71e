package order

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file lets a caller read a tenant, edit it, and send all of it back.

// tenantBodyMax has room for a tenant with the most hosts, their states and its figures.
const tenantBodyMax = 4 << 20

// replaceTenant clears what is missing, because a response leaves out what is empty. It keeps the state, active and
// allow_from, which can only keep clients out.
func replaceTenant(c *Call, in *tenantChange) (*TenantResult, error) {
	in.Plan, in.Domain = cmp.Or(in.Plan, new(string)), cmp.Or(in.Domain, new(string))
	in.Hosts, in.IssuerIDs = cmp.Or(in.Hosts, new([]Host)), cmp.Or(in.IssuerIDs, new([]string))
	in.Settings, in.isWhole = cmp.Or(in.Settings, new(tenant.Settings)), true
	return changeTenant(c, in)
}

// changesTo returns the fields to write. Of a whole tenant, these are only those that differ. The others are not the
// caller's wish: they must neither fail because their plan or domain is gone, nor replace what a peer has changed.
func (in *tenantChange) changesTo(c *Call, now *TenantRow) (*tenantFields, error) {
	if in.ID != 0 && in.ID != now.ID {
		return nil, badField("id", fmt.Sprintf("is %d, but tenant %s has the ID %d, and an ID never changes",
			in.ID, now.Name, now.ID))
	}
	f := in.tenantFields
	if !in.isWhole && c.Shown == nil {
		return &f, nil
	}
	if f.Plan != nil && strings.EqualFold(*f.Plan, now.Plan) {
		f.Plan = nil
	}
	if f.Domain != nil && *f.Domain == now.Domain {
		f.Domain = nil
	}
	if f.Active != nil && *f.Active == *now.Active {
		f.Active = nil
	}
	if f.Settings != nil && f.Settings.Text() == now.Settings.Text() {
		f.Settings = nil
	}
	if f.IssuerIDs != nil && slices.Equal(*f.IssuerIDs, now.IssuerIDs) {
		f.IssuerIDs = nil
	}
	if f.Hosts != nil && slices.Equal(*f.Hosts, now.Hosts) {
		f.Hosts = nil
	} else if f.Hosts != nil {
		f.Hosts = new(withoutTargetsOf(now.Hosts, *f.Hosts))
	}
	return &f, c.checkShownState(now)
}

// withoutTargetsOf leaves out the targets that stay as they are, so that they follow a rename.
func withoutTargetsOf(old, hosts []Host) []Host {
	hosts = slices.Clone(hosts)
	for i := range hosts {
		if slices.Contains(old, hosts[i]) {
			hosts[i].Target = ""
		}
	}
	return hosts
}

// checkShownState refuses an edit of current_state, which would look like a suspension and be none. With an old ETag,
// the difference can be the order of somebody else, which stays.
func (c *Call) checkShownState(now *TenantRow) error {
	etag, state := now.ETag, now.Current
	json.Unmarshal(c.Shown["etag"], &etag) // what is missing or no text stays as it is now
	json.Unmarshal(c.Shown["current_state"], &state)
	if etag == now.ETag && state != now.Current {
		return badField("current_state", `cannot be written; expected the new state in "state"`)
	}
	return nil
}
