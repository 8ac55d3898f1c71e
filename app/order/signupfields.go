package order

import (
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// This file checks what callers give a stored tenant, against the configuration of this load balancer.

// tenantFields are those of a new tenant, and of a change. nil stays as it is.
type tenantFields struct {
	Plan      *string          `query:"plan" doc:"one of tenants.plans; empty: tenants.default_plan"`
	Domain    *string          `query:"domain" doc:"the domain that serves it, or one for each service; empty: the configuration decides"`
	State     *tenant.State    `query:"state" doc:"active, read-only, maintenance or suspended, as the route state gives it; only active ends a suspension"`
	Active    *bool            `query:"active" doc:"false disables it, whatever its state"`
	Hosts     *[]Host          `body:"hosts" doc:"all its own hosts"`
	IssuerIDs *[]string        `body:"issuer_ids" doc:"all IDs that the issuer of tokens has for it"`
	Settings  *tenant.Settings `body:"settings" doc:"its own limits, quotas and allowed networks; a change keeps those that it does not name, and null removes one"`
}

// Host is a host name that belongs to a tenant.
type Host struct {
	Host   string `json:"host"`
	Target string `json:"target,omitempty"` // a host of a service, which can have a path; missing: the only one of the tenant
}

func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return &FieldError{name, fmt.Errorf("field %s: %w", text.Quote(name), err)}
}

// reservedName is in the path of another route.
const reservedName = "known"

// newName returns the name for a new or renamed tenant in lower case.
func (e *Env) newName(given string) (string, error) {
	name, ok := tenant.CleanName(given)
	switch {
	case given == "":
		return "", badField("name", "is missing; expected the name of the tenant")
	case !ok:
		return "", badField("name", fmt.Sprintf("is %s; expected up to %d letters, digits, dots, hyphens and underscores, beginning with a letter or digit", text.Quote(given), tenant.MaxName))
	case name == e.Router.Table().Tenants().Super():
		return "", badField("name", "is that of the super tenant; expected another one")
	case name == reservedName:
		return "", badField("name", `is "known", which is a route of this API; expected another one`)
	}
	if address := e.Router.Table().TakenAddress(name); address != "" && !e.Stored.Named(name).Exists() {
		user := "the configuration"
		if table := e.Router.Table(); table.AddsHost([]byte(address)) && !table.NamesHost([]byte(address)) {
			user = "a route in Kubernetes"
		}
		return "", conflict(&FieldError{"name", fmt.Errorf("the name %s is taken, because %s uses %s for something else", name, user, address)})
	}
	if hosts := e.Router.Table().DeepHostsOf(name); len(hosts) > 0 && !slices.ContainsFunc(hosts, e.CanCertify) && !e.Stored.Named(name).Exists() {
		return "", badField("name", fmt.Sprintf("has a dot, so no wildcard certificate covers %s; expected a name without dots", hosts[0]))
	}
	if hosts := e.Router.Table().InvalidHostsOf(name); len(hosts) > 0 && !e.Stored.Named(name).Exists() {
		if slices.Contains(strings.Split(hosts[0], "."), "") {
			return "", badField("name", fmt.Sprintf("would have the invalid host %s; expected no dot at an end of the name, or beside another", hosts[0]))
		}
		return "", badField("name", fmt.Sprintf("is too long for the host %s; expected one in which no part has more than %d characters", hosts[0], balancer.LabelSizeMax))
	}
	return name, nil
}

// apply changes a tenant, apart from its plan, its settings and its state.
func (in *tenantFields) apply(c *Call, t *stored.Tenant) error {
	if in.Domain != nil {
		domains := value.List(*in.Domain)
		if t.SetDomain(strings.Join(domains, " ")); len(domains) > 0 {
			if err := c.checkDomains(domains); err != nil {
				return inField("domain", err)
			}
		}
	}
	if in.Active != nil {
		t.SetActive(*in.Active)
	}
	if in.Hosts != nil {
		if err := c.setHosts(t, *in.Hosts, true); err != nil {
			return err
		}
	}
	if in.IssuerIDs != nil {
		return setIssuerIDs(t, *in.IssuerIDs)
	}
	return nil
}

