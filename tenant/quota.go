package tenant

import "time"

// Quota limits what a tenant uses in a day or a month, in all services and on all peers together.
type Quota struct {
	// requests that Jetway has not refused; 0: no limit
	Requests int `key:"requests" max:"1000000000000"`
	// bytes from and to clients; 0B: no limit
	Bytes int64 `key:"bytes" is:"size"`
	// time at members; 0s: no limit
	MemberTime time.Duration `key:"member_time"`
	Service    string
}

// HasQuota reports whether the plan has a quota. p may be nil.
func (p *Plan) HasQuota() bool { return p != nil && (p.Daily.limits() || p.Monthly.limits()) }

func (q *Quota) limits() bool { return q.Requests > 0 || q.Bytes > 0 || q.MemberTime > 0 }
