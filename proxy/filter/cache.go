package filter

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"jetway/internal/problem"
	"jetway/proxy/accesslog"
	"jetway/proxy/cache"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// Cache stores the responses of members that allow it.
type Cache struct {
	cache.Options `key:",inline"`
	// paths, with all below them, that are the same for all tenants and hosts of a domain, such as `/static`; a response that has the host or the name of its tenant in it is not shared; nor do requests with different `Origin` share, or with different API keys unless `ignore_headers` has these;
	// an own host with a path shares nothing, and a write there leaves the shared response
	SharedPaths []string `key:"shared_paths,optional" is:"rule path"`
	// paths, with all below them, whose responses count as `public`: they are the same with any cookie or login, see
	// [static files](cache.md#static-files); `{tenant}` has no meaning here, so use a rule with `path_regex`
	PublicPaths []string `key:"public_paths,optional" is:"rule path"`
}

// cacheVisit is the state of a request.
type cacheVisit struct {
	cache.Visit
	reply Reply
}

// New implements Settings.
func (c *Cache) New(*Env) (Filter, error) {
	for _, name := range c.IgnoreHeaders {
		if http1.SameHeader([]byte(name), "origin") {
			return Filter{}, problem.New("Origin cannot be ignored, because members repeat it for CORS", "other headers in ignore_headers")
		}
	}
	visits := &sync.Pool{New: func() any { return new(cacheVisit) }}
	about := "stores what members allow"
	if c.TTL > 0 {
		about += fmt.Sprint(", for ", c.TTL, " if they name no time")
	}
	return Filter{About: about, caches: true, sharesPaths: len(c.SharedPaths) > 0,
		Serve: func(x *Exchange) *Reply {
			v := visits.Get().(*cacheVisit)
			x.State = v
			if c.describe(x, &v.Visit); x.DryRun {
				for _, line := range v.Explain() {
					x.Note(line)
				}
				defer v.End(false)
			} else {
				v.Begin()
			}
			switch x.Refresh = v.Refresh; {
			case v.Result >= cache.Hit:
				return v.respond()
			case x.Background && v.Result == cache.Bypass:
				return &Reply{Status: 204}
			}
			v.Conditions(x.SetHeader)
			return nil
		},
		Replace: func(x *Exchange, h *http1.Response) *Reply {
			v, ok := x.State.(*cacheVisit)
			if !ok {
				return nil
			}
			switch v.SentAt = x.SentAt; {
			case v.Replace(h):
				return v.respond()
			case v.IsInVain(h):
				return &Reply{Status: 204}
			default:
				x.Refresh = v.Refresh
			}
			return nil
		},
		Response: func(x *Exchange) {
			switch v, ok := x.State.(*cacheVisit); {
			case !ok, v.Result >= cache.Hit:
			case x.Own:
				v.Failed()
			default:
				if v.Receive(x.Response, x.memberFields) {
					x.bodies = append(x.bodies, v)
				}
				x.AddResponseHeader("Cache-Status", v.Status())
			}
		},
		Done: func(x *Exchange, _ *accesslog.Outcome) {
			if v, ok := x.State.(*cacheVisit); ok {
				v.reply = Reply{}
				v.End(!x.Background)
				visits.Put(v)
			}
		}}, nil
}

// visit returns the request's state in the cache; nil: that has not seen it.
func (r *Runner) visit() *cacheVisit {
	for i := range r.slots {
		if v, ok := r.slots[i].state.(*cacheVisit); ok {
			return v
		}
	}
	return nil
}

// CacheResult returns how the cache has handled the request; empty: it has not seen it.
func (r *Runner) CacheResult() string {
	if v := r.visit(); v != nil {
		return v.Result.String()
	}
	return ""
}

// LeaveCache takes the place of the steps Replace and Response if the response is from another site.
func (r *Runner) LeaveCache() {
	if v := r.visit(); v != nil {
		v.Leave()
	}
}

