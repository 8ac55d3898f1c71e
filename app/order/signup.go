package order

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"jetway/app/webhook"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/internal/value"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// This file creates, changes and deletes the tenants that are in the store. Package stored keeps their records.

func signUps() Kind {
	const one = "/tenants/{tenant}"
	return Kind{
		Ops: []*Op{
			Post("/tenants", "create a tenant; 409 if its name, ID or a host is taken", createTenant).ForTenants().Creates(),
			Patch(one, "change or rename a tenant; missing fields stay as they are", changeTenant).ForTenants().
				WithBodyMax(tenantBodyMax),
			Put(one, "like PATCH, but a missing plan, domain, hosts, issuer_ids or settings is cleared", replaceTenant).
				ForTenants().WithBodyMax(tenantBodyMax),
			Put(one+"/hosts/{host}", "give a tenant a host of its own", putHost).ForTenants().Creates(),
			Delete(one+"/hosts/{host}", "take a host from a tenant", deleteHost).ForTenants(),
			Get(one+"/keys", "the API keys of a tenant, without their secrets", listKeys).ForTenants(),
			Post(one+"/keys", "make an API key for a tenant; only this response has its secret", addKey).ForTenants().Creates(),
			Delete(one+"/keys/{sha256}", "revoke an API key of a tenant", deleteKey).ForTenants(),
			Get("/stored-tenants", "all that the store has of its tenants, for an export", exportTenants).
				Does(SlowRead),
			Post("/stored-tenants", "add or replace many tenants in the store, also while another directory is in use",
				importTenants).WithBodyMax(16 << 20).OncePerKey(),
		},
		Deleted: func(e *Env, gone Deletions) { // of another directory, from which the store has a copy
			for id, d := range gone {
				if t := e.Stored.Named(d.Tenant); !d.IsFinal && t.Exists() && (t.ID == id || id < 0) && t.Created().UnixMilli() <= d.At && (id > 0 || !e.isRenamedInDirectory(t)) {
					e.Stored.End(t.ID)
				}
			}
		},
		IDsOf: func(e *Env, name string) []tenant.ID { return []tenant.ID{e.Stored.Named(name).ID} },
		Warnings: func(e *Env) (list []problem.Problem) {
			all := e.Stored.Conflicts()
			for _, c := range all[:min(len(all), 10)] {
				list = append(list, problem.TenantConflict.Say(ConflictText(c)).OfTenant(c.Tenant))
			}
			if len(all) > 10 {
				list = append(list, problem.TenantConflict.Sayf("%d more tenants have lost something in this way; GET /api/v1/tenants?conflicts=1 lists them", len(all)-10))
			}
			return slices.Concat(list, e.sharedIDs(), problem.MissingDomain.Each(e.missingDomains()), problem.MissingPlan.Each(e.missingPlans()),
				problem.TenantRecord.Each(e.unmetQuotas()))
		},
		Tidy: func(ctx context.Context, e *Env) {
			e.Stored.SettleConflicts(ctx)
			e.announceConflicts()
			if e.usesStore() { // otherwise the ID would be that of another directory
				e.finishDeletions("")
			}
		},
	}
}

// isRenamedInDirectory reports whether the directory in use has the ID of a stored tenant under another name.
func (e *Env) isRenamedInDirectory(t *stored.Tenant) bool {
	_, owner := e.withoutCurrent([]tenant.ID{t.ID})
	return owner != "" && owner != t.Name
}

// sharedIDs warns of the first tenants whose ID a deleted one has had too.
func (e *Env) sharedIDs() (list []problem.Problem) {
	for _, t := range e.Stored.SharedIDs() {
		if len(list) < 10 && e.usesStore() {
			list = append(list, problem.TenantConflict.Sayf("two load balancers that could not reach each other have both given out the ID %d, to tenant %s and to one that is deleted; "+
				"check the orders, tokens, hosts, used quota and bill of %[2]s; any change of this tenant ends the warning", t.ID, word(t.Name)).OfTenant(t.Name))
		}
	}
	return list
}

