package order

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/app/release"
	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/internal/value"
)

// ReleaseList has the last release of each service, or the one that an order has changed.
type ReleaseList struct {
	Head
	DryRun   bool             `json:"dry_run"` // nothing has changed
	Releases []release.Status `json:"releases"`
}

func (v *ReleaseList) notes() *[]string {
	if len(v.Releases) == 0 {
		return &v.Notes
	}
	return &v.Releases[0].Notes
}

// percentages are numbers from 0 to 100.
type percentages []float64

// UnmarshalText implements encoding.TextUnmarshaler.
func (list *percentages) UnmarshalText(b []byte) error {
	for _, part := range value.List(string(b)) {
		p, err := strconv.ParseFloat(strings.TrimSuffix(part, "%"), 64)
		if err != nil || !(p >= 0 && p <= 100) {
			return fmt.Errorf("the release has %s; expected a percentage from 0 to 100", text.Quote(part))
		}
		*list = append(*list, p)
	}
	return nil
}

type ofRelease struct {
	ofService
	DryRun
}

// addedTenants are the tenants that an order gives to the new version.
type addedTenants struct {
	Percent percentages `query:"percent" doc:"a stable 'percentage' of the tenants, from 0 to 100"`
	Tenants []string    `query:"tenants" names:"tenant" doc:"the tenants with these 'names'"`
	Plans   []string    `query:"plans" doc:"all tenants of the plans with these 'names'"`
	ofRelease
}

// refuseEmptyChoice returns an error if all parameters that are given are empty or 0. The release would take its next step.
func (in *addedTenants) refuseEmptyChoice(c *Call) error {
	if len(in.Tenants)+len(in.Plans) > 0 || slices.ContainsFunc(in.Percent, func(p float64) bool { return p > 0 }) {
		return nil
	}
	for _, name := range []string{"percent", "tenants", "plans"} {
		if c.hasParam(name) {
			return &FieldError{name, fmt.Errorf("parameter %q adds no tenant; for the next step, leave it out", name)}
		}
	}
	return nil
}

type releaseOrder func(*release.Keeper, context.Context, release.Order) (release.Status, store.Round, error)

// give gives an order to the Keeper, which owns the records of releases.
func (in *addedTenants) give(c *Call, verb string, do releaseOrder, o release.Order) (*ReleaseList, error) {
	if len(in.Percent) > 1 {
		return nil, errors.New("the release has several percentages; expected one, with a point for decimals")
	}
	o.Service, o.By, o.DryRun, o.Percent, o.Tenants, o.Plans = in.Service, c.By, c.dryRun, slices.Max(append(in.Percent, 0)), in.Tenants, in.Plans
	status, round, err := do(c.Releases, c, o)
	if c.round = round; err != nil {
		return nil, err
	}
	c.Audit().Str("service", o.Service).Str("release", status.Name).Str("change", verb).Str("to", status.To).
		Float64("percent", status.Percent).Strs("tenants", o.Tenants[:min(len(o.Tenants), 20)]).Strs("plans", o.Plans).Str("code", "release_changed").Msg("operator changed a release")
	return &ReleaseList{DryRun: c.dryRun, Releases: c.withNamesOfToday([]release.Status{status})}, nil
}

func releases() Kind {
	const path = "/services/{service}/release/"
	end := func(verb, summary string, do releaseOrder) *Op {
		return Post(path+verb, summary, func(c *Call, in *ofRelease) (*ReleaseList, error) {
			return (&addedTenants{ofRelease: *in}).give(c, verb, do, release.Order{})
		})
	}
	return Kind{
		Ops: []*Op{
			Get("/releases", "the last release of each service, and its progress", func(c *Call, in *struct {
				Service string `query:"service" doc:"only that of this service"`
			}) (*ReleaseList, error) {
				return &ReleaseList{Releases: c.withNamesOfToday(slices.DeleteFunc(c.Releases.Statuses(), func(s release.Status) bool { return in.Service != "" && !slices.Contains(s.Services, in.Service) }))}, nil
			}),
			Post(path+"start", "begin to take the tenants of a service to another domain", func(c *Call, in *struct {
				To    string        `query:"to" doc:"the new 'domain'"`
				From  string        `query:"from" doc:"the old 'domain' (default: the one with the range \"*\")"`
				Steps percentages   `query:"steps" doc:"rising 'percentages', such as 1,10,50,100: Jetway advances and goes back by itself"`
				Every time.Duration `query:"every" min:"1s" max:"720h" doc:"least time of a step (default: 10m)"`
				Stay  time.Duration `query:"stay" default:"24h" max:"720h" doc:"how long sessions may stay in the old domain"`
				Name  string        `query:"name" doc:"a 'text' that decides which tenants a percentage has (default: a new one)"`
				Force bool          `query:"force" doc:"also if the new domain lacks a login or allow_from of the old one"`
				addedTenants
			}) (*ReleaseList, error) {
				if len(in.Name) > 100 || new(Line).UnmarshalText([]byte(in.Name)) != nil {
					return nil, errors.New("the name is wrong; expected one line of at most 100 bytes")
				}
				return in.give(c, "start", (*release.Keeper).Start, release.Order{From: in.From, To: in.To, Name: in.Name, Steps: in.Steps, Every: in.Every, Stay: in.Stay, Force: in.Force})
			}).OncePerKey(),
			Post(path+"advance", "add tenants to a release; without parameters those of its next step", func(c *Call, in *addedTenants) (*ReleaseList, error) {
				if err := in.refuseEmptyChoice(c); err != nil {
					return nil, err
				}
				return in.give(c, "advance", (*release.Keeper).Advance, release.Order{})
			}).OncePerKey(),
			end("abort", "take a release back at once", (*release.Keeper).Abort),
			end("finish", "give the new domain of a release all tenants of the old one", (*release.Keeper).Finish),
		},
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, stored := range inEffect(e.Releases.Table) {
				r, _ := decode[release.Record](stored)
				if r = e.Releases.AsItCounts(r); r.State == balancer.Running {
					add(itemOf("release", r.Service, fmt.Sprintf("from %s to %s at %g%%", r.From, r.To, r.Percent()), "jetway release abort "+word(r.Service), stored))
				}
				for _, from := range slices.Sorted(maps.Keys(e.Releases.Results(&r))) {
					service, counts := e.Router.Table().ServiceWithResult(&r.Release, from)
					if !counts {
						continue
					}
					add(itemOf("release", r.Service, fmt.Sprintf("%s serves in place of %s, until the configuration says the same", r.Replaced[from], from),
						e.endOfResult(&r, service, from), stored))
				}
			}
			return 0
		},
	}
}

// endOfResult returns the next command that gives a replaced domain its tenants back; empty: it would get others too.
func (e *Env) endOfResult(r *release.Record, service, domain string) string {
	switch serving := r.Replaced[domain]; {
	case e.Releases.IsMerged(r, domain):
		return ""
	case r.State == balancer.Running && r.From == serving && r.To == domain:
		return "jetway release finish " + word(service)
	default:
		return fmt.Sprintf("jetway release start %s --from %s --to %s --percent 100 --stay 0s", word(service), word(serving), word(domain))
	}
}
