package proxy

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file has the places at which the proxy calls package filter. Without filters, each costs a comparison.

// chooseFilters gives the request the filters of its cluster, or else those that all clusters of its host have,
// or else the default ones. It reports whether there are any.
func (r *request) chooseFilters() bool {
	var chain balancer.Filters
	switch d := &r.decision; {
	case d.Cluster != nil:
		chain = d.Cluster.Config.Filters
	case d.Host != nil:
		chain = d.Host.Filters
	case r.table != nil:
		chain = r.table.Filters()
	}
	if chain == nil {
		return false
	}
	f := r.useOwnFilters()
	if !f.IsActive() {
		f.Request, f.Path, f.Route, f.Tenants = &r.head, r.head.Path, &r.decision, r.table.Tenants()
		f.ID, f.Client, f.CertSubject, f.Now = r.id(), r.forwarding.Client, r.clientCert().subjectForLogins(), r.routedAt()
		f.HTTPS, f.SelfSigned, f.DryRun = r.clientUsesHTTPS(), r.conn.awaitsCertificate, r.dryRun
		f.Cache, f.Background, f.Consent = r.server.cache, r.conn.background, cmp.Or(r.consent, r.conn.consent)
		f.Proxy, f.LoggedIn = r, r.conn.memberConn != nil || len(r.clientCert().der) > 0
		f.Plan, f.Certificates, f.ForOtherHost = r.plan, r.conn.shown, r.conn.tls && r.conn.sni != "" && r.conn.sni != string(r.head.Host)
		f.Multiplexed = r.conn.carrier != nil && !r.grpc.is // a client of gRPC has chosen the server name, and would try no other
		r.showForwarding(f)
		if f.Table = r.table; r.decision.Host != nil {
			f.RoutedHost = r.routing.Host
			f.Path, f.Owner, f.PublicPort = r.routing.Path, r.routing.Owner, cmp.Or(r.conn.tlsInFrontPort, r.routing.PublicPort)
		}
		if f.SentPath, f.OwnPath = f.Path, ""; r.decision.Host != nil && r.ownHost.OwnHost != nil {
			f.SentPath, f.OwnPath = r.routing.SentPath, r.ownPath()
		}
	}
	f.Begin(chain.(*filter.Chain), r.conn)
	return true
}

// showForwarding tells filters how the request has come. Rules need this for the headers of proxies, also in PeekAddedRule.
func (r *request) showForwarding(f *filter.Runner) {
	f.Forwarding, f.FromProxy, f.FromSite, f.AddedBySite = &r.forwarding, r.decision.Host != nil && r.routing.FromTrustedProxy, r.isPassedOn(), nil
	if from := r.site.from; from != nil {
		f.AddedBySite = from.added
	}
}

// useOwnFilters returns a Runner that the request may change. It is large, so a request that waits without filters has none.
func (r *request) useOwnFilters() *filter.Runner {
	if r.filters == &r.server.noFilters {
		r.filters = new(filter.Runner)
	}
	return r.filters
}

func (m *requestBuffers) endFilters() {
	if m.filters.IsActive() {
		m.filters.End()
	}
}

// chooseFiltersForError is chooseFilters for the response to a fault. One that comes before routing gets those of its host too.
func (r *request) chooseFiltersForError(f fault) bool {
	host := r.hostOfRefused()
	if r.filters.IsActive() || r.decision.Host != nil || f == unknownHost || f == misdirected || len(host) == 0 || r.conn.fromSite {
		return r.filters.IsActive() || r.chooseFilters()
	}
	if r.table == nil {
		r.table = r.server.router.Table()
	}
	st := r.conn.listener.state.Load()
	r.routing = balancer.Request{Host: host, Path: r.head.Path, Listener: r.table.ListenerName(st.Name, st.Address), Client: r.forwarding.Client, IsClientHidden: r.forwarding.IsHidden}
	if len(r.head.Path) == 0 {
		r.routing.Path = []byte("/")
	}
	if !st.OnlyAdded {
		r.table.FindHost(&r.routing, &r.decision)
	}
	if !st.OnlyAdded && r.decision.Host == nil && len(r.head.Path) == 0 { // the host can have only patterns with a path
		if h := r.table.HostFor(&r.routing, nil); h != nil && h.Folder() != "" {
			r.routing.Path = []byte(h.Folder())
			r.table.FindHost(&r.routing, &r.decision)
		}
	}
	return r.chooseFilters()
}

// hostOfRefused returns the host of a request, also if it was refused before its Host was checked; empty: it is not known. The server name
// of TLS does not tell it if the connection can carry requests for several hosts.
func (r *request) hostOfRefused() []byte {
	if len(r.head.Host) > 0 || r.head.NoHost {
		return r.head.Host
	}
	if raw, next := r.head.Field("host", 0); next >= 0 {
		name, _ := splitPort(raw)
		return bytes.ToLower(bytes.TrimSuffix(name, []byte(".")))
	}
	if r.conn.carrier != nil || r.config.trusts(r.conn.addr) {
		return nil
	}
	return []byte(r.conn.sni)
}

