package proxy

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/http1"
)

// This file serves the requests that other sites have passed on.

// allowSiteHeaders changes the header rules if the client is another site.
func (c *clientConn) allowSiteHeaders() {
	if c.fromSite {
		c.headerRules.FromSite, c.headerRules.Trusted = true, true
		c.headerRules.FieldsMax += siteHeadersMax
	}
}

// siteHeaderBytes returns by how much the headers of this client may exceed the limit.
func (c *clientConn) siteHeaderBytes() int {
	if c.fromSite {
		return siteHeaderBytesMax
	}
	return 0
}

// isPassedOn reports whether another site has passed the request on.
func (r *request) isPassedOn() bool { return r.site.from != nil }

// arrivedWithTLS reports whether the first site got the request over TLS.
func (r *request) arrivedWithTLS() bool {
	if a := r.site.from; a != nil {
		return a.tls
	}
	return r.conn.tls
}

// hasTLSInFront reports whether a TCP proxy in front of the first site has ended TLS.
func (r *request) hasTLSInFront() bool {
	if a := r.site.from; a != nil {
		return a.tlsInFront
	}
	return r.conn.tlsInFrontPort != 0
}

// appendLastHop completes the list in X-Forwarded-For. The member gets the same as from the first site.
func (r *request) appendLastHop(b []byte) []byte {
	if r.site.from != nil {
		return bytes.TrimSuffix(b, []byte(", "))
	}
	return append(b, r.conn.addrText...)
}

// routeAsArrived lets routing see the request as the first site got it.
func (r *request) routeAsArrived() {
	if a := r.site.from; a != nil {
		r.routing.PublicPort, r.routing.TLS, r.routing.FromTrustedProxy, r.routing.FromSite = a.publicPort, a.tls, a.fromProxy, true
	}
}

// readArrival reads how a request of another site arrived there. A request without this header is a health
// check.
func (r *request) readArrival() fault {
	if r.head.Site == nil {
		return siteCheck
	}
	a, ok := parseArrival(r.head.Site)
	if !ok {
		return siteCheck // another version: that site sees that its request was not served
	}
	a.cert.der, a.added = r.certFromSite(), strings.Fields(r.fromSite(siteAddedPrefix))
	a.tlsInFront = slices.Contains(a.added, siteTLSInFront)
	r.forwarding.IsHidden = r.forwarding.IsHidden || slices.Contains(a.added, siteClientHidden)
	if slices.Contains(a.added, "x-real-ip") {
		r.head.Drop("x-real-ip") // this site writes the same
	}
	if r.site.from, r.forwarding.Client = a, a.client; !a.fromProxy {
		r.head.DropProxyHeaders()
	}
	return noFault
}

// admitFromSite decides whether this site takes a request of another one. It takes those with a session
// here, and others while its members have capacity left.
func (x *exchange) admitFromSite() fault {
	r, table := &x.request, x.request.table
	if r.site.from == nil {
		return noFault
	}
	now := r.startedAt.UnixNano()
	if r.site.from.hasSession {
		if r.affinity.sessionEndpoint == nil || table.OwnSiteLeft(r.decision.Cluster, now) {
			return noMember
		}
		return noFault
	}
	if r.isSentHome() {
		return noFault
	}
	if used, _ := r.decision.Cluster.IsUsed(spareCapacity, now); used || table.OwnSiteShare(now) == 0 || !r.decision.View.IsAvailable(now) {
		return siteRefused
	}
	return noFault
}

// givesBack reports whether the site that has passed the request on gets it back after f, and notes this.
func (x *exchange) givesBack(f fault) bool {
	r := &x.request
	r.site.givenBack = r.conn.fromSite && f != filterReplied && f != tenantPaused && !f.isTenantState() && !f.isAboutClient() && !x.touched && !x.response.continued && !r.staysAtSite(f)
	return r.site.givenBack
}

// countedStatus returns the status that the cluster counts; 0 if the site that has passed the request on
// serves it, and counts its response.
func (x *exchange) countedStatus() int {
	if x.request.site.givenBack {
		return 0
	}
	return x.response.status
}

// clientSeesFault reports whether the client learns of a fault here. Otherwise the site that has passed the
// request on decides what it gets.
func (x *exchange) clientSeesFault() bool { return x.request.site.from == nil || x.touched }

// staysAtSite reports whether the client of another site gets the error response for f, because no other
// site may serve the request: its session is here, and will go on.
func (r *request) staysAtSite(f fault) bool {
	if r.site.from == nil || !r.site.from.hasSession && !r.isSentHome() {
		return false
	}
	a := &r.affinity
	return f == overShare || f == overloaded || f == tenantLimitReached || f == tooManyUpgrades || f == noMember && a.memberLost && a.noFailOver && !a.drainExpired
}

// spareCapacity is up to which part of its places a cluster takes requests of other sites.
const spareCapacity = 0.8

// appendSiteRefusal appends the response to another site if this one has not processed the request.
func (r *request) appendSiteRefusal(b []byte, f fault, keep bool) []byte {
	status, what := 503, siteRefuses
	switch f {
	case siteCheck:
		if status, what = 200, "up"; r.server.router.Table().OwnSiteShare(r.startedAt.UnixNano()) == 0 {
			status, what = balancer.SiteDrains, "draining"
		}
	case noMember, noPortForListener, overloaded, overShare, siteRefused, connectFailed, connectTimeout:
		what = siteFull
	}
	b = fmt.Appendf(b, "HTTP/1.1 %d Site\r\n%s: %s\r\nContent-Length: 0\r\n", status, http1.SiteHeader, what)
	if !keep {
		b = append(b, "Connection: close\r\n"...)
	}
	return append(b, "\r\n"...)
}
