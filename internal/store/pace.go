package store

import "time"

// A message has so many bytes of records that they add about paceTime to its call. On a narrow link, larger ones would hold up
// all other calls, or never arrive in time.
const (
	paceSizeMin, paceSizeMax = 32 << 10, 2 * batchSize
	paceTime                 = 500 * time.Millisecond
)

// pace fits a series of calls to their link.
type pace struct {
	size     int           // for the records of the next call, and for those of its reply
	quickest time.Duration // of the calls so far
}

// newPace begins small, because only a reply shows that more is to come.
func newPace() pace { return pace{2 * paceSizeMin, callTimeout} }

// note follows a call. reply is nil if it has failed.
func (p *pace) note(took time.Duration, m, reply *message) {
	if reply == nil {
		p.size = paceSizeMin / 8 // so that the first reply comes soon
		return
	}
	switch p.quickest = min(p.quickest, took); {
	case max(len(m.records), len(reply.records)) <= p.size/4: // its time says nothing about the link
	case took-p.quickest > paceTime:
		p.size = max(p.size/2, paceSizeMin)
	case took-p.quickest < paceTime/2:
		p.size = min(2*p.size, paceSizeMax)
	}
}

// sizeOfReply returns about how many bytes of records a call wants.
func (m *message) sizeOfReply() int {
	if m.Size <= 0 {
		return batchSize
	}
	return min(m.Size, paceSizeMax)
}
