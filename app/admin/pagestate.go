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

func (s *Server) pageState(c *order.Call, _ *none) (*PageState, error) {
	shared := &s.pageStates[0]
	if isOperator(c.Request) {
		shared = &s.pageStates[1]
	}
	plain, packed := shared.get(s.deps.Events.Latest(),
		func(size int) []byte { return s.preparePageState(c.Request, size) })
	respondWith(c, jsonType, plain, func([]byte) []byte { return packed })
	return nil, nil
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
	add := func(name, query string) {
		part := r.WithContext(r.Context())
		part.URL = &url.URL{RawQuery: query}
		v, _ := s.opsByPath[order.APIPath+"/"+name][http.MethodGet].Run(s.callOf(part)) // only wrong parameters fail
		b.WriteString(`,"` + name + `":`)
		b.Write(encode(v))
	}
	add("overview", "")
	add("traffic", "")
	b.WriteString(`,"members":`)
	b.Write(s.appendMemberTable(b.AvailableBuffer(), isOperator(r), time.Now()))
	add("peers", "")
	b.WriteString(`,"troubles":`)
	b.Write(encode(s.troublesOfPage(r)))
	if isOperator(r) {
		query := "top=20"
		if s.deps.Tenants(0).KnownTenants <= troublesOnPage { // so few that the page names them all
			query += "&limit=20"
		}
		add("tenants", query)
		add("orders", "top=20")
		add("autoscale", "")
		add("releases", "")
	}
	b.WriteString("}\n")
	return b.Bytes()
}
