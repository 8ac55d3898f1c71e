package sqlconn

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// loginTimeout limits connecting to one host, unless the DSN does.
	loginTimeout = 5 * time.Second
	// avoidFor is how long a host that has failed is tried last.
	avoidFor = time.Minute
)

// hosts are the servers of one DSN.
type hosts struct {
	driver   driver.Driver
	all      []*host
	isRandom bool
	timeout  time.Duration // for each; 0: loginTimeout
	lookUp   func(ctx context.Context, name string) ([]string, error)
}

// host is one way to get a connection.
type host struct {
	address    string
	name       string // to resolve; empty: it is a socket of this machine
	isFallback bool   // it is tried after all others
	login      func(ctx context.Context, ip string) (driver.Conn, error)
	failedAt   atomic.Int64           // in Unix nanoseconds; 0: it works
	detour     atomic.Pointer[string] // the address that has worked after others of name have failed; it comes first until avoid
}

func (h *host) avoid() {
	h.failedAt.Store(time.Now().UnixNano())
	h.detour.Store(nil) // it can have led to a standby
}

// defaultKeepAlive notices a dead server within 25 s, and keeps a firewall from forgetting the connection.
func defaultKeepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}
}

// String returns the addresses.
func (h *hosts) String() string {
	var list []string
	for _, one := range h.all {
		if !one.isFallback {
			list = append(list, one.address)
		}
	}
	return strings.Join(list, ", ")
}

// connect returns a connection to the first host that takes it.
func (h *hosts) connect(ctx context.Context) (*conn, error) { return h.connectAmong(ctx, h.inOrder()) }

func (h *hosts) connectAmong(ctx context.Context, list []*host) (*conn, error) {
	var texts []string
	var errs []error
	for _, one := range list {
		c, err := h.connectToAny(ctx, one)
		if err == nil {
			one.failedAt.Store(0)
			return c, nil
		}
		one.avoid()
		if text := fmt.Sprintf("at %s: %v", one.address, Explain(err)); !slices.Contains(texts, text) {
			texts, errs = append(texts, text), append(errs, err)
		}
	}
	return nil, &explained{"cannot connect to the database " + strings.Join(texts, "; "), errors.Join(append(errs, ErrNoConnection)...)}
}

// isEarlier reports whether the DSN prefers a to b.
func (h *hosts) isEarlier(a, b *host) bool {
	if a.isFallback != b.isFallback {
		return b.isFallback
	}
	return slices.Index(h.all, a) < slices.Index(h.all, b)
}

func (h *hosts) inOrder() []*host {
	list := slices.Clone(h.all)
	if h.isRandom {
		rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	}
	rank, failedAt := map[*host]int{}, map[*host]int64{}
	for _, one := range list {
		if one.isFallback {
			rank[one] = 1
		}
		if at := one.failedAt.Load(); time.Since(time.Unix(0, at)) < avoidFor {
			failedAt[one] = at
		}
	}
	slices.SortStableFunc(list, func(a, b *host) int { return cmp.Or(rank[a]-rank[b], cmp.Compare(failedAt[a], failedAt[b])) })
	return list
}

// connectToAny gives each address of a host the whole timeout, as libpq does. The lookup has the limits of the system, which
// needs as long to give up on a silent name server.
func (h *hosts) connectToAny(ctx context.Context, one *host) (c *conn, err error) {
	ips := []string{""}
	if one.name != "" {
		if ips, err = h.lookUp(ctx, one.name); err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
	}
	if d := one.detour.Load(); d != nil {
		if i := slices.Index(ips, *d); i > 0 {
			ips[0], ips[i] = ips[i], ips[0]
		}
	}
	var told error // what a server has said, or else the first error
	for i, ip := range ips {
		if c, err = h.connectTo(ctx, one, ip); err == nil {
			if i > 0 {
				one.detour.Store(&ip)
			}
			return c, nil
		}
		if told == nil || isOfServer(err) && !isOfServer(told) {
			told = err
		}
	}
	return nil, told
}

func (h *hosts) connectTo(ctx context.Context, one *host, ip string) (*conn, error) {
	began, timeout := time.Now(), cmp.Or(h.timeout, loginTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	inner, err := one.tryLogin(ctx, ip)
	if err == nil && len(h.all) > 1 && inner.(driverConn).Ping(ctx) != nil {
		inner.Close()
		err = errors.New("it takes logins but no statements, like a PgBouncer without its server")
	}
	switch {
	case err == nil:
		return &conn{driverConn: inner.(driverConn), host: one, madeAt: time.Now(), loginTime: time.Since(began)}, nil
	case time.Since(began) >= timeout:
		return nil, fmt.Errorf("no response within %v", timeout)
	}
	return nil, err
}

// tryLogin survives a panic of the driver, because no caller waits in this goroutine.
func (h *host) tryLogin(ctx context.Context, ip string) (_ driver.Conn, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s: %v", otherProtocol, p)
		}
	}()
	return h.login(ctx, ip)
}

func dialer(k net.KeepAliveConfig) *net.Dialer { return &net.Dialer{KeepAlive: -1, KeepAliveConfig: k} }
