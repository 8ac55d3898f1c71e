package config

import "jetway/proxy/trace"

func parseCollector(s string) (string, error) {
	if u, err := trace.ParseEndpoint(s); err != nil {
		return "", want(err.Error())
	} else if u.User != nil {
		return "", want("a URL without user and password; these belong in OTEL_EXPORTER_OTLP_HEADERS")
	}
	return s, nil
}

// parsePercentAsText is for a key whose 0% differs from a missing one.
func parsePercentAsText(s string) (string, error) {
	_, err := parsePercentAsFraction(s)
	return s, err
}
