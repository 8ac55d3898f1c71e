package admin

import (
	"net/http"
	"time"

	"jetway/app/hosts"
	"jetway/app/order"
	"jetway/app/traffic"
	"jetway/balancer"
	"jetway/tenant"
)

// TenantsOverview has the state of the tenant directory and the busiest
// tenants.
type TenantsOverview struct {
	SchemaVersion    int                   `json:"schema_version"`
	DirectoryKind    string                `json:"directory"`  // store, file, postgres, mysql, http or none
	DirectoryUp      bool                  `json:"up"`         // the last query of the directory worked
	Incomplete       bool                  `json:"incomplete"` // too many tenants were missing at once; Jetway removes none from the cache
	KnownTenants     int                   `json:"known"`
	UnknownNames     int                   `json:"unknown_names"`
	Lookups          map[string]uint64     `json:"lookups"`
	RefusedLookups   map[string]uint64     `json:"refused"`
	RefreshFailures  uint64                `json:"refresh_failures"`
	Evicted          uint64                `json:"evicted"`
	LastError        string                `json:"last_error,omitempty"`
	LastErrorTime    *time.Time            `json:"last_error_time,omitempty"`
	TrackedTenants   int                   `json:"busy"`         // tenants with requests in flight or a recent request, if they have limits
	InFlight         int                   `json:"in_flight"`    // their requests in flight
	FromPeers        uint64                `json:"from_peers"`   // entries received from peers
	IncludesPeers    bool                  `json:"installation"` // the peers' numbers are included, see traffic.TenantUsage.InstallationTotals
	Floods           []Flood               `json:"floods"`       // domains in which one tenant uses more than its share, and its requests wait
	Top              []traffic.TenantUsage `json:"top"`
	Others           traffic.TenantUsage   `json:"others"`
	ListsKeys        bool                  `json:"lists_keys,omitempty"` // /tenants/{tenant}/keys works with this directory
	Plans            []string              `json:"plans,omitempty"`      // of the configuration
	order.TenantPage                       // missing if the request has only "top"
}

// Flood is a domain in which one tenant uses more than its share while all members are busy.
type Flood struct {
	Domain    string `json:"domain"`
	SubDomain string `json:"sub_domain"`
	Tenant    string `json:"tenant"`
	Percent   int    `json:"percent"` // what the tenant gets of the members
	Waiting   int    `json:"waiting"` // its requests that wait
	Others    int    `json:"others"`  // requests of other tenants that wait
}

// TenantView describes one tenant.
type TenantView struct {
	SchemaVersion int    `json:"schema_version"`
	Name          string `json:"name"`
	State         string `json:"state"` // known, inactive, unknown, super, or failed if the directory is not available
	ID            int64  `json:"id,omitempty"`
	Plan          string `json:"plan,omitempty"`
	order.TenantDetails
	HostStates []hosts.Status   `json:"host_states,omitempty"`
	Routes     []TenantRoute    `json:"domains"` // routes of its requests by host pattern
	LastHour   *TenantHour      `json:"last_hour,omitempty"`
	LastDay    *TenantHour      `json:"last_day,omitempty"` // with ?day=1
	Trouble    *order.Trouble   `json:"trouble,omitempty"`  // with ?day=1; missing: it does not suffer
	Quotas     []QuotaView      `json:"quotas,omitempty"`
	Sites      []string         `json:"sites,omitempty"` // to which it is bound
	Pause      *order.PauseView `json:"pause,omitempty"`
	Warnings   []string         `json:"warnings,omitempty"` // the name can be mistyped

	PlanInEffect     string           `json:"plan_in_effect,omitempty"` // the one that lists it, or else plan
	SettingsInEffect []tenant.Setting `json:"settings_in_effect,omitempty"`
	SettingsProblem  string           `json:"settings_problem,omitempty"` // why those of the directory do not count
}

