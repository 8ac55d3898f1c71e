package ingress

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/kubernetes"
	"jetway/internal/loop"
)

const (
	writesAtOnce = 2 // more would keep the API server from sending changes
	writeTimeout = 10 * time.Second
	writeRetry   = 2 * time.Second // also how soon a new leader begins
	refusedRetry = time.Minute
	repeatAfter  = 10 * time.Minute // events expire
)

// write is a request that sets a status or creates an event.
type write struct {
	id           string // the same in each translation that wants it
	method, path string
	body         func() []byte
}

// sent is what came of a write.
type sent struct {
	again    time.Time // when to repeat it, if it is still wanted
	refusal  error
	failedAt time.Time // zero: the server has not failed at it
}

// jsonOf encodes a value when it is needed, because most are replaced before they are sent.
func jsonOf[T any](value T) func() []byte {
	return func() []byte {
		text, _ := json.Marshal(value) // plain structs can always be encoded
		return text
	}
}

// writer sends the writes of the latest translation, if this load balancer is the leader.
type writer struct {
	leads   func() bool
	wanted  atomic.Pointer[[]write]
	busy    atomic.Bool           // it is sending
	changed chan struct{}         // capacity 1
	problem atomic.Pointer[error] // of the last round; nil: none
	turn    sync.Mutex            // held during a translation: its routes come first, and it can outdate the writes
}

func (w *writer) set(list []write) {
	w.wanted.Store(&list)
	loop.Signal(w.changed)
}

func (w *writer) run(ctx context.Context, connector *kubernetes.Connector) {
	var client *kubernetes.Client
	done := map[string]sent{}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-w.changed:
		case <-time.After(writeRetry):
		}
		list, before := w.wanted.Load(), done
		if list == nil || !w.leads() {
			w.problem.Store(nil)
			continue
		}
		var open []write
		var refusal, err error
		done = map[string]sent{}
		for _, one := range *list {
			if last := before[one.id]; time.Now().Before(last.again) {
				done[one.id], refusal = last, cmp.Or(refusal, last.refusal)
			} else {
				done[one.id], open = sent{failedAt: last.failedAt}, append(open, one)
			}
		}
		// A failure ends a round, and can be that of one object, as with an admission webhook that is down. So the others go first.
		slices.SortStableFunc(open, func(a, b write) int { return done[a.id].failedAt.Compare(done[b.id].failedAt) })
		if client == nil && len(open) > 0 {
			client, err = connector.Connect(ctx)
		}
		if err == nil {
			w.busy.Store(true)
			err = w.send(ctx, client, list, open, done)
			w.busy.Store(false)
		}
		if problem := cmp.Or(err, refusal); problem != nil {
			w.problem.Store(&problem)
		} else {
			w.problem.Store(nil)
		}
		if client != nil && (err != nil || ctx.Err() != nil) { // the credentials can have changed
			client.Close()
			client = nil
		}
		if err != nil {
			loop.Pause(ctx, kubernetes.RetryAfter(err))
		}
	}
}

// send sends writes until there is a newer list or the server fails, and notes those that are done. A write that the server
// refuses does not keep the others back.
func (w *writer) send(ctx context.Context, client *kubernetes.Client, list *[]write, open []write, done map[string]sent) error {
	var all sync.WaitGroup
	var mu sync.Mutex                           // guards done
	round, fail := context.WithCancelCause(ctx) // a write that has begun goes on
	defer fail(nil)
	places := make(chan struct{}, writesAtOnce)
	for i, one := range open {
		places <- struct{}{}
		w.turn.Lock()
		isOld := w.wanted.Load() != list
		w.turn.Unlock()
		if round.Err() != nil || !w.leads() || i >= writesAtOnce && isOld {
			break
		}
		all.Go(func() {
			defer func() { <-places }()
			err := one.send(ctx, client)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				done[one.id] = sent{again: time.Now().Add(repeatAfter)}
			case kubernetes.IsRefused(err, http.StatusUnprocessableEntity), kubernetes.IsRefused(err, http.StatusForbidden), kubernetes.IsRefused(err, http.StatusBadRequest):
				done[one.id] = sent{again: time.Now().Add(refusedRetry), refusal: err}
			default:
				done[one.id] = sent{failedAt: time.Now()}
				fail(err)
			}
		})
	}
	all.Wait()
	return context.Cause(round)
}

func (w write) send(ctx context.Context, client *kubernetes.Client) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	body, err := client.Do(ctx, w.method, w.path, w.body())
	if err == nil {
		io.Copy(io.Discard, body) // the server has done it, whatever happens here
		return body.Close()
	}
	if kubernetes.IsRefused(err, http.StatusConflict) || kubernetes.IsRefused(err, http.StatusNotFound) { // the watch brings what has changed
		return nil
	}
	return err
}
