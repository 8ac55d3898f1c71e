package proxy

import "time"

// A client with Expect: 100-continue waits before it sends its body, so that the member can refuse it.

// continueWait is how long the member has for this. Some ignore the header, and wait for the body.
const continueWait = time.Second

const expectLine = "Expect: 100-continue\r\n"

// clientWaits reports whether the client has asked, and has sent nothing of its body. Another site always
// asks for itself, and a second time if its client does.
func (r *request) clientWaits() bool {
	own := 0
	if r.isPassedOn() {
		own = 1
	}
	return r.head.Expectations > own && !r.body.Done && r.body.Received == 0 && r.conn.in.Len() == 0
}

// waitsWithoutBody reports whether the client has asked although its body is empty. Without a 100, botocore misreads its next response.
func (r *request) waitsWithoutBody() bool {
	return r.head.ExpectsContinue && r.body.Done && r.body.Received == 0 && !r.isPassedOn()
}

// appendExpect appends the header for the member if the client waits.
func (r *request) appendExpect(b []byte) []byte {
	if r.asksMember = r.clientWaits(); r.asksMember {
		return append(b, expectLine...)
	}
	return b
}

// appendSiteExpect appends the headers for another site, which must be able to give the request back before
// the body is gone. This matters only if the body is too long to be buffered.
func (r *request) appendSiteExpect(b []byte) []byte {
	r.asksMember = false // that site does
	if r.clientWaits() {
		b = append(b, expectLine...)
	}
	if !r.body.Done || r.body.Received > 0 {
		b = append(b, expectLine...)
	}
	return b
}

// inviteBody tells a client that waits to send its body: now, or when the member does.
func (a *attempt) inviteBody() {
	if r := a.request; r.asksMember && !a.response.continued {
		a.upload.continueBy = r.conn.recentTime.Add(continueWait)
	} else {
		a.sendContinue()
	}
}

func (a *attempt) sendContinue() {
	a.upload.continueBy = time.Time{}
	a.response.sendContinue(&a.request.head)
}
