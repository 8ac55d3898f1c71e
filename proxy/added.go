package proxy

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/proxy/certs"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file has what routes that are added at run time need, see balancer.Added.

// followAdded goes from an added host to the one that has a rule for the request. That rule can refuse the client, want
// HTTPS, or pass the request on to a service of the configuration.
func (x *exchange) followAdded() fault {
	r := &x.request
	r.joinFirstSlashes()
	for d := &r.decision; d.Host != nil; d.Host = r.table.NextHost(&r.routing, d.Host) {
		rule, isClear := r.useOwnFilters().PeekAddedRule(r.table, &r.routing, d, &r.head)
		if !isClear {
			return badPath
		} else if rule == nil {
			continue
		}
		switch r.added = rule; {
		case !r.forwarding.Passes(rule.Allows):
			d.Host = nil
			return unknownHost
		case r.redirects(rule.RedirectPort):
			return redirected
		case rule.As == "":
			r.dropNginxHeaders()
			return faultIf(r.table.HasAmbiguousTenant(&r.routing, d), badPath)
		case tenant.PathAmbiguity(r.head.Path) != "": // the path has chosen the rule, and the service may have no filter that refuses this
			return badPath
		}
		r.routing.As = []byte(rule.As)
		f := faultOf(r.table.FindHost(&r.routing, d))
		if d.Host != nil && d.Host.Service != rule.Service { // another one has this path
			d.Host, f = nil, unknownHost
		}
		return f
	}
	return unknownHost
}

// dropNginxHeaders removes those that appendNginxHeaders replaces.
func (r *request) dropNginxHeaders() {
	if r.added.NginxHeaders {
		for _, name := range [...]string{"x-scheme", "x-forwarded-scheme", "x-original-forwarded-for", "x-original-forwarded-host"} {
			r.head.DropAllSpellings(name)
		}
	}
}

// appendNginxHeaders appends what ingress-nginx sends beside the usual headers, and the request ID, which a client can choose there.
func (r *request) appendNginxHeaders(b []byte) []byte {
	if r.clientUsesHTTPS() {
		b = append(b, "X-Forwarded-Scheme: https\r\nX-Scheme: https\r\n"...)
	} else {
		b = append(b, "X-Forwarded-Scheme: http\r\nX-Scheme: http\r\n"...)
	}
	id := r.id()
	for i := range r.head.Fields {
		switch f := &r.head.Fields[i]; {
		case len(f.Value) == 0:
		case http1.EqualFold(f.Name, "x-forwarded-for"):
			b = http1.AppendField(b, "X-Original-Forwarded-For", f.Value)
		case http1.EqualFold(f.Name, "x-forwarded-host"):
			b = http1.AppendField(b, "X-Original-Forwarded-Host", f.Value)
		case http1.EqualFold(f.Name, "x-request-id"):
			id = f.Value
		}
	}
	return http1.AppendField(b, "X-Request-Id", id)
}

// rejectsSameSiteNone reports whether the client is one of the browsers that ingress-nginx knows for this.
func (r *request) rejectsSameSiteNone() bool {
	agent, _ := r.head.Field("user-agent", 0)
	has := func(text string) bool { return bytes.Contains(agent, []byte(text)) }
	return has("Chrome/4") || has("Chrome/5") || has("Chrome/6") || has("CPU iPhone OS 12") || has("iPad; CPU OS 12") ||
		has("Macintosh") && has("Intel Mac OS X 10_14") && has("Safari") && !has("Chrome")
}

// SetAddedListeners opens and closes listeners beside those of the configuration. It returns why some cannot be
// opened, by their address. The others do not depend on them.
func (s *Server) SetAddedListeners(list []ListenerConfig) map[string]error {
	s.mu.Lock()
	defer s.mu.Unlock()
	failed := map[string]error{}
	next := slices.DeleteFunc(slices.Clone(s.listeners), (*listener).isAdded)
	for _, lc := range list {
		lc.OnlyAdded = true
		l := &listener{}
		if i := slices.IndexFunc(s.listeners, func(l *listener) bool { return l.isAdded() && l.state.Load().Address == lc.Address }); i >= 0 {
			l = s.listeners[i]
		}
		before := l.state.Load()
		if before != nil && reflect.DeepEqual(before.ListenerConfig, lc) {
			next = append(next, l)
			continue
		}
		state, err := s.newListenerState(lc, before)
		if err == nil {
			if s.useState(l, state); s.listens && l.socket == nil {
				l.takeOver(s.serviceManager)
				err = l.bind()
			}
		}
		if err != nil {
			failed[lc.Address] = err
			continue
		}
		if next = append(next, l); before == nil && s.startAccepting != nil {
			s.startAccepting(l)
		}
	}
	for _, old := range s.listeners {
		if !slices.Contains(next, old) {
			s.removeListener(old, s.activeConfig.Load().Timeouts.Drain)
		}
	}
	s.setListenersLocked(next)
	return failed
}

