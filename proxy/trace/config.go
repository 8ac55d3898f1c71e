package trace

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"jetway/internal/outbound"
	"jetway/internal/pemfile"
	"jetway/internal/value"
)

// Config is what the file says about traces. It counts more than the variables of OpenTelemetry.
type Config struct {
	// the collector, for OTLP over HTTP; `/v1/traces` is added if the URL has no path
	Endpoint string `key:"endpoint,optional" is:"collector" query:"secret" missing:"OTEL_EXPORTER_OTLP_ENDPOINT"`
	// how spans are encoded
	Protocol string `key:"protocol,optional" words:"http/json,http/protobuf" missing:"OTEL_EXPORTER_OTLP_PROTOCOL, or JSON unless the collector refuses it"`
	// share of the requests that are stored; chance decides, not the trace ID, also with `traceidratio`
	Sample string `key:"sample,optional" is:"percentage as text" missing:"OTEL_TRACES_SAMPLER, or 100%"`
	// false: requests that fail are sampled like the others, and not always stored
	SkipErrors bool `key:"errors" words:"true,false"`
}

// Settings are Config together with the variables. They never change.
type Settings struct {
	KeepsErrors bool

	share         float64
	followsParent bool // of a trusted proxy
	url           *url.URL
	headers       http.Header
	resource      []Attribute
	protocol      string // empty: the collector decides
	gzip          bool
	delay         time.Duration
	client        *http.Client
}

const asJSON, asProtobuf = "http/json", "http/protobuf"

// variables reads the environment. A wrong value is noted and ignored, as OpenTelemetry demands: the variables can be
// meant for other programs.
type variables struct {
	get   func(string) string
	notes []string
}

func (v *variables) ignore(name, expected string) {
	v.notes = append(v.notes, fmt.Sprintf("tracing ignores %s; expected %s", name, expected))
}

// exporter returns the variable for traces with this ending, or else that for all signals.
func (v *variables) exporter(ending string) (name, value string) {
	if name = "OTEL_EXPORTER_OTLP_TRACES_" + ending; v.get(name) == "" {
		name = "OTEL_EXPORTER_OTLP_" + ending
	}
	return name, v.get(name)
}

func (v *variables) milliseconds(name string, standard time.Duration) time.Duration {
	n, err := strconv.ParseUint(v.get(name), 10, 31)
	if err == nil && n > 0 {
		return time.Duration(n) * time.Millisecond
	}
	if v.get(name) != "" {
		v.ignore(name, "milliseconds, such as 5000")
	}
	return standard
}

// pairs reads a list such as "a=1,b=x%20y".
func (v *variables) pairs(name string, valid func(key, value string) bool) (list [][2]string) {
	for pair := range strings.FieldsFuncSeq(v.get(name), func(c rune) bool { return c == ',' }) {
		key, text, found := strings.Cut(pair, "=")
		value, err := url.PathUnescape(strings.TrimSpace(text))
		if key = strings.TrimSpace(key); !found || err != nil || key == "" || !valid(key, value) {
			v.ignore(name, "NAME=VALUE with commas between them, and %2C for a comma in a value")
			return nil
		}
		list = append(list, [2]string{key, value})
	}
	return list
}

// ParseEndpoint returns the URL of a collector. Its errors do not repeat the text, which can have a password.
func ParseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("a URL such as http://collector:4318")
	}
	return u, nil
}

// resolve returns the settings; nil: there are no traces. self describes this process.
func (v *variables) resolve(cfg Config, self []Attribute) *Settings {
	s := &Settings{KeepsErrors: !cfg.SkipErrors, url: v.endpoint(cfg), headers: http.Header{}}
	if s.url == nil {
		return nil
	}
	v.readSampler(s, cfg)
	if name, protocol := v.protocol(cfg); protocol == asJSON || protocol == asProtobuf {
		s.protocol = protocol
	} else if protocol != "" && protocol != "grpc" { // that is for other programs
		v.ignore(name, "http/json or http/protobuf")
	}
	name, compression := v.exporter("COMPRESSION")
	s.gzip = strings.EqualFold(compression, "gzip")
	if !s.gzip && compression != "" && !strings.EqualFold(compression, "none") {
		v.ignore(name, "gzip or none")
	}
	name, _ = v.exporter("HEADERS")
	for _, p := range v.pairs(name, func(key, value string) bool {
		return httpguts.ValidHeaderFieldName(key) && httpguts.ValidHeaderFieldValue(value)
	}) {
		s.headers.Add(p[0], p[1])
	}
	s.resource = append([]Attribute{Text("service.name", "jetway")}, self...)
	for _, p := range v.pairs("OTEL_RESOURCE_ATTRIBUTES", func(_, _ string) bool { return true }) {
		s.resource = replace(s.resource, Text(p[0], p[1]))
	}
	if name := v.get("OTEL_SERVICE_NAME"); name != "" {
		s.resource = replace(s.resource, Text("service.name", name))
	}
	s.delay = v.milliseconds("OTEL_BSP_SCHEDULE_DELAY", time.Second)
	name, _ = v.exporter("TIMEOUT")
	s.client = &http.Client{Timeout: v.milliseconds(name, 10*time.Second), Transport: outbound.Watch(outbound.NewTransport(v.tls())),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }} // another server must not get the headers
	return s
}