func (v *cacheVisit) respond() *Reply {
	v.reply.Status, v.reply.Head, v.reply.Body = v.Response()
	v.reply.Text = "A response from the cache."
	return &v.reply
}

// describe tells the cache all that routing and other filters have decided.
func (c *Cache) describe(x *Exchange, v *cache.Visit) {
	d := x.Route
	cluster := d.Cluster.Config
	v.Request = cache.Request{Store: x.Cache, Options: &c.Options, Head: x.Request, Path: x.SentPath, Tenant: d.Tenant.Name(), Who: d.Tenant.Who(), IsKnown: x.hasTenant(), Group: cluster.Key.Domain,
		Personal: x.HasCredential(), IsPublic: x.isPlainlyBelow(c.PublicPaths), Sender: sender{x}, ID: x.ID, Client: x.Client, Now: x.Now, Background: x.Background}
	if v.IsProved = x.Proof() != ""; x.Owner != "" {
		v.RoutedHost, v.RoutedPath = x.RoutedHost, x.Path
	}
	b := v.Context
	if x.OwnPath == "" && x.isPlainlyBelow(c.SharedPaths) {
		v.SharedAs = d.Host.Pattern
	} else {
		b = strconv.AppendInt(append(append(b, x.Request.RawHost...), ' ', '0'+byte(d.Tenant.Outcome)), int64(tenantID(x)), 10)
		if plan := x.Tenants.Plan(&d.Tenant); plan != nil && slices.ContainsFunc(x.edits, mayHavePlan) {
			b = append(append(b, ' '), plan.Name...)
		}
		b = append(append(b, ' '), x.OwnPath...) // a stored response has lost it in its headers
	}
	if b = append(b, ' '); !bytes.Equal(x.Forwarding.Host, x.Request.RawHost) {
		b = append(b, x.Forwarding.Host...)
	}
	for _, text := range [...]string{cluster.Key.Domain, cluster.Key.SubDomain, d.Host.Pattern, x.scheme(), x.Proof()} {
		b = append(append(b, ' '), text...)
	}
	b = append(append(append(append(b, ' '), x.Forwarding.Proto...), ' '), x.Forwarding.Port...)
	b = strconv.AppendUint(append(b, ' '), uint64(x.PublicPort), 10)
	b = strconv.AppendUint(append(b, ' '), d.Cluster.Edition(), 16)
	b = strconv.AppendUint(append(b, ' '), x.chainID, 16) // other filters make other responses
	if x.rule != nil {
		b = strconv.AppendUint(append(b, ' '), x.rule.id, 16)
	}
	v.Context = b
}

// mayHavePlan reports whether a changed header can tell the member the plan. Compress changes the ETags and drops the range of only some
// requests, which must find the response for the others.
func mayHavePlan(e edit) bool {
	return e.name != "If-None-Match" && (e.name != "Range" || len(e.value) > 0)
}

// sender implements cache.Sender.
type sender struct{ *Exchange }

func (s sender) AppendAddedHeaders(b []byte) []byte     { return s.Proxy.AppendAddedHeaders(b) }
func (s sender) WatchClient() (<-chan struct{}, func()) { return s.Proxy.WatchClient() }
func (s sender) IsOwnCookie(name, value []byte) bool {
	return s.Table.IsOwnCookie(s.Route.Cluster, name, value)
}

// tenantID keeps a new tenant from the responses of an earlier one with its name.
func tenantID(x *Exchange) tenant.ID {
	if x.hasTenant() {
		return x.Route.Tenant.Key()
	}
	return 0
}

// isPlainlyBelow reports whether the path is below one of these, in a spelling that no member can read in another way.
func (x *Exchange) isPlainlyBelow(folders []string) bool {
	path := x.Path
	return slices.ContainsFunc(folders, func(folder string) bool {
		return len(path) >= len(folder) && string(path[:len(folder)]) == folder && (folder[len(folder)-1] == '/' || http1.IsBelow(path, folder))
	}) && IsPlainPath(path)
}