// filterEarly runs the filters that come before tenant, domain and limits. No client is asked for a password
// over HTTP if its host wants HTTPS.
func (x *exchange) filterEarly() fault {
	r := &x.request
	chain, _ := r.decision.Host.Filters.(*filter.Chain)
	if chain == nil || !chain.HasEarly() {
		return noFault
	}
	if chain.HasRules() {
		r.joinFirstSlashes()
	}
	r.chooseFilters()
	if r.redirects(r.decision.Host.RedirectPort) {
		return redirected
	}
	if tenant.PathAmbiguity(r.head.Path) != "" { // checkPath allows some, unless the path decides about something
		return badPath
	}
	agree := false
	if r.reply, r.routing.Proven, agree = r.filters.RunEarly(); r.reply != nil {
		return filterReplied
	}
	if r.routing.CanProve = r.filters.CanProve(); r.routing.CanProve {
		if f := r.afterLogin(); f != noFault {
			return f
		}
	}
	rule, isClear := r.filters.Rule()
	if r.routing.Rule = rule; !isClear {
		return badPath
	}
	return faultIf(!agree, ambiguousTenant)
}

// filterRouted runs the filters that need the tenant, but come before maintenance and limits.
func (x *exchange) filterRouted() fault {
	r := &x.request
	if x.routed == unknownHost {
		return noFault
	}
	r.counted.keptOut = r.decision.MissesGuards(r.routing.Rule) && !(r.filters.IsActive() && r.filters.HasLogin())
	if !r.filters.IsActive() {
		return noFault
	}
	if r.reply = r.filters.RunRouted(); r.reply != nil && (r.reply.Reason != "" || r.filters.HasLogin()) { // a preflight has passed no login
		r.counted.keptOut = true
	}
	if r.filters.HasLogin() && r.afterLogin() == clientGone {
		return clientGone
	}
	if r.reply != nil && r.reply.Status == 503 && x.checkMaintenance() != noFault { // the auth service can be a part of what is closed
		return inMaintenance
	}
	return faultIf(r.reply != nil, filterReplied)
}

// dropLoginHeaders removes the headers in which any login of the service tells members who the client is. The same members can
// get requests that have no login. It does the same for API keys that only another service of these members checks.
func (x *exchange) dropLoginHeaders() fault {
	r := &x.request
	trusted := &r.decision.Cluster.Config.OfService
	for _, name := range trusted.LoginHeaders {
		r.head.DropAllSpellings(name)
	}
	for _, name := range trusted.KeysOfOthers {
		r.filters.DropUncheckedKeys(&r.head.Header, name)
	}
	return noFault
}

// filterRequest runs the filters of an admitted request. They can respond although there is no member.
func (x *exchange) filterRequest() fault {
	r := &x.request
	if r.ownPath() != "" && r.hasAmbiguousDestination() {
		return badPath
	}
	if !r.filters.IsActive() {
		return noFault
	}
	if r.reply = r.filters.RunRequest(); r.reply != nil {
		return filterReplied
	}
	if r.reply = r.filters.CheckQuery(&r.routing); r.reply != nil {
		return filterReplied
	}
	if r.reply = r.filters.CheckFallThrough(&r.routing); r.reply != nil {
		return filterReplied
	}
	if _, _, replaced := r.filters.Prefixes(); replaced && r.hasAmbiguousDestination() {
		return badPath
	}
	if r.filters.ChangesPath() || r.filters.NewHost() != nil {
		if f := r.checkNewPath(); f != noFault {
			return f
		}
	}
	if !r.Hold(r.filters.TextSize()) {
		return overloaded
	}
	if f := r.filterServe(); f != noFault {
		return f
	}
	return x.lacksMember()
}

// checkNewPath refuses a path or host of a filter that routing would have refused, or taken for another tenant's.
func (r *request) checkNewPath() fault {
	path, query, hasQuery := bytes.Cut(r.filters.Target(r.head.Path), []byte("?"))
	if hasQuery { // of the filter
		sent := r.routing.Query
		defer func() { r.routing.Query = sent }()
		r.routing.Query = slices.Concat(query, []byte("&"), sent)
	}
	if string(path) != "*" && (!http1.ValidPath(path) || tenant.PathAmbiguity(path) != "" || bytes.HasPrefix(path, []byte("//"))) {
		return badPath
	}
	if f := faultOf(r.table.CheckRewrite(&r.routing, &r.decision, r.filters.NewHost(), path, r.filters)); f != noFault {
		return f
	}
	return faultOf(r.filters.CheckPublicPath(&r.routing))
}

// hostForMember returns the host name that the member gets.
func (r *request) hostForMember() []byte {
	if host := r.filters.NewHost(); host != nil && !r.goesElsewhere() {
		return host
	}
	return r.head.Host
}

