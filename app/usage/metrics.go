package usage

import (
	"strconv"

	"jetway/internal/metrics"
	"jetway/tenant/meter"
)

// series has the figures of the tenants with their own series, on this load balancer.
type series struct{ total, recent map[string]*meter.Figures }

func (k *Keeper) readSeries(most int) series {
	names := k.Meter.Busiest(most)
	for _, s := range k.SufferingHere() {
		if most > 0 {
			names = append(names, s.Tenant)
		}
	}
	read := func(minutes int) map[string]*meter.Figures {
		all := map[string]*meter.Figures{}
		if len(names) == 0 {
			return all
		}
		report := k.report(meter.Query{Tenants: names, Minutes: minutes})
		meter.Rows(report[:len(report)-epochSize], func(r *meter.Row) { // our own are valid
			if all[r.Tenant] == nil {
				all[r.Tenant] = new(meter.Figures)
			}
			all[r.Tenant].Add(&r.Figures)
		})
		return all
	}
	return series{read(0), read(5)}
}

// Metrics returns the metrics of tenants and usage. most returns how many of the busiest tenants have their own series.
func (k *Keeper) Metrics(most func() int) metrics.Collector {
	totals := func(values func(f *meter.Figures, send metrics.Send)) func(series, metrics.Send) {
		return func(s series, send metrics.Send) {
			for name, f := range s.total {
				values(f, func(v float64, labels ...string) { send(v, append([]string{name}, labels...)...) })
			}
		}
	}
	seconds := func(kind int) func(series, metrics.Send) {
		return totals(func(f *meter.Figures, send metrics.Send) { send(float64(f.Counts[kind]) / 1e6) })
	}
	return metrics.New(func() series { return k.readSeries(most()) },
		metrics.Counters("tenant_responses_total{tenant,class}", "Responses to the busiest tenants and to those that suffer, by class of status.", totals(func(f *meter.Figures, send metrics.Send) {
			for class := meter.Status1xx; class <= meter.Status5xx; class++ {
				send(float64(f.Counts[class]), strconv.Itoa(class+1)+"xx")
			}
		})),
		metrics.Counters("tenant_refused_total{tenant,reason}", "Requests of these tenants that Jetway refused or cut off, or whose client left, by reason code.", totals(func(f *meter.Figures, send metrics.Send) {
			for _, r := range f.Reasons {
				send(float64(r.Requests), r.Code)
			}
		})),
		metrics.Counters("tenant_bytes_total{tenant,direction}", "Bytes from (in) and to (out) the clients of these tenants.", totals(func(f *meter.Figures, send metrics.Send) {
			send(float64(f.Counts[meter.BytesIn]), "in")
			send(float64(f.Counts[meter.BytesOut]), "out")
		})),
		metrics.Counters("tenant_member_seconds_total{tenant}", "Time that the requests of these tenants were at members.", seconds(meter.MemberMicros)),
		metrics.Counters("tenant_queue_seconds_total{tenant}", "Time that the requests of these tenants waited in the queue.", seconds(meter.QueueMicros)),
		metrics.Gauges("tenant_response_seconds{tenant,percentile}", "Median and 99th percentile of the response times of these tenants in the last five minutes.", func(s series, send metrics.Send) {
			for name, f := range s.recent {
				if len(f.Times) > 0 {
					send(f.Times.Quantile(0.5).Seconds(), name, "50")
					send(f.Times.Quantile(0.99).Seconds(), name, "99")
				}
			}
		}),
		metrics.Gauges("tenant_suffering{tenant,cause}", "1 for a tenant that gets errors or is slow, while the others are well.", func(_ series, send metrics.Send) {
			for _, s := range k.SufferingHere() {
				if s.Failed > 0 {
					send(1, s.Tenant, "errors")
				} else {
					send(1, s.Tenant, "slow")
				}
			}
		}),
		metrics.Gauge("tenants_suffering", "Tenants that get errors or are slow, while the others are well; at most 20.", func(series) float64 { return float64(len(k.SufferingHere())) }),
		metrics.Gauge("tenants_active", "Tenants with requests in the last hour.", func(series) float64 { return float64(k.Meter.Active()) }),
		metrics.Gauge("usage_write_failing", "1 while the usage cannot be written, for example because the disk is full.", func(series) float64 { return metrics.Bool(k.Failure() != "") }),
	)
}
