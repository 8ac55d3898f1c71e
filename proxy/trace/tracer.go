package trace

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/rs/zerolog"

	"jetway/internal/loop"
	"jetway/internal/metrics"
	"jetway/proxy/http1"
)

const (
	queueRequestsMax  = 4096
	batchSpans        = 512
	batchSpansMin     = 32 // of one that is split because the collector finds it too large
	triesMax          = 4
	backoffMax        = 30 * time.Second
	complaintInterval = 5 * time.Minute // between two lines in the log
	flushTimeout      = 2 * time.Second // when Jetway stops
)

// Tracer collects the spans of one process, and sends them. It is safe for concurrent use.
type Tracer struct {
	Tenants Tenants

	log       zerolog.Logger
	self      []Attribute
	settings  atomic.Pointer[Settings]
	notes     atomic.Pointer[[]string] // about the variables
	failure   atomic.Pointer[string]   // of the last batch; nil: none
	complaint atomic.Pointer[string]   // of the collector, about the last batch that it has taken; nil: none
	queue     chan []Span
	filled    chan struct{} // the queue has enough for a batch

	sent, dropped, failed atomic.Uint64
	droppedAt             atomic.Int64 // in Unix seconds

	// These belong to Run.
	wantsProtobuf string    // the URL of a collector that has refused JSON
	guessedAt     time.Time // when the other encoding was last tried without a sign that it helps
	complainedAt  time.Time
	body          []byte
	zipped        bytes.Buffer
	zipping       *gzip.Writer
}

// New returns a Tracer without settings. self describes this process.
func New(log zerolog.Logger, self ...Attribute) *Tracer {
	t := &Tracer{log: log, self: self, queue: make(chan []Span, queueRequestsMax), filled: make(chan struct{}, 1)}
	t.notes.Store(new([]string))
	return t
}

// Configure sets the configuration, which can be nil. variable looks into the environment.
func (t *Tracer) Configure(cfg *Config, variable func(string) string) {
	v := variables{get: func(name string) string { return strings.TrimSpace(variable(name)) }}
	if cfg == nil {
		cfg = &Config{}
	}
	s := v.resolve(*cfg, slices.Clone(t.self))
	if s == nil && *cfg != (Config{}) && v.notes == nil {
		v.notes = []string{"tracing is off; expected tracing.endpoint or OTEL_EXPORTER_OTLP_ENDPOINT"}
	}
	if old := t.settings.Swap(s); old != nil {
		old.client.CloseIdleConnections()
	}
	if s == nil {
		t.failure.Store(nil)
		t.complaint.Store(nil)
	}
	if old := t.notes.Swap(&v.notes); !slices.Equal(*old, v.notes) {
		for _, note := range v.notes {
			t.log.Warn().Str("problem", note).Msg("a setting for traces has no effect")
		}
	}
}

// Settings returns the current settings; nil: there are no traces. t can be nil.
func (t *Tracer) Settings() *Settings {
	if t == nil {
		return nil
	}
	return t.settings.Load()
}

// Begin fills in the context of a request. Only a trusted client decides what is stored: neither the flag of another
// one counts, nor its trace ID, which it could choose.
func (s *Settings) Begin(c *Context, h *http1.Header, trusted bool) {
	if c.read(h); c.Parent == (SpanID{}) || !trusted || !s.followsParent {
		c.Sampled = rand.Float64() < s.share
	}
}

// HasRoom reports whether Add would probably keep so many spans. If not, it counts them as dropped.
func (t *Tracer) HasRoom(spans int) bool {
	if len(t.queue) < cap(t.queue) {
		return true
	}
	t.drop(spans)
	return false
}

func (t *Tracer) drop(spans int) {
	t.dropped.Add(uint64(spans))
	t.droppedAt.Store(time.Now().Unix())
}

// Add queues the spans of one request, or drops them. It never blocks.
func (t *Tracer) Add(spans []Span) {
	select {
	case t.queue <- spans:
		if len(t.queue) >= batchSpans/2 {
			loop.Signal(t.filled)
		}
	default:
		t.drop(len(spans))
	}
}

// Run sends spans until ctx ends, and then the rest if the collector is quick.
func (t *Tracer) Run(ctx context.Context) error {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, cancel) })()
	var batch []Span
	for last := false; !last; {
		delay := time.Second
		if s := t.Settings(); s != nil {
			delay = s.delay
		}
		select {
		case <-ctx.Done():
			last = true
		case <-t.filled:
		case <-time.After(delay):
		}
		for more := true; more; more = len(batch) >= batchSpans {
			for batch = batch[:0]; len(batch) < batchSpans && len(t.queue) > 0; {
				batch = append(batch, <-t.queue...)
			}
			if s := t.Settings(); s != nil && len(batch) > 0 {
				t.export(ctx, sending, s, batch)
			}
			clear(batch)
		}
	}
	return nil
}

