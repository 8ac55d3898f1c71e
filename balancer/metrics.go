package balancer

import (
	"jetway/internal/metrics"
)

// StatusClasses returns the names for the elements of ClusterState.Responses.
func StatusClasses() [6]string { return [6]string{"none", "1xx", "2xx", "3xx", "4xx", "5xx"} }

// Metrics returns the metrics of all clusters. Those of members are in package admin,
// which also knows the lost ones.
func (r *Router) Metrics() metrics.Collector {
	type clusters = []*Cluster
	// each reads a value of each cluster. The labels begin with those of the cluster.
	each := func(value func(c *Cluster, send metrics.Send)) func(clusters, metrics.Send) {
		return func(all clusters, send metrics.Send) {
			for _, c := range all {
				k := c.Config.Key
				value(c, func(v float64, labels ...string) {
					send(v, append([]string{c.Config.Service, k.Domain, k.SubDomain}, labels...)...)
				})
			}
		}
	}
	histogram := func(only func(*Cluster) bool, of func(*Cluster) *LatencyHistogram) func(clusters, func(metrics.Histogram, ...string)) {
		return func(all clusters, send func(metrics.Histogram, ...string)) {
			for _, c := range all {
				if only(c) {
					send(of(c).metric(), c.Config.Service, c.Config.Key.Domain, c.Config.Key.SubDomain)
				}
			}
		}
	}
	elastic := func(c *Cluster) bool { return c.Config.Elastic }
	return metrics.New(func() clusters { return r.Table().Clusters() },
		metrics.Gauges("cluster_in_flight{service,domain,sub_domain}", "Requests in flight of a domain and sub-domain.",
			each(func(c *Cluster, send metrics.Send) { send(float64(c.State.InFlight.Load())) })),
		metrics.Counters("requests_total{service,domain,sub_domain,code_class}", `Responses by status class, for requests that reached a domain; "4xx" includes clients that left before the response (499); "none": another site got its request back. Requests that were refused earlier are only in jetway_requests_refused_total.`,
			each(func(c *Cluster, send metrics.Send) {
				for i, class := range StatusClasses() {
					send(float64(c.State.Responses[i].Load()), class)
				}
			})),
		metrics.Counters("zone_requests_total{zone}", "Requests to members in the zone of this load balancer (same), and in other zones (other); only with several load balancers.",
			func(_ clusters, send metrics.Send) {
				if u := r.ZoneUse(); u != nil {
					send(float64(u.Same), "same")
					send(float64(u.Other), "other")
				}
			}),
		metrics.Counters("retries_total{service,domain,sub_domain,outcome}", "Requests that had to be repeated on another member, by result.",
			each(func(c *Cluster, send metrics.Send) {
				for i, outcome := range [...]string{RetryServed: "served", RetryFailed: "failed", RetryNoBudget: "no_budget"} {
					send(float64(c.State.RetryResults[i].Load()), outcome)
				}
			})),
		metrics.Histograms("request_duration_seconds{service,domain,sub_domain}", "Duration of requests, from the first byte of the headers to the last byte of the response; without upgraded connections.",
			histogram(func(*Cluster) bool { return true }, func(c *Cluster) *LatencyHistogram { return &c.State.Latency })),
		metrics.Gauges("queue_length{service,domain,sub_domain}", "Requests that wait because all members are busy, or because there is none yet.",
			each(func(c *Cluster, send metrics.Send) {
				if !c.Config.Key.IsGuest() { // services that share members have one queue
					send(float64(c.State.Waiting()))
				}
			})),
		metrics.Histograms("queue_wait_seconds{service,domain,sub_domain}", "How long requests waited for a member, including those that were refused.",
			histogram(func(*Cluster) bool { return true }, func(c *Cluster) *LatencyHistogram { return &c.State.QueueWaits })),
		metrics.Counters("autoscale_refused_total{domain,sub_domain}", "Requests refused by this load balancer because no member became available.",
			func(all clusters, send metrics.Send) {
				for _, c := range all {
					if elastic(c) && !c.Config.Key.IsGuest() {
						send(float64(c.State.LoadMeter.Refused.Load()), c.Config.Key.Domain, c.Config.Key.SubDomain)
					}
				}
			}),
		metrics.Counters("sessions_broken_total{service,domain,sub_domain}", "Requests whose session had lost its member, in all affinity modes.",
			each(func(c *Cluster, send metrics.Send) {
				if c.Config.Affinity.Enabled() {
					send(float64(c.State.BrokenSessions()))
				}
			})),
		metrics.Counters("tenant_limited_total{service,domain,sub_domain,limit,dry_run}", "Requests over a limit of their tenant or client; in a dry run, also over a quota.",
			each(func(c *Cluster, send metrics.Send) {
				for i, limit := range [...]string{LimitedInFlight: "in_flight", LimitedRate: "rate", LimitedSource: "source_rate", LimitedBody: "body"} {
					if limit == "" {
						continue
					}
					if i != LimitedBody {
						send(float64(c.State.Limited[i].Load()), limit, "false")
					}
					send(float64(c.State.WouldLimit[i].Load()), limit, "true")
				}
				if n := c.State.WouldLimit[LimitedAddress].Load(); n > 0 {
					send(float64(n), "allow_from", "true")
				}
				if n := c.State.WouldLimit[LimitedQuota].Load(); n > 0 {
					send(float64(n), "quota", "true")
				}
			})),
	)
}

func (l *LatencyHistogram) metric() metrics.Histogram {
	upTo, all, sum := l.Counts()
	h := metrics.Histogram{Buckets: make(map[float64]uint64, len(upTo)), Count: all, Sum: sum.Seconds()}
	for i, bound := range LatencyBounds() {
		h.Buckets[bound.Seconds()] = upTo[i]
	}
	return h
}
