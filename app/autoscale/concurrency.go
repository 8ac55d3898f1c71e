package autoscale

import (
	"fmt"
	"math"
	"time"
)

// ConcurrencyConfig configures the policy "concurrency".
type ConcurrencyConfig struct {
	// policy concurrency: requests in flight per member
	Target float64 `key:"target" is:"positive number" default:"50"`
	// policy concurrency: time over which Jetway averages the requests in flight
	StableWindow time.Duration `key:"stable_window" default:"60s" min:"1s" max:"1h"`
	// policy concurrency: this time instead, if there are twice as many requests as the members can handle
	PanicWindow time.Duration `key:"panic_window" default:"1s" min:"1s" max:"1h"`
	// policy concurrency: remove a member only if fewer members were enough for this time
	ScaleDownDelay time.Duration `key:"scale_down_delay" default:"5m" min:"1s" max:"1h"`
}

const (
	// panicFactor: the short window decides if its load is this many times the
	// target.
	panicFactor = 2
	// growthFactorMax limits the growth within growthPeriod, so that a wrong
	// measurement does not start thousands of machines.
	growthFactorMax = 32
	growthPeriod    = 10 * time.Second
	// headroom is the share of the target that must be free after a step down.
	// Without it, a cluster at the limit would grow and shrink all the time.
	headroom = 0.1
	// shrinkShareMax is the largest share of the members to stop in one step.
	shrinkShareMax = 0.25
)

// ConcurrencyPolicy keeps a target number of requests in flight per member.
//
// Normally it uses the mean of the stable window. If the load of the short
// panic window is twice the target, it uses that mean instead, until one stable
// window after the last such moment. The two windows are an idea of Knative's
// autoscaler (KPA).
type ConcurrencyPolicy struct {
	cfg          ConcurrencyConfig
	demand       movingAverage
	largestNeed  movingExtreme // largest need during ScaleDownDelay, with headroom
	smallestSize movingExtreme // smallest size during growthPeriod
	panicUntil   time.Time
	lastStepDown time.Time // when the policy last recommended fewer members
}

// NewConcurrencyPolicy returns the policy without any measurements.
func NewConcurrencyPolicy(cfg ConcurrencyConfig) *ConcurrencyPolicy {
	return &ConcurrencyPolicy{cfg: cfg, demand: movingAverage{window: max(cfg.StableWindow, cfg.PanicWindow)}, largestNeed: movingExtreme{window: cfg.ScaleDownDelay},
		smallestSize: movingExtreme{window: growthPeriod, smallest: true}}
}

// Decide implements Policy.
func (p *ConcurrencyPolicy) Decide(in Input) Recommendation {
	if in.SincePrevious > 0 {
		p.demand.add(in.Now, in.Demand, in.SincePrevious)
	}
	stable, burst := p.demand.mean(p.cfg.StableWindow), p.demand.mean(p.cfg.PanicWindow)
	if burst > 0 && burst >= panicFactor*p.cfg.Target*float64(in.Ready) {
		p.panicUntil = in.Now.Add(p.cfg.StableWindow)
	}
	load, formula := stable, fmt.Sprintf("ceil(stable %.1f / target %g)", max(stable, min(float64(ceil(stable)), 0.1)), p.cfg.Target) // 0.0 would not explain a member
	if in.Now.Before(p.panicUntil) {
		load, formula = max(stable, burst), fmt.Sprintf("ceil(sudden rise: max(stable %.1f, burst %.1f) / target %g)", stable, burst, p.cfg.Target)
	}
	rec := Recommendation{NeededMembers: ceil(load / p.cfg.Target)}
	rec.Formula = fmt.Sprintf("%s = %d", formula, rec.NeededMembers)
	current, need := in.currentMembers(), in.clamp(rec.NeededMembers)
	lowest := in.clamp(ceil(load / (1 - headroom) / p.cfg.Target))
	if in.Incomplete {
		lowest = max(lowest, current)
	}
	p.largestNeed.add(in.Now, lowest)
	p.smallestSize.add(in.Now, current)
	switch {
	case need > current:
		rec.WantedMembers = p.grow(&in, need, &rec)
	case need < current:
		rec.WantedMembers = p.shrink(&in, &rec)
	default:
		rec.WantedMembers = current
	}
	return rec
}

func (p *ConcurrencyPolicy) grow(in *Input, need int, rec *Recommendation) (wantedMembers int) {
	if most := growthFactorMax * max(p.smallestSize.value(), 1); need > most {
		rec.Reason = fmt.Sprintf("limited to %d times the %d members of %s ago", growthFactorMax, p.smallestSize.value(), growthPeriod)
		return in.clamp(most)
	}
	if need != rec.NeededMembers {
		rec.Reason = fmt.Sprintf("limited to %d..%d", in.Min, in.Max)
	}
	return need
}

// shrink recommends fewer members if fewer were enough during the whole
// ScaleDownDelay. After each step it waits for one stable window to see the
// effect.
func (p *ConcurrencyPolicy) shrink(in *Input, rec *Recommendation) (wantedMembers int) {
	current := in.currentMembers()
	lowest := p.largestNeed.value()
	switch {
	case current > in.Max:
		rec.Reason, rec.SpareMembers = "above max_app_instances", current-in.Max
		return in.Max
	case in.Incomplete:
		rec.Reason = "no scale-down: the measured load may be incomplete"
		return current
	case !p.largestNeed.coversWindow(in.Now) || lowest >= current:
		rec.Reason = fmt.Sprintf("fewer members must be enough for %s first (scale_down_delay)", p.cfg.ScaleDownDelay)
		return current
	}
	rec.SpareMembers = current - lowest
	if in.Stopping > 0 || in.Now.Sub(p.lastStepDown) < min(p.cfg.StableWindow, p.cfg.ScaleDownDelay) {
		rec.Reason = "waiting for the effect of the last step"
		return current
	}
	step := max(int(float64(current)*shrinkShareMax), 1)
	p.lastStepDown = in.Now
	rec.Reason = fmt.Sprintf("the need was at most %d for %s; stopping at most %d at a time", lowest, p.cfg.ScaleDownDelay, step)
	return max(lowest, current-step)
}

// ceil rounds up. It ignores rounding errors of floating point numbers.
func ceil(f float64) int { return int(min(math.Ceil(f-1e-9), 1e9)) }