// TenantRoute is the cluster that serves a tenant for one host pattern.
type TenantRoute struct {
	Service       string            `json:"service"`
	Host          string            `json:"host"`
	Domain        string            `json:"domain"` // empty: no tenant range includes the tenant
	SubDomain     string            `json:"sub_domain"`
	PlacedBy      balancer.PlacedBy `json:"placed_by"`                // move, cutover, release, tenants, directory, tenant_range, plans or default
	MissingDomain string            `json:"missing_domain,omitempty"` // it is placed in this domain, which does not exist
	State         *order.StateView  `json:"state,omitempty"`          // missing: it is active
	ServiceClosed bool              `json:"service_closed,omitempty"` // the whole service is in maintenance
	Rules         []balancer.Detour `json:"rules,omitempty"`          // that send requests to other domains
}

// topTenantsMax is the largest number of tenants in the list.
const topTenantsMax = 1000

// tenantOps returns the routes that show tenants with their figures. Package order has those that change them.
func (s *Server) tenantOps() []*order.Op {
	return []*order.Op{
		order.Get("/tenants", "a page of the tenants, the state of their directory, and the busiest ones", s.tenants).
			ForTenants().Does(order.SlowRead),
		order.Get("/tenants/known", "all known tenants, as a tenants file without their hosts and orders",
			s.knownTenants).ForTenants().Does(order.SlowRead).As(csvType),
		order.Get("/tenants/{tenant}",
			"one tenant: id, state, plan, hosts, settings, where its requests go, its quotas, "+
				"and its figures of the last hour", s.tenant).For(order.SignUpCode | order.OneTenant),
	}
}

const csvType = "text/csv; charset=utf-8"

func (s *Server) knownTenants(c *order.Call, _ *none) (*none, error) {
	c.SetHeader("Content-Type", csvType)
	c.Respond = func(w http.ResponseWriter) {
		if err := s.deps.WriteKnownTenants(w); err != nil {
			panic(http.ErrAbortHandler) // cuts the response off, so that it is not taken for the complete list
		}
	}
	return nil, nil
}

type tenantRequest struct {
	Name string `path:"tenant"`
	Day  bool   `query:"day" doc:"also return the last 24 hours, and why it suffers"`
}

func (s *Server) tenant(c *order.Call, in *tenantRequest) (*TenantView, error) {
	if operatorOf(c.Request).scope == order.ScopeOneTenant {
		return s.ownState(c, in)
	}
	v, err := s.deps.Tenant(c, in.Name)
	if err != nil {
		return nil, err
	}
	v.Routes = nonNil(v.Routes)
	if s.addFigures(c, &v, in.Day); in.Day {
		v.Trouble = s.troublesByName()[v.Name]
	}
	if v.ETag != "" {
		c.SetHeader("ETag", v.ETag)
	}
	if v.State == tenant.Unknown.String() && s.suggestions.allow(time.Now()) { // sign-up code asks for many free names
		if v.Warnings, _ = s.unknownTenantWarnings(c, in.Name); v.Warnings == nil {
			v.Warnings = s.similarTenantWarnings(v.Name)
		}
	}
	return &v, nil
}

func (s *Server) tenants(c *order.Call, in *struct {
	Top int `query:"top" default:"20" max:"1000" doc:"number of busiest tenants to return"`
	order.TenantQuery
}) (_ *TenantsOverview, err error) {
	v := s.deps.Tenants(in.Top)
	v.Plans, v.Top, v.Floods = s.deps.Router.Table().Tenants().PlanNames(), nonNil(v.Top), nonNil(v.Floods)
	if query := c.Request.URL.Query(); len(query) == 1 && query.Has("top") {
		return &v, nil
	}
	if in.Suffering || in.Details {
		in.Troubles = s.troublesByName()
	}
	v.TenantPage, err = c.ListTenants(&in.TenantQuery)
	return &v, refusal(http.StatusBadRequest, err)
}