// missingPlans warns of the first plans of stored tenants that the configuration does not have.
func (e *Env) missingPlans() (lines []string) {
	counts, tenants := e.Stored.Plans(), e.Router.Table().Tenants()
	for _, plan := range slices.Sorted(maps.Keys(counts)) {
		if len(lines) < 10 && e.usesStore() && tenants.PlanNamed(plan) == nil {
			lines = append(lines, fmt.Sprintf("no plan is called %q, so its %d stored tenants get %s, or give them another one", plan, counts[plan], tenants.WithoutPlan(plan)))
		}
	}
	return lines
}

// unmetQuotas is missingPlans for the services and amounts in their own quotas.
func (e *Env) unmetQuotas() (lines []string) {
	for need, n := range e.Stored.QuotaNeeds() {
		if e.usesStore() && !e.Router.Table().Tenants().Meets(need) {
			lines = append(lines, fmt.Sprintf("there is no %s, so the own quota of %d stored tenants for it does not count; add it to the configuration, or use \"jetway tenants set NAME --set\"", need, n))
		}
	}
	slices.Sort(lines)
	return lines[:min(len(lines), 10)]
}

// missingDomains is missingPlans for the domains in which stored tenants are placed.
func (e *Env) missingDomains() (lines []string) {
	counts, all := e.Stored.Domains(), e.domainNames()
	for _, domain := range slices.Sorted(maps.Keys(counts)) {
		if len(lines) < 10 && e.usesStore() && !slices.Contains(all, domain) {
			lines = append(lines, fmt.Sprintf("there is no domain %q, so its %d stored tenants get 503 where they have no other; add it to the configuration, or give them another one with \"jetway tenants set NAME --domain\"", domain, counts[domain]))
		}
	}
	return lines
}

// topicUsesStore asks whether the load balancers of the site in its body serve the stored tenants.
const topicUsesStore = "uses stored tenants"

func (e *Env) answerUsesStore(_ context.Context, site []byte) ([]byte, error) {
	if string(site) == *e.Book.Site.Load() && !e.usesStore() {
		return nil, errors.New("it uses another tenant directory")
	}
	return nil, nil
}

// ConflictText says what has happened, and what ends the warning.
func ConflictText(c stored.Conflict) string {
	const cause = "two load balancers that could not reach each other have both given out the "
	name := word(c.Tenant)
	if c.Kind == "id" {
		return fmt.Sprintf(cause+"ID %s, so tenant %s does not exist; add it with another ID, or run \"jetway tenants remove %[2]s\"", c.Value, name)
	}
	but := ""
	if c.Kind == "name" {
		but = ", except what the configuration says of that name"
	}
	return fmt.Sprintf(cause+"%s %s; tenant %s has lost it, and keeps all else%s; when all load balancers are there, any change of this tenant ends the warning", c.Kind, c.Value, name, but)
}

func (e *Env) announceConflicts() {
	if !e.Webhooks.Wants(webhook.TenantConflict) {
		return
	}
	for _, c := range e.Stored.Conflicts() {
		if !c.Since.IsZero() {
			e.Announce(webhook.Event{Type: webhook.TenantConflict, Fact: c.Kind + " " + c.Value, Tenant: c.Tenant, TenantID: c.ID, Time: c.Since,
				Data: webhook.Fields(map[string]string{"kind": c.Kind, "value": c.Value})})
		}
	}
}

// usesStore reports whether the tenants are in the store.
func (e *Env) usesStore() bool { return e.DirectoryConfig().Store }

// requireStore returns the way to make a change, if Jetway cannot make it. command is the way with a file.
func (e *Env) requireStore(command string) error {
	const or = `or let Jetway keep the tenants, with "directory: {store: true}"; if you have set that, "jetway status" says why it does not count yet`
	switch d := e.DirectoryConfig(); {
	case d.Store:
		return nil
	case d.TenantsFile != "":
		return conflict(fmt.Errorf(`the tenants are in the file %s, which the API does not change; run "jetway tenants %s" on its machine, %s`, d.TenantsFile, command, or))
	case d.Kind() == "none":
		return conflict(errors.New(`there is no tenant directory; expected "tenants: {directory: {store: true}}" in the configuration`))
	default:
		return conflict(fmt.Errorf(`the tenants are in your directory (%s), which Jetway only reads; change them there and call POST /api/v1/tenants/NAME/refresh, %s`, d.Kind(), or))
	}
}

