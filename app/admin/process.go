package admin

import (
	"io"
	"net/http"
	"net/http/pprof"
	"strings"

	"jetway/app/order"
	"jetway/internal/metrics"
)

const (
	pprofPath = "/debug/pprof/"
	textType  = "text/plain; charset=utf-8"
)

// processOps returns the routes that are about this process.
func (s *Server) processOps() []*order.Op {
	const probes = order.Everybody | order.ThisMachine | order.AnyToken
	ops := []*order.Op{
		order.Get("/ping", "200 while Jetway accepts requests, 503 while it is stopping", s.ping).
			AtRoot().As(textType).For(probes),
		order.Get("/ready", "200 if Jetway knows its members and is not stopping, otherwise 503", s.ready).
			AtRoot().As(textType).For(probes),
		order.Get("/metrics", "metrics in the text format of Prometheus", s.serveMetrics()).
			AtRoot().As(metrics.ContentType).For(order.ThisMachine),
		order.Get("/version", "version of the program", s.version).AtRoot().For(order.ThisMachine | order.SignUpCode),
		order.Get("/openapi.json", "this document", s.openAPI).For(order.ThisMachine | order.AnyToken),
		order.Get("/config", "the effective configuration, secrets masked", s.config).Does(order.SlowRead),
		order.Get("/log-level", "the log level", s.logLevel).For(order.ThisMachine),
		order.Post("/log-level", "set the log level until the next start", s.setLogLevel).Does(order.LocalChange),
		order.Post("/reload", "load the configuration file again; 422 if it is invalid",
			s.reload).Does(order.LocalChange),
		order.Post("/upgrade", "replace the process by a new one, without a lost request; 409 if this fails",
			s.upgrade).Does(order.LocalChange),
	}
	if s.cfg.Pprof {
		ops = append(ops, order.Get(pprofPath, "profiles of the process", profile).
			AtRoot().As("application/octet-stream").Does(order.SlowRead))
	}
	return ops
}

// ping responds with 503 while Jetway is stopping, so that a load balancer in front of it stops sending requests.
func (s *Server) ping(c *order.Call, _ *none) (*none, error) {
	if state, reason := s.deps.State(); state == Draining {
		return respondLine(c, http.StatusServiceUnavailable, reason)
	}
	return respondLine(c, http.StatusOK, "pong")
}

func (s *Server) ready(c *order.Call, _ *none) (*none, error) {
	if state, reason := s.deps.State(); state != Ready {
		return respondLine(c, http.StatusServiceUnavailable, reason)
	}
	return respondLine(c, http.StatusOK, "ready")
}

// respondLine responds with one line of text, for tools that only check the status.
func respondLine(c *order.Call, status int, text string) (*none, error) {
	c.SetHeader("Content-Type", textType)
	c.Respond = func(w http.ResponseWriter) {
		w.WriteHeader(status)
		io.WriteString(w, text+"\n") // if this fails, the client has left
	}
	return nil, nil
}

func profile(c *order.Call, _ *none) (*none, error) {
	own := map[string]http.HandlerFunc{
		"cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace}
	serve := own[strings.TrimPrefix(c.Request.URL.Path, pprofPath)]
	if serve == nil {
		serve = pprof.Index
	}
	c.Respond = func(w http.ResponseWriter) { serve(w, c.Request) }
	return nil, nil
}

func (s *Server) version(*order.Call, *none) (*Version, error) {
	v := &Version{Build: s.deps.Build, Name: s.deps.Name, AdminAddress: s.cfg.Address, ConfigFile: s.cfg.ConfigFile}
	if a := s.Address(); a != nil { // the configuration can have port 0
		v.AdminAddress = a.String()
	}
	return v, nil
}

func (s *Server) config(_ *order.Call, in *struct {
	Short bool `query:"short" doc:"leave out the settings of services that have their default"`
}) (*ConfigView, error) {
	v := s.deps.Config()
	v.YAML, v.Warnings = s.deps.EffectiveConfig(in.Short), nonNil(v.Warnings)
	return &v, nil
}

func (s *Server) reload(c *order.Call, in *order.DryRun) (v *ReloadResponse, err error) {
	if v = (&ReloadResponse{DryRun: in.Dry}); in.Dry {
		v.Changes, err = s.deps.CheckReload()
	} else {
		err = s.deps.Reload(RequesterOf(c))
	}
	if err != nil {
		return nil, err
	}
	if v.Reload = s.deps.LastReload(); !in.Dry {
		v.Changes, v.Warnings = v.Reload.Losses, s.deps.Config().Warnings
	}
	return v, nil
}

func (s *Server) logLevel(*order.Call, *none) (*LogLevel, error) {
	return &LogLevel{Level: s.deps.LogLevel()}, nil
}

func (s *Server) setLogLevel(c *order.Call, in *LogLevel) (*LogLevel, error) {
	if err := s.deps.SetLogLevel(in.Level); err != nil {
		return nil, &order.FieldError{Field: "level", Err: err}
	}
	return s.logLevel(c, nil)
}
