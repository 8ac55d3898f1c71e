package standby

import (
	"maps"
	"slices"

	"jetway/internal/metrics"
)

// Metrics returns the metrics of the connections to the peers and of the virtual
// address. absent returns the nodes that the store awaits as peers, because the Mesh knows only those that it has met.
func (a *Address) Metrics(absent func() []string) metrics.Collector {
	m := a.mesh
	each := func(value func(v *PeerView, send metrics.Send)) func([]PeerView, metrics.Send) {
		return func(all []PeerView, send metrics.Send) {
			for i := range all {
				v := &all[i]
				value(v, func(n float64, labels ...string) { send(n, append([]string{v.NodeID}, labels...)...) })
			}
		}
	}
	gauge := func(name, help string, value func(v *PeerView) float64) metrics.Metric[[]PeerView] {
		return metrics.Gauges(name+"{peer}", help, each(func(v *PeerView, send metrics.Send) { send(value(v)) }))
	}
	counter := func(name, help string, value func(c *Counts) uint64) metrics.Metric[[]PeerView] {
		return metrics.Counters(name+"{peer}", help, each(func(v *PeerView, send metrics.Send) { send(float64(value(&v.Counts))) }))
	}
	return metrics.New(m.Peers,
		metrics.Gauge("standby_warm", "1 if this Jetway is warm: it has a full copy of its peers' state.", func([]PeerView) float64 { return metrics.Bool(m.warm.Load()) }),
		metrics.Gauge("standby_leader", "1 if this Jetway is the leader: it does what must happen once per installation, such as scaling.", func([]PeerView) float64 { return metrics.Bool(m.Leader()) }),
		metrics.Gauges("standby_active", "1 if this Jetway holds the virtual address; missing if keepalived has not reported it.", func(_ []PeerView, send metrics.Send) {
			if s := a.State(); s.ActiveKnown {
				send(metrics.Bool(s.Active))
			}
		}),
		metrics.Gauge("standby_config_behind", "1 if a peer that is connected has a newer configuration.", func(all []PeerView) float64 { return metrics.Bool(WithNewerConfig(all) != "") }),
		metrics.Gauges("peer_up{peer}", "1 if the peer is connected.", func(all []PeerView, send metrics.Send) {
			for i := range all {
				send(metrics.Bool(all[i].Connected), all[i].NodeID)
			}
			for _, node := range absent() {
				if !slices.ContainsFunc(all, func(v PeerView) bool { return StableNode(v.NodeID) == node }) {
					send(0, node)
				}
			}
		}),
		gauge("peer_active", "1 if the peer holds the virtual address.", func(v *PeerView) float64 { return metrics.Bool(v.Active) }),
		gauge("peer_same_config", "1 if the configuration of the peer is the same.", func(v *PeerView) float64 { return metrics.Bool(v.SameConfig) }),
		gauge("peer_send_lag_seconds", "How late the peer receives changes from this Jetway.", func(v *PeerView) float64 { return v.SendLag }),
		gauge("peer_receive_lag_seconds", "How late this Jetway receives changes from the peer.", func(v *PeerView) float64 { return v.ReceiveLag }),
		gauge("peer_shards_to_receive", "Shards that are still to be copied from the peer.", func(v *PeerView) float64 { return float64(v.ShardsToReceive) }),
		gauge("peer_shards_to_send", "Shards that are still to be copied to the peer.", func(v *PeerView) float64 { return float64(v.ShardsToSend) }),
		gauge("peer_divergent_shards", "Shards whose contents differed in the last comparison.", func(v *PeerView) float64 { return float64(v.DivergentShards) }),
		metrics.Counters("peer_records_total{peer,direction}", "Records exchanged with the peer.", each(func(v *PeerView, send metrics.Send) {
			send(float64(v.Counts.RecordsIn), "in")
			send(float64(v.Counts.RecordsOut), "out")
		})),
		metrics.Counters("peer_bytes_total{peer,direction}", "Bytes exchanged with the peer.", each(func(v *PeerView, send metrics.Send) {
			send(float64(v.Counts.BytesIn), "in")
			send(float64(v.Counts.BytesOut), "out")
		})),
		metrics.Counters("peer_records_applied_total{peer,kind}", "Records of the peer that changed something here, by kind.", each(func(v *PeerView, send metrics.Send) {
			counts := map[string]uint64{}
			if m.alsoApplied != nil {
				maps.Copy(counts, m.alsoApplied(StableNode(v.NodeID)))
			}
			for kind, n := range v.Counts.RecordsApplied {
				counts[kind] += n
			}
			for kind, n := range counts {
				send(float64(n), kind)
			}
		})),
		counter("peer_full_syncs_total", "Shards that were copied to the peer as a whole.", func(c *Counts) uint64 { return c.FullSyncs }),
		counter("peer_repairs_total", "Shards that were requested again because their contents differed.", func(c *Counts) uint64 { return c.Repairs }),
		counter("peer_gaps_total", "Times that changes of the peer were missing; the shard is requested as a whole.", func(c *Counts) uint64 { return c.ChangeGapsIn }),
		counter("peer_overruns_total", "Times that the peer was so far behind that the changes it missed are no longer remembered: it gets a full copy.", func(c *Counts) uint64 { return c.HistoryOverruns }),
		metrics.Counters("peer_connections_refused_total{reason}", "Connections of peers that were refused, by reason.", func(_ []PeerView, send metrics.Send) {
			for reason, n := range m.refusals() {
				send(float64(n), reason)
			}
		}),
		metrics.Counter("peer_clock_ahead_total", "Received time stamps that were far ahead of our time: the clock of a load balancer is wrong.", func([]PeerView) uint64 { return m.clock.StampsAhead() }),
	)
}
