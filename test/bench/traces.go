//go:build linux

package main

// tracePoints has a member as the collector, which takes any request.
func tracePoints() (all []point) {
	for _, sample := range []string{"", "1%", "100%"} {
		p := newPoint("s", "no traces")
		if p.Group, p.Anew, p.Feature.Service = "traces", true, "rules: off"; sample != "" {
			p.Name, p.Feature.Traces = "traces of "+sample, sample
		}
		all = append(all, p)
	}
	return all
}