func (v *variables) protocol(cfg Config) (name, protocol string) {
	name, protocol = v.exporter("PROTOCOL")
	return name, cmp.Or(cfg.Protocol, strings.ToLower(protocol))
}

// wantOTLP reports whether the variables leave traces by OTLP switched on.
func (v *variables) wantOTLP() bool {
	switch strings.ToLower(v.get("OTEL_SDK_DISABLED")) {
	case "true":
		return false
	case "", "false":
	default: // OpenTelemetry forbids other spellings
		v.ignore("OTEL_SDK_DISABLED", "true or false")
	}
	exporters := value.List(strings.ToLower(v.get("OTEL_TRACES_EXPORTER")))
	if len(exporters) == 0 || slices.ContainsFunc(exporters, func(e string) bool { return strings.Contains(e, "otlp") }) {
		return true
	}
	if !slices.Contains(exporters, "none") {
		v.notes = append(v.notes, "tracing is off; expected OTEL_TRACES_EXPORTER to be otlp or none")
	}
	return false
}

func (v *variables) endpoint(cfg Config) *url.URL {
	if u, err := ParseEndpoint(cfg.Endpoint); err == nil {
		if strings.Trim(u.Path, "/") == "" {
			u.Path = "/v1/traces"
		}
		return u
	}
	name, text := v.exporter("ENDPOINT")
	if text == "" || !v.wantOTLP() {
		return nil
	}
	u, err := ParseEndpoint(text)
	switch protocolName, protocol := v.protocol(cfg); {
	case protocol != "" && protocol != asJSON && protocol != asProtobuf:
		v.ignore(name, protocolName+" to be http/json or http/protobuf, and the collector's port for HTTP, usually 4318")
		return nil
	case err != nil:
		v.ignore(name, err.Error())
		return nil
	case name == "OTEL_EXPORTER_OTLP_ENDPOINT":
		u.Path = strings.TrimSuffix(u.Path, "/") + "/v1/traces"
	}
	return u
}

func (v *variables) readSampler(s *Settings, cfg Config) {
	s.share, s.followsParent = 1, true
	if percent, err := strconv.ParseFloat(strings.TrimSuffix(cfg.Sample, "%"), 64); err == nil {
		s.share = percent / 100
		return
	}
	sampler, follows := strings.CutPrefix(strings.ToLower(cmp.Or(v.get("OTEL_TRACES_SAMPLER"), "parentbased_always_on")), "parentbased_")
	switch share, err := strconv.ParseFloat(cmp.Or(v.get("OTEL_TRACES_SAMPLER_ARG"), "1"), 64); {
	case sampler == "always_on":
	case sampler == "always_off":
		s.share = 0
	case sampler != "traceidratio":
		v.ignore("OTEL_TRACES_SAMPLER", "always_on, always_off or traceidratio, also with parentbased_ before it")
		return
	case err == nil && share >= 0 && share <= 1:
		s.share = share
	default:
		v.ignore("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1")
	}
	s.followsParent = follows
}

func (v *variables) tls() *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if name, file := v.exporter("CERTIFICATE"); file != "" {
		var err error
		if c.RootCAs, _, err = pemfile.ReadAuthorities(file); err != nil {
			c.RootCAs = x509.NewCertPool() // no collector is trusted
			v.notes = append(v.notes, fmt.Sprintf("tracing cannot use %s: %v", name, err))
		}
	}
	if name, file := v.exporter("CLIENT_CERTIFICATE"); file != "" {
		keyName, key := v.exporter("CLIENT_KEY")
		if pair, _, err := pemfile.ReadPair(file, cmp.Or(key, file)); err == nil {
			c.Certificates = []tls.Certificate{*pair}
		} else {
			v.notes = append(v.notes, fmt.Sprintf("tracing cannot use %s with %s: %v", name, keyName, err))
		}
	}
	return c
}
