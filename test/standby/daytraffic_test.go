package standby

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	dayHost   = "as.example.com"
	jetTenant = "jet.com" // it has its own domain
	dayWait   = 40 * time.Second
)

// serve responds with the request ID, the member and the session, and then
// repeats the request ID. It closes the connection for scripts.
func (m *dayMember) serve(rw http.ResponseWriter, r *http.Request, life string) {
	q := r.URL.Query()
	id := q.Get("id")
	if strings.HasSuffix(r.URL.Path, ".php") {
		panic(http.ErrAbortHandler)
	}
	if r.Method == http.MethodPost {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the client or the load balancer has closed the connection
		}
		if string(body) != strings.Repeat(id, 100) {
			m.d.wrong("%s got another body with request %s: %.100q", m.name, id, body)
		}
		if _, again := m.d.posted.LoadOrStore(id, m.name); again {
			m.d.wrong("POST %s was sent to a member twice", id)
		}
	}
	ms, _ := strconv.Atoi(q.Get("ms"))
	time.Sleep(time.Duration(ms) * time.Millisecond)
	session := "-"
	if strings.Contains(r.URL.Path, "/shop/") {
		if c, err := r.Cookie("JSESSIONID"); err == nil && strings.HasPrefix(c.Value, life) {
			session = c.Value
		} else {
			session = life + id
			var visitor int
			if _, err := fmt.Sscanf(id, "r%d-", &visitor); err == nil { // after lost packets, the response can need seconds
				m.d.home(visitor, m.name)
			}
			http.SetCookie(rw, &http.Cookie{Name: "JSESSIONID", Value: session, Path: "/"})
		}
	}
	fmt.Fprintf(rw, "%s %s %s %s", id, m.name, session, strings.Repeat(id, 1+len(id)*ms%700))
}

// visitor is a client that sends each request once. It keeps its connection, or
// opens a new one for each request.
type visitor struct {
	d      *day
	number int
	random *rand.Rand
	tls    bool
	keeps  bool

	conn    net.Conn
	in      *bufio.Reader
	alive   time.Time // when the connection last worked
	cookies map[string]string
	session string // "" before the first response
}

// sent is a request and its result.
type sent struct {
	id, method, tenant string
	start, end         time.Time
	alive              time.Time // when its connection had last worked
	status             int       // 0: there was no response, or only a part
	member, session    string
	err                error
}

// run makes one visit after the other. Each has some requests of a tenant's
// user.
func (v *visitor) run(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		tenant := fmt.Sprintf("t%d.com", v.random.IntN(20))
		switch v.random.IntN(16) {
		case 0, 1, 2, 3:
			tenant = jetTenant
		case 4:
			tenant = fmt.Sprintf("new%d-%d.com", v.number, n) // a new tenant, which is not in the cache
		}
		area := "shop" // the part of the site with sessions
		if v.random.IntN(4) == 0 {
			area = "news"
		}
		v.cookies, v.session = map[string]string{}, ""
		for i := range 3 + v.random.IntN(20) {
			if ctx.Err() != nil {
				break
			}
			s := v.request(fmt.Sprintf("r%d-%d-%d.", v.number, n, i), tenant, area)
			v.d.add(v, s)
			if s.status == http.StatusServiceUnavailable {
				break // the user leaves after an error
			}
			time.Sleep(time.Duration(20+v.random.IntN(160)) * time.Millisecond)
		}
		v.d.home(v.number, "")
	}
	v.close()
}

func (v *visitor) close() {
	if v.conn != nil {
		v.conn.Close()
		v.conn = nil
	}
}

// request sends one request and checks that the response belongs to it.
func (v *visitor) request(id, tenant, area string) *sent {
	s := &sent{id: id, method: http.MethodGet, tenant: tenant, start: time.Now()}
	ms := v.random.IntN(40)
	if v.random.IntN(100) == 0 {
		ms = 1000 + v.random.IntN(1000)
	}
	var body string
	if v.random.IntN(3) == 0 {
		s.method, body = http.MethodPost, strings.Repeat(id, 100)
	}
	s.err = v.exchange(s, fmt.Sprintf("/t/%s/%s/?id=%s&ms=%d", tenant, area, id, ms), body)
	s.end = time.Now()
	if s.err != nil || !v.keeps {
		v.close()
	}
	return s
}

func (v *visitor) exchange(s *sent, path, body string) error {
	if v.conn != nil && ended(v.conn) {
		v.close()
	}
	if v.conn == nil {
		s.alive = s.start
		if err := v.dial(); err != nil {
			return fmt.Errorf("connect: %w", err)
		}
	}
	s.alive = v.alive
	v.conn.SetDeadline(s.start.Add(dayWait))
	var head strings.Builder
	fmt.Fprintf(&head, "%s %s HTTP/1.1\r\nHost: %s\r\n", s.method, path, dayHost)
	if len(v.cookies) > 0 {
		var pairs []string
		for name, value := range v.cookies {
			pairs = append(pairs, name+"="+value)
		}
		fmt.Fprintf(&head, "Cookie: %s\r\n", strings.Join(pairs, "; "))
	}
	if body != "" {
		fmt.Fprintf(&head, "Content-Length: %d\r\n", len(body))
	}
	if _, err := io.WriteString(v.conn, head.String()+"\r\n"+body); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	res, err := http.ReadResponse(v.in, nil)
	if err != nil {
		return fmt.Errorf("no response: %w", err)
	}
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Errorf("response ended after %d bytes: %w", len(b), err)
	}
	s.status, v.alive = res.StatusCode, time.Now()
	if res.Close {
		defer v.close()
	}
	if s.status != http.StatusOK {
		return fmt.Errorf("status %d: %s", s.status, strings.TrimSpace(string(b)))
	}
	for _, c := range res.Cookies() {
		v.cookies[c.Name] = c.Value
	}
	f := strings.SplitN(string(b), " ", 4)
	if len(f) != 4 || f[0] != s.id || f[3] == "" || strings.ReplaceAll(f[3], s.id, "") != "" {
		v.d.wrong("request %s got the response %.100q", s.id, b)
		return nil
	}
	s.member, s.session = f[1], f[2]
	return nil
}

func (v *visitor) dial() error {
	port := virtualPort
	if v.tls {
		port = 443
	}
	c, err := v.d.w.dialIn("cl", v.d.w.at("9", port), dayWait)
	if err != nil {
		return err
	}
	v.conn, v.alive = c, time.Now()
	if v.tls {
		over := tls.Client(c, &tls.Config{ServerName: dayHost, InsecureSkipVerify: true}) // each certificate is self-signed
		c.SetDeadline(v.alive.Add(dayWait))
		if err := over.Handshake(); err != nil {
			v.close()
			return fmt.Errorf("TLS: %w", err)
		}
		v.conn = over
	}
	v.in = bufio.NewReader(v.conn)
	return nil
}

// ended reports whether the other side has closed the connection, or has sent
// something that is no response to a request.
func ended(c net.Conn) bool {
	if over, ok := c.(*tls.Conn); ok {
		c = over.NetConn()
	}
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return true
	}
	raw.Control(func(fd uintptr) {
		_, _, err = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	})
	return !errors.Is(err, syscall.EAGAIN)
}
