package outbound

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"
)

const (
	// lookupTimeout leaves the system the time to give up on a silent name server, and to ask the next one.
	lookupTimeout = 30 * time.Second
	// nextAddressAfter is how long one address is tried alone: the least of RFC 8305, 5, because a lookup of a tenant has only 250 ms.
	nextAddressAfter = 100 * time.Millisecond
)

// Dial returns a DialContext whose timeout begins when the name is resolved; 0: there is none. It takes the first address that responds.
// net.Dialer tries one after the other, so a machine that is off would use up the time of each request.
func Dial(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		looking, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		ips, err := net.DefaultResolver.LookupIPAddr(looking, cmp.Or(host, "localhost"))
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		// The other family comes second, because one without a route fails with all its addresses.
		if i := slices.IndexFunc(ips, func(a net.IPAddr) bool { return (a.IP.To4() == nil) != (ips[0].IP.To4() == nil) }); i > 1 {
			ips[1], ips[i] = ips[i], ips[1]
		}
		return firstOf(ctx, len(ips), func(ctx context.Context, i int) (net.Conn, error) {
			return (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, net.JoinHostPort(ips[i].String(), port))
		})
	}
}

// firstOf returns the first connection of count tries, or else the error of the first try.
func firstOf(ctx context.Context, count int, dial func(ctx context.Context, i int) (net.Conn, error)) (_ net.Conn, first error) {
	type result struct {
		try  int
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	for begun, failed := 0, 0; failed < count; {
		var next <-chan time.Time
		if i := begun; i < count {
			begun, next = i+1, time.After(nextAddressAfter)
			go func() {
				conn, err := dial(ctx, i)
				select {
				case results <- result{i, conn, err}:
				case <-returned:
					if err == nil {
						conn.Close()
					}
				}
			}()
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			if failed++; r.try == 0 {
				first = r.err
			}
		case <-next:
		}
	}
	return nil, first
}
