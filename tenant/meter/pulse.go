package meter

import (
	"cmp"
	"math"
	"slices"
	"time"

	"jetway/tenant"
)

// pulse says how a tenant is at the moment. Older requests weigh less and less.
type pulse struct {
	requests, failed       float32 // of about the last recentTime
	buckets                float32 // sum of their buckets, so the mean is that of the logarithms of their times
	usual                  float32 // mean bucket of about the last usualTime; 0: not known
	load                   float32 // requests of about the last hour
	idle                   float32 // seconds since the last request
	sinceFailed, sinceSlow uint16  // requests since the last such one
	failing                bool    // the last result of fails
	sufferedFor            uint8   // minutes for which it still counts as one that has suffered
	sinceUnserved          uint16
	unserved               unserved
}

const (
	recentTime = 30 * time.Second
	usualTime  = 15 * time.Minute
	// A tenant is slow if its requests take slowTime, and slowFactor times as long as usual.
	slowTime   = 300 * time.Millisecond
	slowFactor = 4
	slowBucket = 118 // that of slowTime
)

func (p *pulse) count(bucket int, s *Sample) {
	if s.IsIdle && p.usual > 0 {
		bucket = min(bucket, int(p.usual+0.5))
	}
	p.requests++
	p.load++
	p.buckets += float32(bucket)
	p.idle, p.sinceFailed, p.sinceSlow = 0, min(p.sinceFailed, 1000)+1, min(p.sinceSlow, 1000)+1
	if s.Failed {
		p.failed, p.sinceFailed = p.failed+1, 0
	}
	if s.Unserved {
		p.sinceUnserved = 0
		p.unserved.count(s)
	} else {
		p.sinceUnserved, p.unserved.inARow = min(p.sinceUnserved, 1000)+1, 0
	}
	if bucket >= slowBucket {
		p.sinceSlow = 0
	}
}

// forgetWhatIsOver ends a trouble sooner than its weight fades, which takes minutes after a burst: if there are no
// requests any more, or so many good ones in a row that it cannot be luck.
func (p *pulse) forgetWhatIsOver(passed time.Duration) {
	if p.idle > float32(recentTime.Seconds()) {
		p.requests, p.failed, p.buckets, p.unserved.requests = 0, 0, 0, 0
	}
	p.idle += float32(passed.Seconds())
	p.unserved.barredFor -= uint16(min(math.Round(passed.Seconds()), float64(p.unserved.barredFor)))
	if good := float32(p.sinceFailed); good > 16 && good*p.failed > 8*(p.requests-good) { // 8 would have failed at the rate before them
		p.failed = 0
	}
	if good := float32(p.sinceUnserved); good > 16 && good*p.unserved.requests > 8*(p.requests-good) {
		p.unserved.requests = 0
	}
	if p.sinceSlow > 12 && p.isSlow() {
		p.buckets = p.usual * p.requests
	}
}

func (p *pulse) endMinute() {
	p.load *= 1 - 1.0/HistoryMinutes
	p.sufferedFor -= min(p.sufferedFor, 1)
}

// fails reports whether there are too many errors for bad luck. To go on needs fewer than to begin, or the answer
// would flicker.
func (p *pulse) fails() bool {
	p.failing = p.failed >= 3 && p.failed >= p.requests/2 || p.failed >= 5 && p.failed >= p.requests/5 ||
		(p.failed >= 10 || p.failing && p.failed >= 2) && p.failed >= p.requests/20
	return p.failing
}

func (p *pulse) isSlow() bool {
	if p.requests < 4 || p.usual == 0 {
		return false
	}
	took := middleOf(float64(p.buckets / p.requests))
	return took >= slowTime && took >= slowFactor*middleOf(float64(p.usual))
}

// Sufferer is a tenant that has many errors, or is much slower than usual.
type Sufferer struct {
	Tenant   string
	Who      tenant.Who    `json:"-"` // see Tenant.Who; only of this process
	Requests float64       // of about the last 30 s
	Failed   float64       // share of them; 0: errors are not its problem
	Took     time.Duration // typical time of its requests; 0: time is not its problem
	Usual    time.Duration
}

// WorstFirst orders by the number of errors, then by time.
func WorstFirst(a, b Sufferer) int {
	return cmp.Or(cmp.Compare(b.Failed*b.Requests, a.Failed*a.Requests), cmp.Compare(b.Took, a.Took), cmp.Compare(a.Tenant, b.Tenant))
}

// sufferersMax limits the result of Review.
const sufferersMax = 20

// Review returns the tenants that suffer while the others are well, the worst first. passed is the time
// since the last call. It also makes the next Survey.
func (m *Meter) Review(passed time.Duration) []Sufferer {
	keep, learn := float32(math.Exp(-passed.Seconds()/recentTime.Seconds())), float32(1-math.Exp(-passed.Seconds()/usualTime.Seconds()))
	typical := m.typicalBucket()
	var list []Sufferer
	var well int
	var nameless pulse // counts as one tenant
	survey := new(Survey)
	m.eachShard(func(sh *shard) {
		survey.addStrangers(sh, keep)
		for name, e := range sh.tenants {
			p := &e.pulse
			if p.usual == 0 && p.requests > 0 { // until it has a past, it is compared with the others
				p.usual = typical
			}
			p.forgetWhatIsOver(passed)
			survey.add(m, e)
			switch fails, slow := p.fails(), p.isSlow(); {
			case name == "":
				nameless.requests, nameless.failed = nameless.requests+p.requests, nameless.failed+p.failed
			case (fails || slow) && m.isPast(e):
			case fails || slow:
				list, p.sufferedFor = append(list, p.describe(e.Tenant, fails, slow)), HistoryMinutes
			case p.isWell():
				well++
			}
			if p.requests >= 1 {
				p.usual += learn * (p.buckets/p.requests - p.usual)
			}
			p.requests, p.failed, p.buckets, p.unserved.requests = p.requests*keep, p.failed*keep, p.buckets*keep, p.unserved.requests*keep
		}
	})
	survey.keepWorst()
	m.survey.Store(survey)
	if nameless.isWell() {
		well++
	}
	if well < len(list) { // then it is no matter of single tenants
		return nil
	}
	slices.SortFunc(list, WorstFirst)
	return slices.Clone(list[:min(len(list), sufferersMax)])
}

// isWell reports whether the tenant has requests, and hardly any errors.
func (p *pulse) isWell() bool { return p.requests >= 0.1 && p.failed < p.requests/50 }

func (p *pulse) describe(t Tenant, fails, slow bool) Sufferer {
	s := Sufferer{Tenant: t.Name, Who: t.Who, Requests: float64(p.requests)}
	if fails {
		s.Failed = float64(p.failed / p.requests)
	}
	if slow {
		s.Took, s.Usual = middleOf(float64(p.buckets/p.requests)), middleOf(float64(p.usual))
	}
	return s
}

// typicalBucket returns the median of the tenants' recent times.
func (m *Meter) typicalBucket() float32 {
	var all Histogram
	m.eachShard(func(sh *shard) {
		for _, e := range sh.tenants {
			if p := &e.pulse; p.requests > 0 {
				all.add(min(int(p.buckets/p.requests), buckets-1), 1)
			}
		}
	})
	return float32(max(bucketOf(all.Quantile(0.5)), 1))
}