// setPlan gives a plan to a tenant that is new or exists. One that exists without a plan can stay so.
func (e *Env) setPlan(t *stored.Tenant, given string, isNew bool) error {
	tenants, was := e.Router.Table().Tenants(), t.Entry().Plan
	if !isNew && given == "" && was == "" {
		t.SetPlan("")
		return nil
	}
	plan, err := tenants.ChoosePlan(t.Name, given)
	if err != nil {
		return inField("plan", err)
	}
	if !e.Book.Get(t.Name, t.ID).Pause.Covers("") {
		if err := tenants.CheckResidency(t.Name, was, plan); err != nil {
			return conflict(inField("plan", err))
		}
	}
	if err := tenants.CheckAllowFrom(t.Name, was, plan, tenant.OwnOf(t.Entry().Settings)); err != nil {
		return conflict(inField("plan", err))
	}
	t.SetPlan(plan)
	return nil
}

// checkState refuses a state that would end a suspension in passing. An empty one counts as active, but is more likely
// a variable without a value than a decision.
func (in *tenantFields) checkState(c *Call, t *stored.Tenant) error {
	if in.State == nil {
		return nil
	}
	next := *in.State
	if c.Param(Param{Name: "state"}) == "" {
		next = tenant.ReadOnly
	}
	return conflict(inField("state", c.Book.Get(t.Name, t.ID).CheckState("", next)))
}

// replaceSettings replaces all settings of a tenant. s can be nil.
func (e *Env) replaceSettings(t *stored.Tenant, s *tenant.Settings) error {
	if s == nil {
		return nil
	}
	if err := e.checkSettings(s); err != nil {
		return err
	}
	t.SetSettings(s.Text())
	return nil
}

// changeSettings changes the settings that the body of a call names. A whole tenant also loses those that it does not
// name, except allow_from. Otherwise null in place of an object removes all.
func (in *tenantFields) changeSettings(c *Call, t *stored.Tenant, isWhole bool) error {
	given := string(c.Body["settings"])
	isObject := strings.HasPrefix(given, "{")
	if in.Settings == nil || given != "" && !isObject && !isWhole {
		return c.replaceSettings(t, in.Settings)
	}
	if err := c.checkSettings(in.Settings); err != nil {
		return err
	}
	if isWhole {
		t.ReduceSettings(tenant.KeepAllowFrom(t.Entry().Settings, ""))
	}
	if !isObject {
		given = in.Settings.Text()
	}
	return inField("settings", t.ChangeSettings(given))
}

func (e *Env) checkSettings(s *tenant.Settings) error {
	if err := s.Check(); err != nil {
		return inField("settings", err)
	}
	for key, q := range s.AmountQuotas() {
		if name := tenant.NewAmounts(q.Amounts).UnknownIn(e.Router.Table().Tenants().Amounts()); name != "" {
			return inField("settings."+key+".amounts", fmt.Errorf("there is no amount %q; expected cost, or a name in tenants.amounts; if the tenant has it from before, give it an empty value too", name))
		}
		if q.Service == "" || q.Service == "*" {
			continue
		}
		if err := e.checkService(q.Service); err != nil {
			return inField("settings."+key+".service", err)
		}
	}
	return nil
}

// applyState gives the order for the state of a tenant that has its ID. b can be nil.
func (in *tenantFields) applyState(c *Call, t *stored.Tenant, b *store.Batch) {
	if book := c.Book; in.State != nil && (*in.State != tenant.Active || book.Of([]byte(t.Name), t.ID) != "" || len(c.Store.Standings()) > 1 && !t.IsNew()) {
		book.PutState(b, t.Name, t.ID, *in.State, c.By) // one that is cut off can have another state
	}
}

// result is Call.result, with the state that a dry run has not ordered.
func (in *tenantFields) result(c *Call, t *stored.Tenant) *TenantResult {
	v := c.result(t)
	if c.dryRun && in.State != nil {
		r := c.Book.Get(t.Name, t.ID)
		r.States = map[string]orders.State{"": {State: *in.State, Number: 1}}
		v.Standing = StandingOf(&tenant.Facts{Inactive: !*v.Active}, r.Encode())
	}
	return v
}

