package filter

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/balancer"
)

// PageService is a domain whose members make the pages for errors. They get the request that ingress-nginx sends.
type PageService struct {
	Domain   string
	Statuses []int       // of members and of Jetway
	Sent     [][2]string // more headers for them
}

const (
	pageTimeout = 5 * time.Second
	pageBytes   = 1 << 20
)

// newFilter returns one that leaves an error as it is if there is no page.
func (s *PageService) newFilter(env *Env) Filter {
	service := &authService{cluster: balancer.ClusterID{Domain: s.Domain, SubDomain: balancer.DefaultSubDomain}, timeout: pageTimeout, bodyMax: pageBytes, hasPages: true, members: &env.set.members}
	return Filter{About: "asks " + s.Domain + " for the pages of errors", Run: service.closeUnused, Response: func(x *Exchange) {
		_, location := x.Response.Field("location", 0)
		contentType, _ := x.Request.Field("content-type", 0)
		isGRPC := bytes.HasPrefix(contentType, []byte("application/grpc"))
		if !slices.Contains(s.Statuses, x.Response.Status) || x.DryRun || isGRPC || x.Background || x.Own && location >= 0 {
			return
		}
		req, res := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
		defer fasthttp.ReleaseRequest(req)
		defer fasthttp.ReleaseResponse(res)
		s.describe(req, x)
		res.Header.SetNoDefaultContentType(true)
		if service.askMembers(x, req, res, time.Now().Add(pageTimeout)) != nil || !x.Reserve(int64(len(res.Body()))) {
			return
		}
		showPage(x, bytes.Clone(res.Body()))
		x.SetResponseHeader("Content-Type", string(res.Header.ContentType()))
	}}
}

func (s *PageService) describe(req *fasthttp.Request, x *Exchange) {
	h := &req.Header
	h.SetRequestURI("/")
	h.SetHostBytes(x.Request.RawHost)
	req.UseHostHeader = true
	accept, _ := x.Request.Field("accept", 0)
	language, _ := x.Request.Field("accept-language", 0)
	for _, f := range append([][2]string{{"X-Code", strconv.Itoa(x.Response.Status)}, {"X-Format", string(accept)}, {"Accept", string(accept)}, {"Accept-Language", string(language)},
		{"X-Original-URI", string(x.Request.Target)}, {"X-Request-Id", string(x.ID)}, {"X-Forwarded-For", x.Forwarding.Known().String()}}, s.Sent...) {
		if f[1] != "" {
			h.Add(f[0], f[1])
		}
	}
}
