package proxy

import (
	"net/netip"
	"sync"
	"time"

	"jetway/internal/connlimit"
	"jetway/proxy/tcp"
)

// uploadCounts counts the unfinished uploads to each member. Its lock is taken
// only for requests whose body arrives after their headers.
//
// A member may have one thread for each request, 200 for example. Jetway does
// not wait for the whole body before it sends a request, so slow uploads would
// occupy these threads. limits.uploads_per_source keeps some free for others.
type uploadCounts struct {
	mu      sync.Mutex // guards all below
	sources map[uploadSource]int
	members map[*endpointPool]int
}

type uploadSource struct {
	member *endpointPool
	source netip.Prefix
}

// add counts an upload. It returns false if the source has reached its limit.
//
// If all sources together have twice as many uploads to the member, add accepts
// only fast ones: the beginning of their body has already arrived.
func (u *uploadCounts) add(s uploadSource, limit int, fast bool) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if limit > 0 && (u.sources[s] >= limit || !fast && u.members[s.member] >= 2*limit) {
		return false
	}
	if u.sources == nil {
		u.sources, u.members = map[uploadSource]int{}, map[*endpointPool]int{}
	}
	u.sources[s]++
	u.members[s.member]++
	return true
}

func (u *uploadCounts) remove(s uploadSource) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.sources[s]--; u.sources[s] == 0 {
		delete(u.sources, s)
	}
	if u.members[s.member]--; u.members[s.member] == 0 {
		delete(u.members, s.member)
	}
}

func (u *uploadCounts) isAtLimit(s uploadSource, limit int) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return limit > 0 && u.sources[s] >= limit
}

func (u *uploadCounts) nearLimit(s uploadSource, limit int) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return nearly(u.sources[s], limit) || nearly(u.members[s.member], 2*limit)
}

// admit counts a request whose body is unfinished. Call uncount when the member
// has the body.
//
// If there are too many, the request waits here. It is sent when its body is
// complete or when another upload has ended. After timeouts.header, or at timeouts.total, it fails. A
// request for an upgrade always waits until its body is complete. Members with HTTP/2
// and other sites have no limit, because they need no thread for each request.
func (u *upload) admit(p *endpointPool, w *response) fault {
	if !u.isLimited(p) {
		return noFault
	}
	r, c, limit := u.request, u.request.conn, u.request.config.Limits.UploadsPerSource
	upgrade := r.head.Upgrade != ""
	count := func(fast bool) bool {
		if upgrade || !r.server.uploads.add(u.source(p), limit, fast) {
			return false
		}
		u.countedFor = p
		return true
	}
	if count(false) {
		return noFault
	}
	r.decision.ReleasePlace(false, time.Now) // others can use it meanwhile
	w.sendContinue(&r.head)
	defer r.recordWait()
	begun := time.Now()
	c.addMemory(resendBytesMax)
	c.setWaitingForClientSince(begun)
	defer func() {
		c.setWaitingForClientSince(time.Time{})
		c.addMemory(-resendBytesMax)
	}()
	for end := r.waitUntil(begun, r.config.Timeouts.Header); !r.complete; {
		full := len(r.toMember) >= resendBytesMax
		now := time.Now()
		switch {
		case c.closedBy() != noFault:
			return c.closedBy()
		case upgrade && full:
			return badUpgrade
		case count(full):
			return noFault
		case upgrade && !now.Before(end):
			return bodyTimeout
		case !now.Before(end):
			return tooManyUploads
		case full:
			time.Sleep(uploadRetry)
		default:
			c.stream.SetReadBy(now.Add(uploadRetry))
			if err := c.fill(largeBufferSize); err != nil && !tcp.TimedOut(err) {
				return c.readFault(err)
			}
			if f := r.bufferArrivedBody(); f != noFault {
				return f
			}
		}
	}
	return noFault
}

func (u *upload) isLimited(p *endpointPool) bool {
	return (p.http2 == nil || u.request.head.Upgrade != "") && !p.endpoint.MemberTLS.Site
}

// predict returns how admit would end if no other upload ended meanwhile. A short body would be complete before that, and one
// without a length counts as long.
func (u *upload) predict(p *endpointPool) fault {
	r := u.request
	isLong := r.head.Chunked && r.decision.Cluster.Config.CollectBody == 0 || int64(len(r.toMember))+r.head.ContentLength > resendBytesMax
	switch {
	case !isLong || !u.isLimited(p):
		return noFault
	case r.head.Upgrade != "":
		return faultIf(!r.head.Chunked, badUpgrade)
	}
	return faultIf(r.server.uploads.isAtLimit(u.source(p), r.config.Limits.UploadsPerSource), tooManyUploads)
}

func (u *upload) source(p *endpointPool) uploadSource {
	return uploadSource{p.whole(), connlimit.SourceOf(u.request.routing.Client)}
}

// uncount undoes admit.
func (u *upload) uncount() {
	if p := u.countedFor; p != nil {
		u.countedFor = nil
		u.request.server.uploads.remove(u.source(p))
	}
}
