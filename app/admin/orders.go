package admin

import (
	"cmp"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"time"

	"jetway/app/order"
)

// orderRoutes has a route for each Op of package order.
func (s *Server) orderRoutes() (routes []route) {
	for _, op := range s.deps.Orders.Ops() {
		r := route{method: op.Method, path: op.Path, summary: op.Summary, handle: s.runOp(op), response: reflect.ValueOf(op.NewResponse()).Elem().Interface(),
			forTenants: op.IsForTenants, creates: op.CanCreate, bodyMax: op.BodyMax}
		for _, p := range op.Params {
			switch {
			case p.InQuery():
				r.query = append(r.query, p)
			case p.InBody:
				r.fields = append(r.fields, p)
			case p.InHeader:
				r.headers = append(r.headers, p)
			}
		}
		routes = append(routes, r)
	}
	return routes
}

func (s *Server) callOf(r *http.Request) *order.Call {
	who, query := RequesterOf(r.Context()), r.URL.Query()
	return &order.Call{Context: r.Context(), Env: s.deps.Orders, Operator: who.Operator, From: who.From, By: who.Operator + " at " + s.deps.Name,
		WarnOfTenant: func(name string) ([]string, string) { return s.unknownTenantWarnings(r.Context(), name) },
		Troubles:     s.troublesByName,
		Param: func(p order.Param) string {
			switch {
			case p.InPath:
				return r.PathValue(p.Name)
			case p.InHeader:
				return strings.Join(r.Header.Values(p.Name), ", ")
			}
			return query.Get(p.Name)
		},
		Has: func(p order.Param) bool {
			return p.InQuery() && query.Has(p.Name) || p.InHeader && r.Header.Values(p.Name) != nil
		}}
}

func (s *Server) runOp(op *order.Op) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c := s.callOf(r)
		body, _ := r.Context().Value(bodyKey{}).(requestBody)
		if c.Body, c.IsBodyIgnored = body.fields, body.ignored; body.ignored {
			c.Note("the body was ignored, because it is not JSON")
		}
		if op.Method != http.MethodGet { // it can wait long for others, and must not keep the end of a cutover waiting
			slots := s.quotaOf(r).requestSlots
			<-slots
			defer func() { slots <- struct{}{} }()
			http.NewResponseController(w).SetWriteDeadline(time.Time{})
		}
		v, err := op.Run(c)
		maps.Copy(w.Header(), c.Headers)
		if err != nil {
			respondRefusal(w, err)
			return
		}
		respondJSON(w, cmp.Or(c.Status, http.StatusOK), v)
	}
}

// handlerOf returns the handler of a GET route.
func (s *Server) handlerOf(path string) http.HandlerFunc {
	for _, r := range s.routes {
		if r.path == path && r.method == http.MethodGet {
			return r.handle
		}
	}
	return respondNoEndpoint
}
