package admin

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"jetway/app/admin/dashboard"
	"jetway/app/order"
	"jetway/internal/loop"
)

// This file makes an HTTP route of each order.Op.

// Ops returns the routes that this package has besides those of order.Kinds. They are descriptions, and cannot run.
func Ops() []*order.Op { return new(Server).ownOps() }

func (s *Server) ownOps() []*order.Op {
	return slices.Concat(s.processOps(), s.stateOps(), s.tenantOps(), s.standbyOps(), s.applyOps(), s.sessionOps(),
		s.gossipOps(), s.trafficOps(), s.figureOps(), s.loginOps(), s.certificateOps())
}

// handler returns the handler for all routes.
func (s *Server) handler() (http.Handler, error) {
	s.ops = append(s.ownOps(), s.deps.Orders.Ops()...)
	s.mux, s.opsByPath = http.NewServeMux(), map[string]map[string]*order.Op{}
	for _, op := range s.ops {
		if s.opsByPath[op.Path] == nil {
			s.opsByPath[op.Path] = map[string]*order.Op{}
			s.mux.HandleFunc(op.Path, s.serve)
		}
		s.opsByPath[op.Path][op.Method] = op
	}
	s.mux.HandleFunc("/", respondNoEndpoint)
	return dashboard.Handler(s.protect(noRedirects(s.mux)))
}

func methodOf(r *http.Request) string {
	if r.Method == http.MethodHead {
		return http.MethodGet
	}
	return r.Method
}

// opOf returns the Op of a request. If there is none, it returns one that only says who may learn this.
func (s *Server) opOf(r *http.Request) *order.Op {
	_, path := s.mux.Handler(r)
	if op := s.opsByPath[path][methodOf(r)]; op != nil {
		return op
	}
	missing := &order.Op{Method: methodOf(r), Path: path, Work: order.LocalChange}
	if missing.Method == http.MethodGet {
		missing.Work = order.Read
	}
	if path == "/" {
		missing.Audience = order.ThisMachine | order.AnyToken
	}
	return missing
}

// changesNothing reports whether a request only reads.
func (s *Server) changesNothing(r *http.Request) bool { return s.opOf(r).OnlyReads() }

// serve runs the Op of a request that protect has let through.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	op := s.opsByPath[r.Pattern][methodOf(r)]
	if op == nil {
		respondWrongMethod(w, s.opsByPath[r.Pattern])
		return
	}
	body, err := s.readParameters(op, r)
	if err != nil {
		respondRefusal(w, err)
		return
	}
	switch op.Work {
	case order.SlowRead:
		http.NewResponseController(w).SetWriteDeadline(time.Now().Add(LongRequestTimeout))
	case order.StoredOrder, order.LocalChange:
		// It can wait long for peers or for clients, and must not keep the end of a cutover waiting.
		leavePlace(r)
		http.NewResponseController(w).SetWriteDeadline(time.Time{})
		r = r.WithContext(loop.UntilReplaced(s.standstill.ForRequest(r.Context()), s.replaced))
	}
	if err := loop.CheckAbandoned(r.Context()); err != nil { // an order checks again after it has waited for others
		respondRefusal(w, order.NotBegun(err))
		return
	}
	c := s.callOf(r)
	if c.Body, c.Shown, c.IsBodyIgnored = body.fields, body.shown, body.ignored; body.ignored {
		c.Note("the body was ignored, because it is not JSON")
	}
	v, err := op.Run(c)
	maps.Copy(w.Header(), c.Headers)
	switch {
	case err != nil:
		respondRefusal(w, err)
	case c.Respond != nil:
		c.Respond(w)
	default:
		respondEncoded(w, r, cmp.Or(c.Status, http.StatusOK), jsonType, encode(v), compress)
	}
}

func (s *Server) callOf(r *http.Request) *order.Call {
	who, query := RequesterOf(r.Context()), r.URL.Query()
	return &order.Call{Context: r.Context(), Env: s.deps.Orders, Request: r,
		Operator: who.Operator, From: who.From, By: who.Operator + " at " + s.deps.Name,
		WarnOfTenant: func(name string) ([]string, string) { return s.unknownTenantWarnings(r.Context(), name) },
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

func respondWrongMethod(w http.ResponseWriter, ops map[string]*order.Op) {
	var methods []string
	for _, m := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"} {
		if ops[methodOf(&http.Request{Method: m})] != nil {
			methods = append(methods, m)
		}
	}
	w.Header().Set("Allow", strings.Join(methods, ", "))
	respondError(w, http.StatusMethodNotAllowed,
		"this method is not allowed here; expected "+strings.Join(methods, " or "))
}

// encode returns a response as JSON.
func encode(v order.Response) []byte {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic("BUG: cannot encode the response as JSON: " + err.Error())
	}
	return append(body, '\n')
}

// none is the input of an Op without parameters, and the result of one that responds with no JSON.
type none = struct{}
