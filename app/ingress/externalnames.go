package ingress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/balancer"
	"jetway/internal/loop"
)

const (
	resolveInterval = 10 * time.Second
	resolveTimeout  = 3 * time.Second
	resolvesAtOnce  = 16
)

// externalNames resolves the names of Services with the type ExternalName. Their addresses pass the same check as those of pods.
type externalNames struct {
	lookup  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	wanted  atomic.Pointer[[]string]
	found   atomic.Pointer[addressesOfNames] // a new one after each change
	changed chan struct{}                    // capacity 1
}

type addressesOfNames map[string][]netip.Addr

func newExternalNames() *externalNames {
	e := &externalNames{lookup: net.DefaultResolver.LookupNetIP, changed: make(chan struct{}, 1)}
	e.wanted.Store(new([]string))
	e.found.Store(new(addressesOfNames))
	return e
}

func (e *externalNames) want(names []string) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if !slices.Equal(*e.wanted.Swap(&names), names) {
		loop.Signal(e.changed)
	}
}

// run signals changed after each change of the addresses, until ctx ends.
func (e *externalNames) run(ctx context.Context, changed chan struct{}) {
	for {
		if e.resolve(ctx) {
			loop.Signal(changed)
		}
		select {
		case <-ctx.Done():
			return
		case <-e.changed:
		case <-time.After(resolveInterval):
		}
	}
}

// resolve reports whether an address has changed. A name keeps its addresses while the resolver fails.
func (e *externalNames) resolve(ctx context.Context) bool {
	names, before := *e.wanted.Load(), *e.found.Load()
	lists, places := make([][]netip.Addr, len(names)), make(chan struct{}, resolvesAtOnce)
	var all sync.WaitGroup
	for i, name := range names {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
			defer cancel()
			list, err := e.lookup(ctx, "ip", name)
			if dns, ok := err.(*net.DNSError); err != nil && !(ok && dns.IsNotFound) {
				lists[i] = before[name]
				return
			}
			for k := range list {
				list[k] = list[k].Unmap()
			}
			slices.SortFunc(list, netip.Addr.Compare)
			if lists[i] = list; len(list) > 0 && list[0].Is4() { // many pods have no route for IPv6
				lists[i] = slices.DeleteFunc(list, netip.Addr.Is6)
			}
		})
	}
	all.Wait()
	after := addressesOfNames{}
	for i, name := range names {
		after[name] = lists[i]
	}
	if maps.EqualFunc(before, after, slices.Equal) {
		return false
	}
	e.found.Store(&after)
	return true
}

// externalMembers returns those of a Service with the type ExternalName.
func (t *translation) externalMembers(b *backend, port *servicePort) (list []balancer.Member) {
	name, number := strings.TrimSuffix(b.service.Spec.ExternalName, "."), port.Port
	if target, err := portNumber(string(port.TargetPort)); err == nil && target > 0 {
		number = target
	}
	for _, ip := range b.external {
		at := netip.AddrPortFrom(ip, uint16(number))
		if !t.mayBeMember(at) {
			continue
		}
		m := balancer.Member{ID: at.String(), Domain: b.domain, Host: ip.String(), DNSName: name, HTTP: at.Port(), Source: balancer.SourceKubernetes}
		if b.options.HTTPS {
			m.HTTP, m.HTTPS = 0, m.HTTP
		}
		list = append(list, m)
	}
	return list
}

// misfitOfName returns why the ExternalName of the Service with this key gives no member; empty: it does, or it is not resolved yet.
func (t *translation) misfitOfName(key string, b *backend) string {
	name := b.service.Spec.ExternalName
	switch _, isResolved := (*cmp.Or(t.resolved, new(addressesOfNames)))[name]; {
	case b.hasPods, !isResolved:
		return ""
	case len(b.external) == 0:
		return fmt.Sprintf("the externalName %s of the Service %s has no address; check the name and the resolver of Jetway", name, key)
	}
	return fmt.Sprintf("the externalName %s of the Service %s leads to %s; expected an address of another host", name, key, b.external[0])
}
