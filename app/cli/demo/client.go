package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
)

// client sends requests to the demo. It never repeats a request, so that the
// checks see every failure.
type client struct {
	plain           fasthttp.Client
	viaOtherAddress fasthttp.Client // from another address of this machine

	timeout time.Duration // of each request
}

// otherSource is an address of this machine besides loopback; Linux has all of 127.0.0.0/8.
const otherSource = "127.0.0.2"

func newClient(timeout time.Duration) *client {
	never := func(*fasthttp.Request, int, error) (bool, bool) { return false, false }
	return &client{
		timeout: timeout,
		plain:   fasthttp.Client{RetryIfErr: never, MaxIdemponentCallAttempts: 1},
		viaOtherAddress: fasthttp.Client{RetryIfErr: never, MaxIdemponentCallAttempts: 1, Dial: func(address string) (net.Conn, error) {
			d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(otherSource)}}
			return d.Dial("tcp", address)
		}},
	}
}

// request is one request to a load balancer.
type request struct {
	port             int
	host, path       string
	forgedTenantID   string    // forged header X-Tenant-Id; empty: none
	fromOtherAddress bool      // send it from otherSource
	header           [2]string // name and value of one more; empty: none
	session          string    // session of the sample application; empty: none
}

// reply is the response of the sample application or of Jetway itself.
type reply struct {
	appResponse
	status     int
	reason     string // reason code, if Jetway itself has responded
	newSession string // session that the application has started
}

func (c *client) ask(q request) (reply, error) {
	req, res := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
	defer fasthttp.ReleaseRequest(req)
	defer fasthttp.ReleaseResponse(res)
	q.prepare(req)
	doer := &c.plain
	if q.fromOtherAddress {
		doer = &c.viaOtherAddress
	}
	if err := doer.DoTimeout(req, res, c.timeout); err != nil {
		return reply{}, err
	}
	return parseReply(res)
}

func (q request) prepare(req *fasthttp.Request) {
	req.SetRequestURI("http://" + net.JoinHostPort(loopback, strconv.Itoa(q.port)) + q.path)
	req.UseHostHeader = true
	req.Header.SetHost(q.host)
	req.Header.Set(fasthttp.HeaderAccept, "application/json")
	if q.forgedTenantID != "" {
		req.Header.Set("X-Tenant-Id", q.forgedTenantID)
	}
	if q.header[0] != "" {
		req.Header.Set(q.header[0], q.header[1])
	}
	if q.session != "" {
		req.Header.SetCookie(sessionCookie, q.session)
	}
}

func parseReply(res *fasthttp.Response) (reply, error) {
	r := reply{status: res.StatusCode()}
	var c fasthttp.Cookie
	if c.SetKey(sessionCookie); res.Header.Cookie(&c) {
		r.newSession = string(c.Value())
	}
	if r.status == fasthttp.StatusOK {
		if err := json.Unmarshal(res.Body(), &r.appResponse); err != nil {
			return r, fmt.Errorf("cannot read the response %q: %w", res.Body(), err)
		}
		return r, nil
	}
	var own struct {
		Reason string `json:"reason"`
	}
	if err := json.Unmarshal(res.Body(), &own); err != nil {
		return r, fmt.Errorf("cannot read the response %q: %w", res.Body(), err)
	}
	r.reason = own.Reason
	return r, nil
}

// memberState is a member in the admin API.
type memberState struct {
	ID         string   `json:"id"`
	Domain     string   `json:"domain"`
	SubDomains []string `json:"sub_domains"`
	Host       string   `json:"host"`
	HTTP       int      `json:"http"`
	State      string   `json:"state"`
}

// members returns the members that a load balancer knows.
func (c *client) members(b *balancer) ([]memberState, error) {
	var list struct {
		Members []memberState `json:"members"`
	}
	address := net.JoinHostPort(loopback, strconv.Itoa(b.Admin))
	status, body, err := c.plain.GetTimeout(nil, "http://"+address+"/api/v1/members", c.timeout)
	if err != nil {
		return nil, fmt.Errorf("cannot get the members of %s: %w", b.Name, err)
	}
	if status != fasthttp.StatusOK {
		return nil, fmt.Errorf("cannot get the members of %s: status %d", b.Name, status)
	}
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, fmt.Errorf("cannot read the members of %s: %w", b.Name, err)
	}
	return list.Members, nil
}

// checkMembersUp returns nil if exactly these members are up at b, except for
// those that b has started itself.
func (c *client) checkMembersUp(b *balancer, names []string) error {
	members, err := c.members(b)
	if err != nil {
		return err
	}
	var up []string
	for _, m := range members {
		if m.State == "up" && m.Domain != elasticDomain {
			up = append(up, m.ID)
		}
	}
	slices.Sort(up)
	want := slices.Sorted(slices.Values(names))
	if !slices.Equal(up, want) {
		return fmt.Errorf("%s has %s, expected %s", b.Name, strings.Join(up, " "), strings.Join(want, " "))
	}
	return nil
}

// stateOfMember returns the state of a member at b, or "gone" if it does not exist.
func (c *client) stateOfMember(b *balancer, id string) (string, error) {
	members, err := c.members(b)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(members, func(m memberState) bool { return m.ID == id })
	if i < 0 {
		return "gone", nil
	}
	return members[i].State, nil
}

// runCommand runs a command of operators for b and returns its output. The command
// finds the admin socket.
func (c *client) runCommand(b *balancer, args ...string) (string, error) {
	exe, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot find the path of this program: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	command := exec.CommandContext(ctx, exe, append(args, "--admin", net.JoinHostPort(loopback, strconv.Itoa(b.Admin)))...)
	command.Env = append(os.Environ(), "JETWAY_ADMIN_TOKEN=") // a token is for another Jetway
	out, err := command.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("cannot run \"jetway %s\" for %s: %w: %s", strings.Join(args, " "), b.Name, err, out)
	}
	return string(out), nil
}