// domainNames returns the domains in which a tenant can be placed.
func (e *Env) domainNames() (all []string) {
	for _, c := range e.Router.Table().Clusters() {
		if c.Config.HasDomain() && c.Config.Site == "" {
			all = append(all, c.Config.Key.Domain)
		}
	}
	return all
}

func (e *Env) checkDomains(domains []string) error {
	all := e.domainNames()
	for i, d := range domains {
		if !slices.Contains(all, d) {
			hint := value.DidYouMean(d, all)
			if hint == "" && strings.Contains(d, ".") {
				hint = `; a domain is a pool of servers, and a DNS name belongs in "hosts"`
			}
			return fmt.Errorf("there is no domain %s%s", text.Quote(d), hint)
		} else if slices.Contains(domains[:i], d) {
			return fmt.Errorf("it has %s twice", d)
		}
	}
	return nil
}

// setHosts replaces all hosts of a tenant. Without mustWork, it takes those too that the configuration does not serve.
func (e *Env) setHosts(t *stored.Tenant, hosts []Host, mustWork bool) error {
	if len(hosts) > stored.HostsMax {
		return badField("hosts", fmt.Sprintf("has %d hosts; expected at most %d", len(hosts), stored.HostsMax))
	}
	old, kept := t.Hosts(), map[string]bool{}
	for i, h := range hosts {
		isOld := slices.ContainsFunc(old, func(o tenant.OwnHost) bool { return h.Host == o.Host && h.Target == o.Target+o.Path })
		host, err := e.setHost(t, h, mustWork && !isOld)
		if err == nil && kept[host] {
			err = fmt.Errorf("%s is there twice", host)
		}
		if kept[host] = true; err != nil {
			return inField(fmt.Sprintf("hosts[%d]", i), err)
		}
	}
	for _, h := range old {
		if !kept[h.Host] {
			t.SetHost(h.Host, "")
		}
	}
	return nil
}

const targetMax = 1000

