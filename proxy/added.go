package proxy

import (
	"crypto/tls"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/proxy/certs"
	"jetway/proxy/filter"
)

// This file has what routes that are added at run time need, see balancer.Added.

// followAdded goes from an added host to the one that has a rule for the request. That rule can refuse the client, want
// HTTPS, or pass the request on to a service of the configuration.
func (x *exchange) followAdded() fault {
	r := &x.request
	r.joinFirstSlashes()
	for d := &r.decision; d.Host != nil; d.Host = r.table.NextHost(&r.routing, d.Host) {
		chain, _ := d.Host.Filters.(*filter.Chain)
		rule, isClear := r.filters.PeekAddedRule(chain, &r.head)
		if !isClear {
			return badPath
		} else if rule == nil {
			continue
		}
		switch r.added = rule; {
		case !rule.Allows(r.routing.Client):
			d.Host = nil
			return unknownHost
		case r.redirects(rule.RedirectPort):
			return redirected
		case rule.As == "":
			return faultIf(r.table.HasAmbiguousTenant(&r.routing, d), badPath)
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
			if l.state.Store(state); s.listens && l.socket == nil {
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
	s.listeners = next
	return failed
}

func (l *listener) isAdded() bool { return l.state.Load().OnlyAdded }

// AddedCertificates is those that listeners have beside those of the configuration.
type AddedCertificates struct {
	ByListener map[string]certs.Added
	Sources    map[*tls.Certificate]string // shown in place of a file; those without one are not shown
}

// SetAddedCertificates replaces them.
func (s *Server) SetAddedCertificates(all AddedCertificates) { s.addedCerts.Store(&all) }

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