func (l *listener) isAdded() bool { return l.state.Load().OnlyAdded }

// AddedCertificates is those that listeners have beside those of the configuration.
type AddedCertificates struct {
	ByListener map[string]certs.Added
	Sources    map[*tls.Certificate]string // shown in place of a file; those without one are not shown
	// Clients has the host patterns that want a certificate of the client, with the authorities to name. Their rules check it.
	Clients map[string]*x509.CertPool
	// Ciphers has the suites of TLS 1.2 for host patterns; nil: the usual ones. Unlike in Clients, a wildcard stands for one label, and "*" has none.
	Ciphers map[string][]uint16
}

// SetAddedCertificates replaces them.
func (s *Server) SetAddedCertificates(all AddedCertificates) { s.addedCerts.Store(&all) }

// askingForCertificate returns the function for GetConfigForClient. A listener that asks all clients keeps its own way.
func (s *Server) askingForCertificate(st *listenerState) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		all, name := s.addedCerts.Load(), strings.ToLower(strings.TrimSuffix(hello.ServerName, "."))
		if all == nil || len(all.Clients)+len(all.Ciphers) == 0 || s.router.Table().NamesHost([]byte(name)) {
			return nil, nil
		}
		ciphers, isNamed := all.Ciphers[name]
		if !isNamed {
			ciphers = all.Ciphers[certs.WiderPattern(name)]
		}
		authorities := forName(all.Clients, name)
		asks := authorities != nil && st.tls.ClientAuth == tls.NoClientCert
		if !asks && ciphers == nil {
			return nil, nil
		}
		c := st.tls.Clone()
		if asks {
			c.ClientAuth, c.ClientCAs = tls.RequestClientCert, authorities
			bindTickets(c, st.tls)
		}
		if ciphers != nil {
			c.CipherSuites = ciphers
		}
		return c, nil
	}
}

// forName returns the value of the narrowest pattern that has a name.
func forName[T any](all map[string]T, name string) T {
	value, known := all[name]
	for !known && name != "*" {
		name = certs.WiderPattern(name)
		value, known = all[name]
	}
	return value
}

// addedPairs returns the added certificates of a listener, each once.
func (s *Server) addedPairs(listener string) []*certs.Pair {
	all, pairs := s.addedCerts.Load(), map[*tls.Certificate]*certs.Pair{}
	if all == nil {
		return nil
	}
	for _, list := range all.ByListener[listener] {
		for _, c := range list {
			if source := all.Sources[c]; source != "" {
				pairs[c] = &certs.Pair{Certificate: certs.Certificate{CertFile: source}, Loaded: c}
			}
		}
	}
	return slices.SortedFunc(maps.Values(pairs), func(a, b *certs.Pair) int { return strings.Compare(a.CertFile, b.CertFile) })
}

// addedCertificates returns the function for certs.Store.Added. They replace neither the default certificate, nor
// that of a host of the configuration or of a tenant.
func (s *Server) addedCertificates(lc ListenerConfig) func(string) (string, []*tls.Certificate) {
	return func(name string) (string, []*tls.Certificate) {
		all := s.addedCerts.Load()
		if all == nil {
			return "", nil
		}
		pattern, list := all.ByListener[lc.Name].Find(name)
		if list == nil || pattern == "*" && len(lc.TLS.Certificates) > 0 || s.router.Table().NamesHost([]byte(name)) || s.ordered.Has(name) {
			return "", nil
		}
		if !lc.OnlyAdded { // the certificate of a tenant's host is ordered by its first client
			if own, _ := s.router.Table().OwnHost([]byte(name), netip.Addr{}, time.Now().UnixNano()); own != nil {
				return "", nil
			}
		}
		return pattern, list
	}
}

// belongsElsewhere reports whether another pattern of an added listener has the host than the server name of the connection.
func (c *clientConn) belongsElsewhere(st *listenerState, host []byte) bool {
	ofHost, _ := st.certs.Added(string(host))
	ofConn, _ := st.certs.Added(c.sni)
	return ofHost != "" && ofHost != ofConn
}
