package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/balancer"
	"jetway/discovery/announce"
)

// LocalCheck is the health check that an Agent makes of its own application.
// The zero value checks nothing.
type LocalCheck struct {
	Type     string        `key:"type,required" words:"tcp,http"` // empty: no check
	Port     uint16        `key:"port,optional"`                  // default: the member's http port, else https, else the first mapped one
	Host     string        `key:"host" is:"host"`                 // default: the member's host, else 127.0.0.1
	Path     string        `key:"path"`                           // for "http"; default "/"; status 200 to 399 is a success
	Interval time.Duration `key:"interval" min:"1ms"`
	Timeout  time.Duration `key:"timeout" min:"1ms"`
	Fall     int           `key:"fall" min:"1" max:"100"` // failures in a row until it counts as unhealthy; default 3
	Rise     int           `key:"rise" min:"1" max:"100"` // successes in a row until it counts as healthy again; default 2; the first success of all counts at once
}

const (
	localCheckIntervalDefault = 2 * time.Second
	localCheckTimeoutDefault  = time.Second
	localCheckConfigPoll      = time.Second // without a check: how often to look whether one was configured
	localCheckHeaderBytes     = 128 << 10   // of a response, as at the load balancers
)

// completeAndValidate sets defaults and refuses invalid settings.
func (c *LocalCheck) completeAndValidate(m *balancer.Member) error {
	switch c.Type {
	case "":
		*c = LocalCheck{}
		return nil
	case "tcp", "http":
	default:
		return fmt.Errorf("cannot use check %q: expected tcp or http", announce.Clip(c.Type))
	}
	if c.Port == 0 {
		if ports := announce.MemberPorts(m); len(ports) > 0 {
			c.Port = cmp.Or(m.HTTP, m.HTTPS, ports[0])
		}
	}
	c.Host, c.Path = cmp.Or(c.Host, m.Host, "127.0.0.1"), cmp.Or(c.Path, "/")
	if u, err := url.ParseRequestURI(c.Path); err != nil || !strings.HasPrefix(c.Path, "/") || u.Host != "" {
		return fmt.Errorf("cannot use path %q of the check: expected a path that begins with /", announce.Clip(c.Path))
	}
	c.Interval, c.Timeout = cmp.Or(max(c.Interval, 0), localCheckIntervalDefault), cmp.Or(max(c.Timeout, 0), localCheckTimeoutDefault)
	c.Fall, c.Rise = cmp.Or(max(c.Fall, 0), 3), cmp.Or(max(c.Rise, 0), 2)
	return nil
}

// String returns the check as logs show it.
func (c LocalCheck) String() string {
	address := net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))
	if c.Type == "http" {
		return "http://" + address + c.Path
	}
	return c.Type + " " + address
}

// runOnce makes one check on a new connection. It returns nil if the
// application works.
func (c *LocalCheck) runOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	address := net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))
	dial := func(string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", address)
	}
	if c.Type == "tcp" {
		conn, err := dial(address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	var req fasthttp.Request
	var resp fasthttp.Response
	req.SetRequestURI("http://" + address + c.Path)
	req.Header.SetUserAgent("jetway-member")
	req.SetConnectionClose()
	client := fasthttp.HostClient{Addr: address, Dial: dial, DisablePathNormalizing: true, ReadBufferSize: localCheckHeaderBytes, StreamResponseBody: true, MaxIdemponentCallAttempts: 1}
	deadline, _ := ctx.Deadline()
	err := client.DoDeadline(&req, &resp, deadline)
	if errors.Is(err, fasthttp.ErrTimeout) {
		return fmt.Errorf("no response within %s", c.Timeout)
	}
	if err != nil {
		return err
	}
	defer resp.CloseBodyStream()
	if status := resp.StatusCode(); status < 200 || status > 399 {
		return fmt.Errorf("status %d; expected 200 to 399", status)
	}
	return nil
}