// export sends one batch within sending. When running ends, it tries once more, unless the collector has asked for a pause.
func (t *Tracer) export(running, sending context.Context, s *Settings, batch []Span) {
	backoff := loop.Backoff{First: time.Second, Max: backoffMax}
	for try := 1; ; try++ {
		isLast := running.Err() != nil
		r := t.send(sending, s, batch)
		if r.err == nil {
			t.countAccepted(s, r, uint64(len(batch)))
			return
		} else if half := len(batch) / 2; r.isTooLarge && half >= batchSpansMin {
			t.export(running, sending, s, batch[:half])
			t.export(running, sending, s, batch[half:])
			return
		}
		if text := fmt.Sprintf("cannot send spans to %s: %v", s.url.Host, r.err); t.failure.Swap(&text) == nil {
			t.log.Warn().Err(r.err).Str("collector", s.url.Host).Msg("cannot send spans; dropping them until the collector works again")
		}
		if r.again >= 0 && try < triesMax && !isLast &&
			(t.pause(running, s, max(r.again, backoff.Next())) || r.again == 0 && s.hasCollectorOf(t.Settings())) {
			continue
		}
		t.failed.Add(uint64(len(batch)))
		if try == triesMax {
			t.pause(running, s, r.again) // Retry-After counts for the next batch too
		}
		return
	}
}

// pause waits, and returns false if Jetway stops or has another collector meanwhile.
func (t *Tracer) pause(running context.Context, s *Settings, d time.Duration) bool {
	for ; d > 0; d -= time.Second {
		if !loop.Pause(running, min(d, time.Second)) || !s.hasCollectorOf(t.Settings()) {
			return false
		}
	}
	return true
}

// guessInterval keeps a collector that fails for another reason from getting each batch twice.
const guessInterval = time.Minute

// send sends a batch once, or in both encodings if the collector refuses the first and the operator has chosen none.
func (t *Tracer) send(ctx context.Context, s *Settings, batch []Span) result {
	protobuf := s.protocol == asProtobuf || s.protocol == "" && t.wantsProtobuf == s.url.String()
	r := s.post(ctx, t.encode(s, batch, protobuf), protobuf)
	isGuess := !r.refusesEncoding
	if s.protocol != "" || isGuess && (!r.mayRefuseEncoding || time.Since(t.guessedAt) < guessInterval) {
		return r
	}
	if isGuess {
		t.guessedAt = time.Now()
	}
	other := s.post(ctx, t.encode(s, batch, !protobuf), !protobuf)
	switch {
	case other.refusesEncoding, isGuess && other.err != nil:
		return r
	case protobuf:
		t.wantsProtobuf = ""
	default:
		t.wantsProtobuf = s.url.String()
		t.log.Info().Str("collector", s.url.Host).Msg("the collector refuses JSON; using protobuf")
	}
	return other
}

// countAccepted counts a batch that the collector has taken, or a part of it.
func (t *Tracer) countAccepted(s *Settings, r result, spans uint64) {
	rejected := min(r.rejected, spans)
	t.sent.Add(spans - rejected)
	t.failed.Add(rejected)
	if t.failure.Swap(nil) != nil {
		t.log.Info().Msg("the collector takes spans again")
	}
	if rejected == 0 && r.message == "" {
		t.complaint.Store(nil)
		return
	}
	text := strings.TrimSuffix(fmt.Sprintf("the collector %s has rejected %d of the last %d spans: %s", s.url.Host, rejected, spans, r.message), ": ")
	t.complaint.Store(&text)
	if time.Since(t.complainedAt) >= complaintInterval {
		t.complainedAt = time.Now()
		t.log.Warn().Str("collector", s.url.Host).Uint64("rejected", rejected).Str("problem", r.message).Msg("the collector has rejected spans, or warns")
	}
}

func (t *Tracer) encode(s *Settings, batch []Span, protobuf bool) []byte {
	if protobuf {
		t.body = appendProtobuf(t.body[:0], s.resource, batch)
	} else {
		t.body = appendJSON(t.body[:0], s.resource, batch)
	}
	if !s.gzip {
		return bytes.Clone(t.body) // net/http can read it even after the response
	}
	if t.zipping == nil {
		t.zipping, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	}
	t.zipped.Reset()
	t.zipping.Reset(&t.zipped)
	t.zipping.Write(t.body) // a Buffer does not fail
	t.zipping.Close()
	return bytes.Clone(t.zipped.Bytes())
}

// Warnings returns the current problems, for operators.
func (t *Tracer) Warnings() []string {
	lines := slices.Clone(*t.notes.Load())
	if text := cmp.Or(t.failure.Load(), t.complaint.Load()); text != nil {
		lines = append(lines, *text)
	} else if time.Since(time.Unix(t.droppedAt.Load(), 0)) < complaintInterval && t.Settings() != nil {
		lines = append(lines, "spans were dropped, because the collector is too slow for so many; lower tracing.sample")
	}
	return lines
}

// Metrics returns the metrics of the Tracer.
func (t *Tracer) Metrics() metrics.Collector {
	return metrics.New(func() *Tracer { return t },
		metrics.Counters("spans_total{result}", "Spans of traces: sent, dropped because the queue was full, or failed at the collector.", func(t *Tracer, send metrics.Send) {
			if t.Settings() != nil {
				send(float64(t.sent.Load()), "sent")
				send(float64(t.dropped.Load()), "dropped")
				send(float64(t.failed.Load()), "failed")
			}
		}))
}
