package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/app/release"
)

// ReleaseList has the last release of each service, or the one that an order has changed.
type ReleaseList struct {
	SchemaVersion int              `json:"schema_version"`
	DryRun        bool             `json:"dry_run"` // nothing has changed
	Releases      []release.Status `json:"releases"`
}

func (s *Server) releaseRoutes() []route {
	dry := parameter{dryRunParameter, "1: only return what would change"}
	added := []parameter{{"percent", "stable percentage of the tenants, from 0 to 100"}, {"tenants", "names, with commas between them"}, {"plans", "names, with commas between them"}, dry}
	order := func(verb, summary string, do func(*release.Keeper, context.Context, release.Order) (release.Status, error), query ...parameter) route {
		return route{method: "POST", path: "/api/v1/services/{service}/release/" + verb, summary: summary, handle: s.orderRelease(verb, do), response: ReleaseList{}, query: query}
	}
	return []route{
		{method: "GET", path: "/api/v1/releases", summary: "the last release of each service, and its progress", handle: s.releases, response: ReleaseList{},
			query: []parameter{{"service", "only that of this service"}}},
		order("start", "begin to take the tenants of a service to another domain", (*release.Keeper).Start, append([]parameter{{"to", "the new domain"},
			{"from", `the old domain; missing: the one with the range "*"`}, {"steps", "rising percentages, such as 1,10,50,100: Jetway advances and goes back by itself"},
			{"every", "least time of a step; default 10m"}, {"stay", "how long sessions may stay in the old domain; default 24h, at most 720h"},
			{"name", "decides which tenants a percentage has; missing: a new one"}}, added...)...),
		order("advance", "add tenants to a release; without parameters those of its next step", (*release.Keeper).Advance, added...),
		order("abort", "take a release back at once", (*release.Keeper).Abort, dry),
		order("finish", "give the new domain of a release all tenants of the old one", (*release.Keeper).Finish, dry),
	}
}

func (s *Server) releases(w http.ResponseWriter, r *http.Request) {
	v := ReleaseList{SchemaVersion: SchemaVersion, Releases: []release.Status{}}
	if s.deps.Releases != nil {
		service := r.URL.Query().Get("service")
		v.Releases = slices.DeleteFunc(s.deps.Releases.Statuses(), func(s release.Status) bool { return service != "" && s.Service != service })
	}
	respondJSON(w, http.StatusOK, v)
}

func (s *Server) orderRelease(verb string, do func(*release.Keeper, context.Context, release.Order) (release.Status, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		o, err := parseReleaseOrder(r.URL.Query())
		o.Service, o.DryRun = r.PathValue("service"), isDryRun(r)
		var status release.Status
		if s.deps.Releases == nil {
			err = fmt.Errorf("service %s has no release", quote(o.Service))
		} else if err == nil {
			status, err = do(s.deps.Releases, r.Context(), o)
		}
		if err != nil {
			respondError(w, http.StatusUnprocessableEntity, err.Error())
			return
		}
		if !o.DryRun {
			s.log.Info().EmbedObject(RequesterOf(r.Context())).Str("service", o.Service).Str("release", status.Name).Str("change", verb).Str("to", status.To).
				Float64("percent", status.Percent).Strs("tenants", o.Tenants[:min(len(o.Tenants), 20)]).Strs("plans", o.Plans).Msg("operator changed a release")
		}
		respondJSON(w, http.StatusOK, ReleaseList{SchemaVersion, o.DryRun, []release.Status{status}})
	}
}

func parseReleaseOrder(q url.Values) (o release.Order, err error) {
	list := func(name string) []string {
		return strings.FieldsFunc(strings.Join(q[name], ","), func(c rune) bool { return c == ',' || c == ' ' })
	}
	percent := func(name, text string) float64 {
		p, wrong := strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64)
		if wrong != nil || !(p >= 0 && p <= 100) {
			err = fmt.Errorf("%s has %s; expected a percentage from 0 to 100", name, quote(text))
		}
		return p
	}
	duration := func(name string, standard, least time.Duration) time.Duration {
		if q.Get(name) == "" {
			return standard
		}
		d, wrong := time.ParseDuration(q.Get(name))
		if wrong != nil || d < least || d > moveStayMax {
			err = fmt.Errorf("%s is %s; expected a duration from %s to 720h", name, quote(q.Get(name)), least)
		}
		return d
	}
	o = release.Order{From: q.Get("from"), To: q.Get("to"), Name: q.Get("name"), Tenants: list("tenants"), Plans: list("plans"),
		Percent: percent("percent", cmp.Or(q.Get("percent"), "0")), Every: duration("every", 0, time.Second), Stay: duration("stay", moveStayDefault, 0)}
	for _, text := range list("steps") {
		o.Steps = append(o.Steps, percent("steps", text))
	}
	if len(o.Name) > 100 || checkMessage(o.Name) != nil {
		err = fmt.Errorf("the name is wrong; expected one line of at most 100 bytes")
	}
	return o, err
}