// setHost gives a tenant a host, and returns it as requests have it.
func (e *Env) setHost(t *stored.Tenant, h Host, mustWork bool) (string, error) {
	h.Host, h.Target = strings.TrimSuffix(h.Host, "."), strings.ReplaceAll(h.Target, stored.NameMark, t.Name)
	if _, ok := tenant.CleanName(h.Host); !ok || !strings.Contains(h.Host, ".") || strings.HasSuffix(h.Host, ".") {
		return "", fmt.Errorf("%s is not a host name; expected one such as shop.acme.com, in ASCII (xn--) and without a scheme or port", text.Quote(h.Host))
	}
	if mustWork && tenant.IsAddress(h.Host) && !hasHost(t, h.Host) {
		return "", fmt.Errorf("%s is an IP address; expected a host name such as shop.acme.com", h.Host)
	}
	if h.Target == "" {
		var err error
		if hasHost(t, h.Host) {
			return strings.ToLower(h.Host), nil // it keeps its target
		} else if h.Target, err = e.Router.Table().OnlyTarget(t.Name); err != nil {
			return "", targetError{err}
		}
	}
	list, err := tenant.ParseOwnHosts(t.Name, h.Host+"="+h.Target)
	if _, isASCII := tenant.CleanName(strings.SplitN(h.Target, "/", 2)[0]); err != nil || len(list) != 1 || !isASCII || len(h.Target) > targetMax {
		return "", targetError{fmt.Errorf("%s is not a target; expected the host at which Jetway serves the tenant, which can have a plain path", text.Quote(h.Target))}
	}
	own, table := &list[0], e.Router.Table()
	named, isServed := table.TenantsAt(own.Target, own.Path)
	if byHost, _ := table.TenantsAt(own.Target, ""); len(byHost) > 0 && byHost[0] == t.Name { // of several rules for the host, the first counts
		for _, name := range byHost {
			if i := slices.Index(named, name); i >= 0 { // the path can name it again
				named = slices.Delete(named, i, i+1)
			}
		}
	}
	named = slices.DeleteFunc(named, func(name string) bool { return name == t.Name })
	owners := table.TenantsAtAnyName(own.Host)
	isNew, needsProof := !hasHost(t, own.Host), e.usesStore() && e.ProvesNewHosts()
	keepsTarget := strings.ReplaceAll(t.TargetOf(own.Host), stored.NameMark, t.Name) == own.Target+own.Path
	switch {
	case !mustWork:
	case table.NamesHost([]byte(own.Host)):
		return "", fmt.Errorf("%s is a host of a service, so no tenant can have it", own.Host)
	case table.AddsHost([]byte(own.Host)) && !hasHost(t, own.Host): // it would get the requests of that route
		return "", fmt.Errorf("%s is a host of a route in Kubernetes, so no tenant can have it", own.Host)
	case len(owners) > 0 && !hasHost(t, own.Host):
		return "", fmt.Errorf("%s is the address of the tenant name %s, so it is no own host", own.Host, owners[0])
	case !isServed:
		return "", targetError{fmt.Errorf("no service takes own hosts at the target %s; expected the host of a service without allow_from or listeners", own.Target)}
	case len(named) > 0:
		return "", targetError{fmt.Errorf("the target %s is of tenant %s; expected one of this tenant; if you are renaming it, leave the target out, and it follows", own.Target+own.Path, named[0])}
	case needsProof && isNew && table.OwnDomainOf(own.Host) != "":
		return "", fmt.Errorf("%s is in %s, a domain of this service; expected a host in a domain of the customer",
			own.Host, table.OwnDomainOf(own.Host))
	case needsProof && !keepsTarget && !table.HasTenantsAt(own.Target, own.Path):
		return "", targetError{fmt.Errorf("the service at the target %s finds no tenants there; expected an address of "+
			"this tenant", own.Target+own.Path)}
	}
	if isNew {
		t.SetHostUnproved(own.Host, needsProof)
	}
	// The configuration may no longer tell where the name is. A target without a mark can get one, once it does.
	target := t.TargetOf(own.Host)
	if !strings.Contains(target, stored.NameMark) || strings.ReplaceAll(target, stored.NameMark, t.Name) != own.Target+own.Path {
		target = e.withNameMark(own.Target+own.Path, t.Name)
	}
	t.SetHost(own.Host, target)
	return own.Host, nil
}

// targetError is an error of setHost that is about the target, and not the host.
type targetError struct{ error }

// withNameMark replaces the name of a tenant in a target, wherever a rule of tenants.identify finds it.
func (e *Env) withNameMark(target, name string) string {
	const other = balancer.UsualName
	var marked strings.Builder
	rules := e.Router.Table().RulesAt(target) // if its pattern has the name, no service is at the address of another
	for i, tries := 0, 0; i < len(target); i++ {
		if rest := target[i:]; (i == 0 || target[i-1] == '.' || target[i-1] == '/') && len(rest) >= len(name) && strings.EqualFold(rest[:len(name)], name) && tries < 8 {
			tries++
			host, path, _ := strings.Cut(target[:i]+other+rest[len(name):], "/")
			if rules != nil && slices.Contains(rules.AllNames(&tenant.Request{Host: []byte(host), Path: []byte("/" + path + "/")}), other) {
				marked.WriteString(stored.NameMark)
				i += len(name) - 1
				continue
			}
		}
		marked.WriteByte(target[i])
	}
	return marked.String()
}

func setIssuerIDs(t *stored.Tenant, ids []string) error {
	if len(ids) > stored.IssuerIDsMax {
		return badField("issuer_ids", fmt.Sprintf("has %d IDs; expected at most %d", len(ids), stored.IssuerIDsMax))
	}
	for _, old := range t.IssuerIDs() {
		t.SetIssuerID(old, slices.Contains(ids, old))
	}
	for i, id := range ids {
		if _, ok := tenant.CleanName(id); !ok {
			return badField(fmt.Sprintf("issuer_ids[%d]", i), "is "+text.Quote(id)+"; expected letters, digits, dots, hyphens and underscores, beginning with a letter or digit")
		}
		t.SetIssuerID(id, true)
	}
	return nil
}
