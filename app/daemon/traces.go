package daemon

import (
	"os"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/proxy/trace"
)

func (lb *loadBalancer) newTracer(cfg *config.Config) {
	host, _ := os.Hostname() // spans can do without
	lb.tracer = trace.New(lb.log, trace.Text("service.version", admin.ThisBuild().Version), trace.Text("service.instance.id", lb.node),
		trace.Text("host.name", host), trace.Text("jetway.load_balancer", cfg.Name))
	lb.tracer.Configure(cfg.Tracing, os.Getenv)
	lb.server.UseTracer(lb.tracer)
}

func (lb *loadBalancer) prepareTraces(c *change) (commit, abort func(), err error) {
	return func() { lb.tracer.Configure(c.next.Tracing, os.Getenv) }, nil, nil
}