// isRewrittenHost reports whether a filter has given the member this host name in place of the client's.
func (r *request) isRewrittenHost(name []byte) bool {
	return r.filters.NewHost() != nil && http1.EqualFold(name, r.filters.NewHost()) && !http1.EqualFold(name, r.head.Host)
}

// filterResponse shows the final headers of a member to the filters. It reports whether they change the length
// of the body.
func (a *attempt) filterResponse() (resized bool) {
	r, h := a.request, &a.head
	if !r.filters.IsActive() || h.Status < 200 && h.Status != 101 {
		return false
	}
	if r.goesElsewhere() { // the site with the member runs them
		r.filters.AddLoginCookies(h)
		return false
	}
	resized = r.filters.RunResponse(h, false, "")
	a.editURLs(a.memberFields)
	if h.Status == 101 || a.body.Framing == http1.NoBody {
		r.filters.DropBodies()
		return false
	}
	r.filters.BeginBody(a)
	return resized
}

// writePiece passes a piece of the member's body on.
func (a *attempt) writePiece(piece []byte) fault {
	if f := a.request.filters; f.HasBody() {
		return a.filterFault(f.WriteBody(piece))
	}
	return a.request.grpc.write(a.response, piece)
}

// flushFilters passes on what filters have kept back. end says that the body is complete.
func (a *attempt) flushFilters(end bool) fault {
	return a.filterFault(a.request.filters.FlushBody(end))
}

func (a *attempt) filterFault(err error) fault {
	switch r := a.request; {
	case err == nil:
		return noFault
	case r.conn.left.Load():
		return clientGone
	default:
		if e := r.server.failureEvent(internalError); e != nil {
			e.Err(err).Bytes("request_id", r.id()).Msg("a filter cannot process the body of a response")
		}
		return internalError
	}
}

// Write implements io.Writer, for the body that filters write.
func (a *attempt) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, bufferSize-32) { // with its framing, a chunk fits into the buffer
		if a.request.grpc.write(a.response, piece) != noFault {
			return 0, io.ErrClosedPipe
		}
	}
	return len(b), nil
}

// Flush sends the body so far to the client.
func (a *attempt) Flush() error {
	if a.response.flush() != noFault {
		return io.ErrClosedPipe
	}
	return nil
}

// filterOwn shows the response for a fault to the filters. head has its status line and headers, and is
// changed in place.
func (x *exchange) filterOwn(head, body []byte, f fault) (_, _ []byte) {
	r, h := &x.request, &x.attempt.head
	head = append(head, "\r\n"...)
	if n, rule, _ := new(http1.ResponseParser).Parse(h, head); n == 0 || rule != "" {
		panic("BUG: a response of Jetway is invalid: " + rule)
	}
	if f == filterReplied {
		r.filters.AddReplyHeaders(h, r.reply, r.grpc.is)
		r.hideAmounts(h)
	}
	if f != filterReplied || r.reply.Reason != "" && r.reply.Body == nil {
		r.filters.Message = r.describe(f).text
	}
	resized := r.filters.RunResponse(h, true, r.describe(f).code)
	if r.filters.HasBody() && !r.grpc.is && hasBody(h.Status) {
		var out bytes.Buffer
		r.filters.BeginBody(&out)
		if x.attempt.writePiece(body) != noFault || x.attempt.flushFilters(true) != noFault {
			x.response.status = internalError.status()
			return r.appendRefusal(head[:0], internalError, "")
		}
		body = out.Bytes()
	}
	x.addOwnCookies(h, f)
	r.replaceAltSvc(h) // a response from the cache can have one
	b := h.AppendHead(head)
	if resized && hasBody(h.Status) {
		b = appendLength(b, body)
	}
	return b[:copy(b, b[len(head):])], body
}

// sparePercent is the share of the process's memory up to which filters get some. It is below clientsPercent,
// so that what they can do without closes no connection.
const sparePercent = 30

// hasSpareMemory reports whether filters can have n bytes more.
func (s *Server) hasSpareMemory(n int64) bool {
	return n <= s.memory.percent(sparePercent)-s.clientMemory()
}

// ReserveMemory implements filter.Budget, for what filters keep between requests.
func (s *Server) ReserveMemory(n int64) bool {
	if !s.hasSpareMemory(n) {
		return false
	}
	s.memory.estimate.Add(n)
	return true
}

// ReleaseMemory implements filter.Budget.
func (s *Server) ReleaseMemory(n int64) { s.memory.estimate.Add(-n) }

// ReserveMemory implements filter.Budget, for one request. The memory counts for the client if it is slow.
func (c *clientConn) ReserveMemory(n int64) bool {
	if !c.server.hasSpareMemory(n) {
		return false
	}
	c.addMemory(n)
	return true
}

// ReleaseMemory implements filter.Budget.
func (c *clientConn) ReleaseMemory(n int64) { c.addMemory(-n) }
