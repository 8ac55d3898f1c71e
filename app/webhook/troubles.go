package webhook

import (
	"fmt"
	"time"
)

// troublesMax is how many events of one type a Troubles announces in an hour.
const troublesMax = 1000

// Troubles announces what can go on for long, or come and go: once for each tenant in an hour of UTC. It is not safe
// for concurrent use.
type Troubles struct {
	Queue *Queue

	hour   time.Time
	counts map[string]int // by type
}

// Announce announces that a fact holds now.
func (t *Troubles) Announce(e Event) {
	if hour := time.Now().Truncate(time.Hour); !hour.Equal(t.hour) {
		t.hour, t.counts = hour, map[string]int{}
	}
	e.Fact = fmt.Sprintln(t.hour.Unix(), e.Fact)
	if t.counts[e.Type] >= troublesMax || !t.Queue.Wants(e.Type) || t.Queue.Has(&e) || !t.Queue.Add(e) {
		return
	}
	if t.counts[e.Type]++; t.counts[e.Type] == troublesMax {
		t.Queue.Log.Warn().Str("type", e.Type).Int("limit", troublesMax).Msg("too many tenants are in trouble; webhooks get no more events of this type in this hour")
	}
}
