package proxy

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"jetway/internal/metrics"
	"jetway/proxy/cache"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
)

// stats are the counters of the data path. Requests only add to them.
type stats struct {
	inFlight              atomic.Int64
	tunnels               atomic.Int64
	http2Connections      atomic.Int64
	http3Connections      atomic.Int64
	http3Retries          atomic.Uint64
	http3Floods           atomic.Uint64
	http2Floods           atomic.Uint64
	openAndPendingTunnels atomic.Int64 // tunnels, and requests that want to become one
	acceptedConnections   atomic.Uint64
	acceptErrors          atomic.Uint64
	handshakeErrors       atomic.Uint64
	panics                atomic.Uint64
	refusedConnections    [refusalCount]atomic.Uint64 // refused connections, by refusal
	faults                [faultCount]atomic.Uint64
	filterRefusals        sync.Map // from the reason of a reply to *atomic.Uint64
}

// countRefusal counts a response for a fault. reply is that for filterReplied.
func (s *stats) countRefusal(f fault, reply *filter.Reply) {
	if f != filterReplied {
		s.faults[f].Add(1)
		return
	}
	if reply.Reason == "" {
		return
	}
	n, ok := s.filterRefusals.Load(reply.Reason)
	if !ok {
		n, _ = s.filterRefusals.LoadOrStore(reply.Reason, new(atomic.Uint64))
	}
	n.(*atomic.Uint64).Add(1)
}

// sendRefusals sends the number of refusals by reason. A filter can use a reason of Jetway.
func (s *stats) sendRefusals(send metrics.Send) {
	ofFilters := map[string]uint64{}
	for reason, n := range s.filterRefusals.Range {
		ofFilters[reason.(string)] = n.(*atomic.Uint64).Load()
	}
	for f := noFault + 1; f < faultCount; f++ {
		if f != siteCheck { // there is one every second
			send(float64(s.faults[f].Load()+ofFilters[f.code()]), f.code())
			delete(ofFilters, f.code())
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(ofFilters)) {
		send(float64(ofFilters[reason]), reason)
	}
}

// Metrics returns the metrics of the data path.
func (s *Server) Metrics() metrics.Collector {
	load := func(n *atomic.Uint64) func(*Server) uint64 { return func(*Server) uint64 { return n.Load() } }
	st := &s.stats
	return metrics.New(func() *Server { return s },
		metrics.Gauge("requests_held", "Requests of paused tenants that wait.", func(s *Server) (sum float64) {
			for _, n := range s.HeldRequests() {
				sum += float64(n)
			}
			return sum
		}),
		metrics.Gauge("requests_in_flight", "Running requests.", func(s *Server) float64 { return float64(s.stats.inFlight.Load()) }),
		metrics.Gauge("open_connections", "Open client connections.", func(s *Server) float64 { return float64(s.conns.len()) }),
		metrics.Gauge("http2_connections", "Open client connections that use HTTP/2.", func(s *Server) float64 { return float64(s.stats.http2Connections.Load()) }),
		metrics.Counter("http2_floods_total", "HTTP/2 connections that Jetway closed because the client sent too many frames without content.", load(&st.http2Floods)),
		metrics.Gauge("http3_connections", "Open client connections that use HTTP/3.", func(s *Server) float64 { return float64(s.stats.http3Connections.Load()) }),
		metrics.Counter("http3_floods_total", "HTTP/3 connections that Jetway closed because the client sent too many frames without content.", load(&st.http3Floods)),
		metrics.Counter("http3_address_checks_total", "New HTTP/3 clients that first had to prove their address, because many connected at once.", load(&st.http3Retries)),
		metrics.Gauge("tunnels", "Upgraded connections.", func(s *Server) float64 { return float64(s.stats.tunnels.Load()) }),
		metrics.Counter("connections_total", "Client connections accepted.", load(&st.acceptedConnections)),
		metrics.Counter("accept_errors_total", "Failed attempts to accept a client, for example because there are no file descriptors left.", load(&st.acceptErrors)),
		metrics.Counter("tls_handshake_errors_total", "Client connections that failed in the TLS handshake or the PROXY protocol header.", load(&st.handshakeErrors)),
		metrics.Counter("panics_total", "Panics recovered in the data path.", load(&st.panics)),
		metrics.Counters("connections_refused_total{limit}", "Client connections refused because of a limit, by limit.", func(s *Server, send metrics.Send) {
			for why, limit := range [refusalCount]string{"connections", "connections_per_source", "memory"} {
				send(float64(s.stats.refusedConnections[why].Load()), limit)
			}
		}),
		metrics.Gauge("connections_limit", "Largest allowed number of client connections.", func(s *Server) float64 { return float64(s.activeConfig.Load().connectionsMax) }),
		metrics.Counter("connections_shed_total", "Slow and idle client connections that Jetway closed because memory was short.", load(&s.memory.closed)),
		metrics.Gauge("memory_limit_bytes", "Memory that this process may use, from its cgroup, GOMEMLIMIT or the machine; 0: unknown.", func(s *Server) float64 { return float64(s.memory.limit) }),
		metrics.Gauges("tls_cert_not_after_seconds{listener,cert_file}", "When a certificate expires, in Unix seconds.", func(s *Server, send metrics.Send) {
			sent := map[[2]string]bool{} // a listener can name a file twice
			s.eachCertificate(func(listener string, p *certs.Pair) {
				if labels := [2]string{listener, p.CertFile}; !sent[labels] {
					sent[labels] = true
					send(float64(p.Loaded.Leaf.NotAfter.Unix()), listener, p.CertFile)
				}
			})
		}),
		metrics.Counters("cache_requests_total{result}", "Requests that the cache has seen, by result.", func(s *Server, send metrics.Send) {
			for result, n := range s.cache.Stats().Results {
				send(float64(n), cache.Result(result).String())
			}
		}),
		metrics.Gauge("cache_bytes", "Memory of the responses in the cache.", func(s *Server) float64 { return float64(s.cache.Stats().Bytes) }),
		metrics.Gauge("cache_entries", "Responses in the cache.", func(s *Server) float64 { return float64(s.cache.Stats().Entries) }),
		metrics.Counter("cache_evictions_total", "Responses that the cache has removed to make room.", func(s *Server) uint64 { return s.cache.Stats().Evictions }),
		metrics.Counter("access_log_lines_total", "Lines accepted for the access log.", func(s *Server) uint64 { return s.accessLogWriter.Stats().Lines }),
		metrics.Counter("access_log_dropped_total", "Lines of the access log that were dropped, because writing was too slow or failed.", func(s *Server) uint64 { return s.accessLogWriter.Stats().Dropped }),
		metrics.Counters("requests_refused_total{reason}", "Requests that Jetway refused or cut off, or whose client left, by reason code.", func(s *Server, send metrics.Send) {
			s.stats.sendRefusals(send)
		}),
		metrics.Counters("member_corrected_responses_total{domain,member,mistake}", "Malformed responses of a member that Jetway corrected, by mistake.", func(s *Server, send metrics.Send) {
			for k, n := range s.correctedResponses() {
				code, _ := k.mistake.Describe()
				send(float64(n), k.domain, k.member, code)
			}
		}),
	)
}