// changeStored changes stored tenants. The functions are those of stored.Change.
func (c *Call) changeStored(edit func(*stored.Draft) error, before func(*store.Batch), then func()) (err error) {
	var confirm store.Question
	if c.usesStore() {
		confirm = store.Question{Topic: topicUsesStore, Body: []byte(*c.Book.Site.Load())}
	}
	c.round, err = c.Stored.Change(c, stored.Change{Confirm: confirm, By: c.By, DryRun: c.dryRun, Before: before, GivesUp: c.noteFreedName, Takes: c.Book.NoteTaking, Then: then, Edit: func(w *stored.Draft) error {
		if c.State() == Upgrading { // both processes would give out the same IDs
			return Busy("Jetway is being upgraded;")
		}
		return edit(w)
	}})
	_, isSilent := errors.AsType[*store.SilentError](err)
	switch taken, isTaken := errors.AsType[*stored.TakenError](err); {
	case isTaken:
		return conflict(&FieldError{fieldOfClaim(taken.Kind), err})
	case errors.Is(err, stored.ErrLeaving):
		return Busy(err.Error() + "; use another one, or")
	case errors.Is(err, stored.ErrNotJoined):
		return &Refusal{http.StatusServiceUnavailable, fmt.Errorf(`%w; start them, or take them out of standby.peers or sites and run "jetway peers forget" for those that "jetway peers" still lists`, err)}
	case isSilent:
		return &Refusal{http.StatusServiceUnavailable, fmt.Errorf("%w; try again later, choose the ID yourself, or run jetway peers forget for one that is gone for good", err)}
	}
	return err
}

// noteFreedName ends what was said of a name before the name is free, so that no crash comes between.
func (e *Env) noteFreedName(name string, t *stored.Tenant) {
	if t.Exists() {
		e.Book.NoteRename(name, t.ID)
	} else {
		e.Book.NoteLeaving(name, t.ID)
	}
}

func fieldOfClaim(kind string) string {
	return cmp.Or(map[string]string{"host": "hosts", "issuer_id": "issuer_ids", "key": "sha256"}[kind], kind)
}

// aTenant is the input of a route for one stored tenant.
type aTenant struct {
	Tenant  string `path:"tenant"`
	IfMatch string `header:"If-Match" doc:"the ETag of the tenant; 412 if it has changed since"`

	renamedTo string // the name that it has if the call is the repeat of a rename
}

