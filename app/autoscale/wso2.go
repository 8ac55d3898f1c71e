package autoscale

import (
	"fmt"
	"time"
)

// WSO2Config configures the policy "wso2". The names are those of the WSO2 ELB.
type WSO2Config struct {
	// policy wso2: requests that one member can handle, from a load test
	MaxRequestsPerSecond float64 `key:"max_requests_per_second" is:"positive number" default:"5"`
	// policy wso2: Jetway adds members above this share of max_requests_per_second
	AlarmingUpperRate float64 `key:"alarming_upper_rate" is:"share" default:"0.7"`
	// policy wso2: Jetway removes a member below this share of max_requests_per_second
	AlarmingLowerRate float64 `key:"alarming_lower_rate" is:"share" default:"0.2"`
	// policy wso2: factor by which Jetway removes members more slowly than it adds them
	ScaleDownFactor float64 `key:"scale_down_factor" is:"share" default:"0.25"`
	// policy wso2: number of intervals to average
	RoundsToAverage int           `key:"rounds_to_average" default:"2" min:"1" max:"1000"`
	Interval        time.Duration // autoscaler_task_interval
}

// WSO2Policy is the algorithm of the WSO2 ELB 2.0.3 to 2.1 (class
// AutoscaleDeciderCallable): "scale up early, scale down slowly". In each
// interval it counts the requests in flight. It compares their mean over the
// last rounds with the capacity of a member.
//
// There are two differences. Members that are starting count, so that a slow
// start is not ordered again in each round. And a request counts only until it
// ends; the original waited for a token to expire.
type WSO2Policy struct {
	cfg    WSO2Config
	window []int64
	next   time.Time // time of the next round
	// tooMany is the size that the last round wanted to reduce; 0: it did not.
	tooMany int
}

// NewWSO2Policy returns the policy without any measurements.
func NewWSO2Policy(cfg WSO2Config) *WSO2Policy { return &WSO2Policy{cfg: cfg} }

// Decide implements Policy.
func (p *WSO2Policy) Decide(in Input) Recommendation {
	rec, current := p.recommend(in), in.currentMembers()
	if rec.SpareMembers = max(current-rec.WantedMembers, 0); current > 0 && current == p.tooMany {
		rec.SpareMembers = max(rec.SpareMembers, 1)
	}
	return rec
}

func (p *WSO2Policy) recommend(in Input) Recommendation {
	if p.next.IsZero() {
		p.next = in.Now.Add(p.cfg.Interval)
	}
	current := in.currentMembers()
	rec := Recommendation{WantedMembers: in.clamp(current), NeededMembers: current, Reason: "waiting for the next round"}
	if in.Now.Before(p.next) {
		return rec
	}
	if p.next = p.next.Add(p.cfg.Interval); !p.next.After(in.Now) {
		p.next = in.Now.Add(p.cfg.Interval) // skip missed rounds
	}
	p.window = append(p.window, in.InFlight)
	if over := len(p.window) - p.cfg.RoundsToAverage; over > 0 {
		p.window = p.window[over:]
	} else if over < 0 {
		rec.Reason = fmt.Sprintf("round %d of %d", len(p.window), p.cfg.RoundsToAverage)
		return rec
	}
	rec = p.decideRound(&in)
	if p.tooMany = 0; rec.WantedMembers < current {
		p.tooMany = current
	}
	return rec
}

// decideRound makes the decision of one round. The names are those of the
// original.
func (p *WSO2Policy) decideRound(in *Input) Recommendation {
	var sum int64
	for _, n := range p.window {
		sum += n
	}
	avg := sum / int64(len(p.window)) // rounded down, as in the original
	perRound := p.cfg.MaxRequestsPerSecond * p.cfg.Interval.Seconds()
	up := perRound * p.cfg.AlarmingUpperRate
	down := perRound * p.cfg.AlarmingLowerRate * p.cfg.ScaleDownFactor
	running, current := in.Ready, in.currentMembers()
	rec := Recommendation{WantedMembers: in.clamp(current), NeededMembers: current}
	switch {
	case up > 0 && float64(avg) > float64(running)*up:
		rec.NeededMembers = ceil(float64(avg) / up)
		rec.Formula = fmt.Sprintf("average %d > running %d x up %g: ceil(%d / %g) = %d", avg, running, up, avg, up, rec.NeededMembers)
		rec.WantedMembers = in.clamp(max(rec.NeededMembers, current))
		if rec.NeededMembers <= current {
			rec.Reason = fmt.Sprintf("%d members are starting", in.Booting)
		} else if rec.WantedMembers < rec.NeededMembers {
			rec.Reason = fmt.Sprintf("limited to %d..%d", in.Min, in.Max)
		}
	case float64(avg) < float64(running-1)*down:
		rec.NeededMembers = current - 1
		rec.Formula = fmt.Sprintf("average %d < (running %d - 1) x down %g: one less", avg, running, down)
		switch {
		case in.Incomplete:
			rec.Reason = "no scale-down: the measured load may be incomplete"
		case in.Stopping > 0:
			rec.Reason = "another member is stopping"
		case in.Booting > 0:
			rec.Reason = fmt.Sprintf("%d members are starting", in.Booting)
		default:
			rec.WantedMembers = in.clamp(current - 1)
		}
	default:
		rec.Formula = fmt.Sprintf("average %d within (running %d - 1) x down %g and running x up %g", avg, running, down, up)
	}
	return rec
}
