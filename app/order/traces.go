package order

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/internal/store"
	"jetway/proxy/trace"
	"jetway/tenant"
)

// Traces is the kind that has the time until which all requests of a tenant are traced, in RFC 3339, and after a space its
// ID. The key is the name that it had.
const Traces = "trace"

const tracedMax = 100

// TracedTenants has the tenants whose requests are all stored as traces. Its notes say why spans may not arrive.
type TracedTenants struct {
	Head
	Tenants []TracedTenant `json:"tenants"`
}

// TracedTenant is one of TracedTenants.
type TracedTenant struct {
	Name  string    `json:"name"`
	Until time.Time `json:"until"`
	key   string
}

func traces() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Traces, Reach: store.OneSite, Lifetime: 7 * 24 * time.Hour, Changed: func(_, r store.Record, _ store.Origin) {
				text, number, _ := strings.Cut(r.Value, " ")
				until, _ := time.Parse(time.RFC3339Nano, text) // without a time it has ended
				id, _ := strconv.ParseInt(number, 10, 64)
				e.Tracer.Tenants.Follow(trace.Followed{Name: r.Key, ID: tenant.ID(id), Until: until})
			}}
		},
		Ops: []*Op{Get("/traces", "tenants whose requests are all traced", func(c *Call, _ *struct{}) (*TracedTenants, error) { return c.traced(), nil }),
			Post("/tenants/{name}/trace", "trace all requests of a tenant for a while, on all peers", traceTenant).
				OncePerKey()},
		Deleted: func(e *Env, gone Deletions) {
			for _, f := range e.Tracer.Tenants.Followed() {
				for id, d := range gone {
					if f.Is([]byte(d.Tenant), id) {
						gone.End(e.Table(Traces), e.Table(Traces).Get(f.Name), id)
					}
				}
			}
		},
		IDsOf: func(e *Env, name string) (ids []tenant.ID) {
			for _, f := range e.Tracer.Tenants.Followed() {
				if f.Name == name {
					ids = append(ids, f.ID)
				}
			}
			return ids
		},
		InEffect: tracesInEffect,
		OfTenant: amongAll(tracesInEffect),
	}
}

func (e *Env) traced() *TracedTenants {
	v := &TracedTenants{Tenants: []TracedTenant{}}
	for _, f := range e.Tracer.Tenants.Followed() {
		v.Tenants = append(v.Tenants, TracedTenant{e.nameOfToday(f.Name, f.ID), f.Until, f.Name})
	}
	slices.SortFunc(v.Tenants, func(a, b TracedTenant) int { return strings.Compare(a.Name, b.Name) })
	v.Notes = e.Tracer.Warnings()
	return v
}

func traceTenant(c *Call, in *struct {
	Name string        `path:"name" names:"tenant"`
	For  time.Duration `query:"for" default:"10m" max:"24h" doc:"how long; 0s ends it"`
}) (*TracedTenants, error) {
	if in.For > 0 && c.Tracer.Settings() == nil {
		return nil, conflict(errors.New("there is no collector for traces; set loadbalancer.tracing or OTEL_EXPORTER_OTLP_ENDPOINT"))
	}
	var f tenant.Found
	if err := c.Router.Table().Tenants().ResolveName(&f, in.Name, time.Now().UnixNano()); err != nil {
		return nil, err
	}
	name := string(f.Name())
	err := c.Order(Traces, func() ([]store.Record, error) {
		list, others := []store.Record{{Key: name, Ended: true}}, 0
		if in.For > 0 {
			list[0] = traceRecord(name, f.Identity(), time.Now().Add(in.For))
		}
		for _, old := range c.Tracer.Tenants.Followed() {
			if !old.Is(f.Name(), f.Identity()) {
				if others++; old.Name == name && c.nameOfToday(name, old.ID) != name { // it has been renamed, and needs another key now
					list = append(list, traceRecord(c.nameOfToday(name, old.ID), old.ID, old.Until))
				}
			} else if old.Name != name {
				list = slices.Insert(list, 0, store.Record{Key: old.Name, Ended: true})
			}
		}
		if in.For > 0 && others >= tracedMax {
			return nil, fmt.Errorf("%d tenants are traced already; stop one of them first", tracedMax)
		}
		byKey := map[string]store.Record{} // two tenants can have swapped their names
		for _, r := range list {
			byKey[r.Key] = r
		}
		return slices.Collect(maps.Values(byKey)), nil
	})
	if err != nil {
		return nil, err
	}
	c.Audit().Str("tenant", name).Stringer("for", in.For).Msg("operator changed the tracing of a tenant")
	if f.Outcome == tenant.Unknown && in.For > 0 {
		c.Note("the directory has no tenant " + name)
	}
	return c.traced(), nil
}

func traceRecord(name string, id tenant.ID, until time.Time) store.Record {
	return store.Record{Key: name, Value: fmt.Sprint(until.UTC().Format(time.RFC3339Nano), " ", max(id, 0))}
}

// nameOfToday returns the name of a tenant that may have been renamed.
func (e *Env) nameOfToday(former string, id tenant.ID) (name string) {
	tenants := e.Router.Table().Tenants()
	if e.usesStore() {
		name = e.StoredName(id)
	} else if f := tenants.Peek(former); id > 0 && f.Identity() != id {
		tenants.EachID(func(other []byte, is tenant.ID) {
			if is == id {
				name = string(other)
			}
		})
	}
	return cmp.Or(name, former)
}

func tracesInEffect(e *Env, _ int, add func(Item)) int {
	for _, t := range e.traced().Tenants {
		add(itemOf("trace", t.Name, "traced until "+t.Until.Format(time.RFC3339), "jetway tenants trace "+word(t.Name)+" --stop", e.Table(Traces).Get(t.key)).of(t.Name))
	}
	return 0
}