// in returns the tenant from a draft, if it is as the caller expects.
func (in *aTenant) in(c *Call, w *stored.Draft) (*stored.Tenant, error) {
	name, _ := tenant.CleanName(in.Tenant)
	t := w.Named(name)
	if !t.Exists() && in.renamedTo != "" && w.Named(in.renamedTo).FormerName() == name {
		t = w.Named(in.renamedTo)
	}
	if !t.Exists() {
		return nil, c.noTenant(in.Tenant)
	}
	isMatch := func(tag string) bool {
		tag = strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`) // a proxy that compresses makes it weak
		return tag == "*" || tag == c.versionOf(t)
	}
	if in.IfMatch != "" && !slices.ContainsFunc(strings.Split(in.IfMatch, ","), isMatch) {
		return nil, &Refusal{http.StatusPreconditionFailed, fmt.Errorf("tenant %s has changed since it had this ETag; read it again", t.Name)}
	}
	return t, nil
}

// changeOne changes a tenant that exists, and returns it as it is afterwards. before and then can be nil.
func (c *Call) changeOne(in *aTenant, edit func(*stored.Tenant) error, before func(*store.Batch),
	then func(*stored.Tenant)) (t *stored.Tenant, err error) {
	err = c.changeStored(func(w *stored.Draft) (err error) {
		if t, err = in.in(c, w); err != nil {
			return err
		}
		t.AnswerConflicts()
		return edit(t)
	}, before, func() {
		if then != nil {
			then(t)
		}
	})
	return t, err
}

func createTenant(c *Call, in *struct {
	Name string `query:"name" doc:"letters, digits, dots, hyphens and underscores"`
	ID   int64  `query:"id" min:"1" max:"4611686018427387903" doc:"missing: one that no tenant has had"`
	tenantFields
	DryRun
}) (*TenantResult, error) {
	if err := c.requireStore("add"); err != nil {
		return nil, err
	}
	name, err := c.newName(in.Name)
	if err != nil {
		return nil, err
	}
	var t *stored.Tenant
	isRepeat, key := false, c.idempotencyKey() // the tenant keeps the key, so that this outlasts a receipt
	err = c.changeStored(func(w *stored.Draft) (err error) {
		t = w.CreatedBy(name, tenant.ID(in.ID), key)
		if isRepeat = t != nil; isRepeat {
			return nil
		}
		if t, err = w.Create(name, tenant.ID(in.ID), key); err != nil {
			return err
		}
		t.NoteSignUp()
		plan := *cmp.Or(in.Plan, new(""))
		return cmp.Or(in.apply(c, t), c.replaceSettings(t, in.Settings), c.setPlan(t, plan, true))
	}, func(b *store.Batch) {
		if isRepeat {
			c.leaveNoReceipt()
			return
		}
		switch c.putReceipt(b, nil); {
		case in.ID != 0 && in.State != nil && *in.State != tenant.Active && len(c.Store.Standings()) > 1:
			c.Book.PutFirstState(b, t.Name, t.ID, *in.State, c.By)
		default:
			in.applyState(c, t, b)
		}
	}, nil)
	switch {
	case err != nil:
		return nil, err
	case isRepeat:
		if c.Note("the tenant exists already, and nothing has changed"); t.Name != name {
			c.Note(fmt.Sprintf("it was renamed, and is now called %q", t.Name))
		}
		return c.result(t), nil
	case !c.dryRun && !c.Stored.WithID(t.ID).IsSame(t):
		return nil, conflict(&FieldError{"id", fmt.Errorf("another load balancer has given the ID %d to another tenant at the same time", t.ID)})
	}
	if !c.dryRun {
		c.Status = http.StatusCreated
		c.SetHeader("Location", "/api/v1/tenants/"+name)
	}
	if c.noteNoRange(name); in.Domain != nil && !c.dryRun {
		c.noteOrderedPlaces(new(c.Router.Table().Tenants().Peek(name)))
	}
	v := in.result(c, t)
	c.noteListedPlan(name, v.Plan)
	c.Audit().Str("tenant", name).Int64("tenant_id", int64(t.ID)).Interface("tenant_now", v.TenantRow).Msg("operator created a tenant")
	return v, nil
}

func (c *Call) noteListedPlan(name, given string) {
	if listing := c.Router.Table().Tenants().PlanName(name, 0); listing != "" && listing != given {
		c.Note("the plan " + listing + " stays in effect, because the configuration lists the tenant there")
	}
}

// noteNoRange warns of a new tenant whose ID is in no range of a service that has no other place for it. IDs leap after a restore.
func (c *Call) noteNoRange(name string) {
	table := c.Router.Table()
	f := table.Tenants().Peek(name)
	if services := table.ServicesWithoutRange(&f); len(services) > 0 {
		c.Note(fmt.Sprintf(`no tenant_range of %s has the ID %d, so the tenant gets 404 there; widen a range, or run "jetway tenants set %s --domain DOMAIN"`,
			strings.Join(services, " or "), f.ID, word(name)))
	}
}

// noteOrderedPlaces warns if a move, a cutover or a finished release keeps a tenant from its new place. With a peer away, these last longer.
func (c *Call) noteOrderedPlaces(f *tenant.Found) {
	table, name := c.Router.Table(), string(f.Name())
	replaced := table.ReplacedPlaces(f)
	for _, domain := range slices.Sorted(maps.Keys(replaced)) {
		c.Note(fmt.Sprintf(`%s serves in place of %s, because a finished release counts first; see "jetway orders"`, replaced[domain], domain))
	}
	for _, domain := range table.DomainsOnlyByOrder(f) {
		c.Note(fmt.Sprintf(`the tenant stays in %s, because a move or a cutover counts first; see "jetway orders --tenant %s"`, domain, word(name)))
	}
}

// tenantChange is the input of PATCH and PUT.
type tenantChange struct {
	aTenant
	ID   int64   `query:"id" doc:"the ID that the tenant must have; it never changes"`
	Name *string `query:"name" doc:"its new name; it keeps its ID, orders, keys, hosts and quota"`
	tenantFields
	Set []string `body:"set" doc:"changes single settings, each as KEY=VALUE; KEY= removes one"`
	DryRun

	isWhole bool // it describes the whole tenant
}

func changeTenant(c *Call, in *tenantChange) (*TenantResult, error) {
	if err := c.requireStore("set"); err != nil {
		return nil, err
	}
	oldName, _ := tenant.CleanName(in.Tenant)
	name := oldName
	if in.Name != nil && !strings.EqualFold(*in.Name, oldName) {
		var err error
		if name, err = c.newName(*in.Name); err != nil {
			return nil, err
		}
		if in.IfMatch == "" {
			in.renamedTo = name
		}
	}
	var before TenantRow
	var statesBefore []StateView
	table := c.Router.Table()
	was := table.Tenants().Peek(oldName)
	t, err := c.changeOne(&in.aTenant, func(t *stored.Tenant) error {
		before, statesBefore = c.rowOfStored(t), c.statesOf(t)
		fields, err := in.changesTo(c, &before)
		if err != nil {
			return err
		}
		if in.Name != nil {
			t.Rename(name)
		}
		if before.Paused && t.Name != before.Name { // its held requests would go on as those of a stranger
			return conflict(&FieldError{"name", fmt.Errorf("tenant %s is paused; rename it when that has ended", before.Name)})
		}
		if where := c.Router.Table().ListsName(before.Name); where != "" && t.Name != before.Name {
			return conflict(&FieldError{"name", fmt.Errorf("the configuration lists %s by name in %s, so it would lose that; give it that by its own plan or domain, and remove the name", before.Name, where)})
		}
		if t.Name != before.Name {
			if address, isMeant := c.Router.Table().AddressLostBy(before.Name, t.Name); isMeant {
				return conflict(&FieldError{"name", fmt.Errorf("the configuration has the host %s for %s, so it would lose that; first add such a host for %s beside it", address, before.Name, t.Name)})
			}
		}
		err = cmp.Or(c.checkGuardsFollow(before.Name, t.Name), fields.apply(c, t),
			fields.changeSettings(c, t, in.isWhole), c.changeSettings(t, in.Set), fields.checkState(c, t))
		if err == nil && fields.Plan != nil {
			err = c.setPlan(t, *fields.Plan, false)
		}
		if err != nil {
			return err
		}
		noteLists(t, fields.Hosts, fields.IssuerIDs)
		return nil
	}, nil, func(t *stored.Tenant) {
		if name != oldName {
			c.Renamed(oldName, t.ID)
		}
		in.applyState(c, t, nil) // a suspension counts even if the disk is full
	})
	if err != nil {
		return nil, err
	}
	v := in.result(c, t)
	if v.IsUnchanged = !c.dryRun && before.isLike(v.TenantRow) && slices.Equal(statesBefore, c.statesOf(t)); v.IsUnchanged && len(c.round.Silent) > 0 {
		c.Note("the tenant was so already at this load balancer; the order can still replace another one at those that are away")
	} else if v.IsUnchanged {
		c.Note("nothing has changed, because the tenant was so already")
	}
	if v.Name != before.Name {
		if address, _ := table.AddressLostBy(before.Name, v.Name); address != "" {
			c.Note("the tenant leaves the servers of " + address + ", because the configuration has no such host for its new name")
		} else {
			c.noteRouteOf(before.Name)
		}
	}
	for _, old := range before.Hosts {
		if in.Hosts != nil && len(*in.Hosts) > 0 && !hasHost(t, old.Host) {
			c.Note("the tenant loses the host " + old.Host + ", because the new list replaces the old one")
		}
	}
	for _, old := range before.IssuerIDs {
		if in.IssuerIDs != nil && len(*in.IssuerIDs) > 0 && !slices.Contains(v.IssuerIDs, old) {
			c.Note("the tenant loses the issuer's ID " + old + ", because the new list replaces the old one")
		}
	}
	for _, old := range value.List(before.Domain) {
		if now := value.List(v.Domain); len(now) > 0 && !table.ServeSameServices(now, old) {
			c.Note("the tenant leaves " + old + ", because the new list replaces the old one; list one domain for each service")
		}
	}
	if in.Active != nil && *in.Active && in.State == nil || in.State != nil && *in.State == tenant.Active {
		c.Note(v.Obstacles(v.Name)...)
	}
	if in.Plan != nil {
		c.noteListedPlan(v.Name, v.Plan)
	}
	is := table.Tenants().Peek(v.Name)
	if c.dryRun {
		is = table.Tenants().WithPlace(was, v.Plan, v.Domain)
	}
	if in.Domain != nil {
		c.noteOrderedPlaces(&is)
	}
	if in.Domain != nil || in.Plan != nil {
		c.Note(table.ProtectionLostByEntry(&was, &is, len(v.Hosts) > 0)...)
	}
	event := c.Audit()
	if in.State != nil && !v.IsUnchanged { // the dashboard shows these
		event = event.Str("code", "tenant_order").Str("order", "state").Str("state", in.State.String())
	}
	event.Str("tenant", oldName).Int64("tenant_id", int64(t.ID)).Interface("tenant_now", v.TenantRow).Msg("operator changed a tenant")
	return v, nil
}

// noteLists lets the lists that a caller has given win over what a load balancer that is cut off has added before.
func noteLists(t *stored.Tenant, hosts *[]Host, issuerIDs *[]string) {
	if hosts != nil {
		t.NoteAllHosts()
	}
	if issuerIDs != nil {
		t.NoteAllIssuerIDs()
	}
}

func (e *Env) changeSettings(t *stored.Tenant, changes []string) error {
	if len(changes) == 0 {
		return nil
	}
	if err := tenant.CheckSingle(changes); err != nil {
		return inField("set", err)
	}
	var named []string
	for _, change := range changes {
		if err := t.ChangeSettings(change); err != nil {
			return inField("set", err)
		}
		named = append(named, tenant.NamedSettings(change)...)
	}
	settings, err := tenant.ParseSettings(t.Entry().Settings)
	if err != nil {
		return inField("set", err)
	}
	// A quota that stays as it is can name an amount or a service that is gone.
	stays := func(quota string) bool {
		return !slices.ContainsFunc(named, func(key string) bool { return strings.HasPrefix(key, quota) })
	}
	if stays("daily_quota") {
		settings.Daily = nil
	}
	if stays("monthly_quota") {
		settings.Monthly = nil
	}
	if stays("minute_quota") {
		settings.Minute = nil
	}
	return e.checkSettings(&settings)
}

// deleteStored is the part of deleteTenant that is for the store. id can be 0.
func (c *Call) deleteStored(in *aTenant, id tenant.ID) (*DeletedTenant, error) {
	name, _ := tenant.CleanName(in.Tenant)
	var t *stored.Tenant
	err := c.changeStored(func(w *stored.Draft) (err error) {
		if named := w.Named(name); named.Exists() && named.ID != id && float64(named.ID) == float64(id) {
			return roundedIDRefusal(id, named.ID)
		}
		if t = nil; c.Stored.WasDeleted(id) || !w.Named(name).Exists() && w.Dismiss(name) {
			return nil
		}
		if t, err = in.in(c, w); err != nil {
			return err
		} else if id != 0 && t.ID != id {
			return otherIDRefusal(name, id, t.ID)
		}
		t.Delete()
		return nil
	}, nil, func() { c.finishDeletions(c.By) })
	switch {
	case err != nil:
		return nil, err
	case t == nil:
		c.Note("the tenant was gone already")
		return &DeletedTenant{Tenant: name, ID: int64(id)}, nil
	}
	c.auditDeletion(name, int64(t.ID))
	return &DeletedTenant{Tenant: name, ID: int64(t.ID)}, nil
}

// finishDeletions deletes all else that deleted tenants have had. A crash can have come between.
func (e *Env) finishDeletions(by string) {
	deleted := e.Stored.Deleted()
	e.EndKeys(e.Stored.TakeEndedKeys()) // an import can have them again
	for id, name := range deleted {
		e.Book.Delete(orders.Deletion{Tenant: name, ID: id, IsFinal: true, By: by})
		e.EndDeleted()
		for _, h := range e.Stored.WithID(id).Hosts() {
			if !h.IsUnproved {
				e.Hosts.RemoveCertificate(h.Host, math.MaxInt64) // this happens only once, so no time is needed
			}
		}
		e.Stored.End(id)
	}
}
