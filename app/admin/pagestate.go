package admin

import (
	"bytes"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"jetway/app/order"
	"jetway/app/traffic"
)

// PageState has everything that the dashboard shows, as the other endpoints return
// it. Only operators get the tenants and the elastic domains.
type PageState struct {
	SchemaVersion int                `json:"schema_version"`
	Overview      Overview           `json:"overview"`
	Traffic       traffic.Traffic    `json:"traffic"`
	Members       MemberTable        `json:"members"`
	Peers         PeerList           `json:"peers"`
	Troubles      Troubles           `json:"troubles"`
	Tenants       *TenantsOverview   `json:"tenants,omitempty"`
	Orders        *order.OrderList   `json:"orders,omitempty"`
	Autoscale     *AutoscaleList     `json:"autoscale,omitempty"`
	Releases      *order.ReleaseList `json:"releases,omitempty"`
}

const (
	// All open pages share one response, for a time that grows with its size: up to
	// 2 seconds with thousands of members. So they never cost much, however large
	// the installation is. Clients that ask after an event always get a newer response,
	// but wait for it if the last one is very young.
	pageStateAgePerByte = 2 * time.Microsecond
	pageStateAgeMax     = 2 * time.Second
	eventAgeDivisor     = 5
)

// sharedResponse is a response for several clients.
type sharedResponse struct {
	mu            sync.Mutex // guards all below; locked while a response is prepared
	preparedAt    time.Time
	event         uint64 // the latest one before
	plain, packed []byte
}

func (s *Server) pageState(w http.ResponseWriter, r *http.Request) {
	c := &s.pageStates[0]
	if isOperator(r) {
		c = &s.pageStates[1]
	}
	plain, packed := c.get(s.deps.Events.Latest(), func(size int) []byte { return s.preparePageState(r, size) })
	respondEncoded(w, r, jsonType, plain, func() []byte { return packed })
}

// get returns the response, plain and compressed. It prepares a new one if the last
// one is too old.
func (c *sharedResponse) get(event uint64, prepare func(size int) []byte) (plain, packed []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := min(time.Duration(len(c.plain))*pageStateAgePerByte, pageStateAgeMax)
	if event != c.event {
		age /= eventAgeDivisor
		time.Sleep(age - time.Since(c.preparedAt))
	}
	if now := time.Now(); now.Sub(c.preparedAt) >= age {
		c.plain = prepare(len(c.plain) + len(c.plain)/8)
		c.packed, c.event, c.preparedAt = compress(c.plain), event, now
	}
	return c.plain, c.packed
}

// preparePageState joins the responses of other endpoints for the sender of r. It
// expects a certain size.
func (s *Server) preparePageState(r *http.Request, size int) []byte {
	var b bytes.Buffer
	b.Grow(size)
	b.WriteString(`{"schema_version":` + strconv.Itoa(SchemaVersion))
	add := func(name, query string, handle http.HandlerFunc) {
		part := r.WithContext(r.Context())
		part.URL, part.Header = &url.URL{RawQuery: query}, http.Header{} // not compressed
		b.WriteString(`,"` + name + `":`)
		handle(&partWriter{http.Header{}, &b}, part)
	}
	add("overview", "", s.overview)
	add("traffic", "", s.traffic)
	b.WriteString(`,"members":`)
	b.Write(s.appendMemberTable(b.AvailableBuffer(), isOperator(r), time.Now()))
	add("peers", "", s.peers)
	add("troubles", "", s.troublesOfPage)
	if isOperator(r) {
		query := "top=20"
		if s.deps.Tenants(0).KnownTenants <= troublesOnPage { // so few that the page names them all
			query += "&limit=20"
		}
		add("tenants", query, s.tenants)
		add("orders", "top=20", s.handlerOf("/api/v1/orders"))
		add("autoscale", "", s.autoscale)
		add("releases", "", s.handlerOf("/api/v1/releases"))
	}
	b.WriteString("}\n")
	return b.Bytes()
}

// partWriter receives a successful response as part of another one.
type partWriter struct {
	header http.Header
	body   *bytes.Buffer
}

func (w *partWriter) Header() http.Header         { return w.header }
func (w *partWriter) Write(p []byte) (int, error) { return w.body.Write(p) }
func (w *partWriter) WriteHeader(int)             {}
