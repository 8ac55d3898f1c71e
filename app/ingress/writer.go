package ingress

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/kubernetes"
	"jetway/internal/loop"
)

const (
	writesAtOnce = 4
	writeTimeout = 10 * time.Second
	writeRetry   = 2 * time.Second // also how soon a new leader begins
)

// write is a request that sets a status or creates an event.
type write struct {
	id           string // it is sent once
	method, path string
	body         func() []byte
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
	changed chan struct{}         // capacity 1
	problem atomic.Pointer[error] // of the last round; nil: none
}

func (w *writer) set(list []write) {
	w.wanted.Store(&list)
	loop.Signal(w.changed)
}

func (w *writer) run(ctx context.Context, connector *kubernetes.Connector) {
	var client *kubernetes.Client
	done := map[string]bool{}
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
		done = map[string]bool{}
		for _, one := range *list {
			if done[one.id] = before[one.id]; !done[one.id] {
				open = append(open, one)
			}
		}
		var err error
		if client == nil && len(open) > 0 {
			client, err = connector.Connect(ctx)
		}
		if err == nil {
			err = w.send(ctx, client, list, open, done)
		}
		if w.problem.Store(nil); err != nil && ctx.Err() == nil {
			w.problem.Store(&err)
		}
		if client != nil && (err != nil || ctx.Err() != nil) { // the credentials can have changed
			client.Close()
			client = nil
		}
	}
}

// send sends writes until there is a newer list, and notes those that are done. It returns the last error. A write that
// the server refuses does not keep the others back.
func (w *writer) send(ctx context.Context, client *kubernetes.Client, list *[]write, open []write, done map[string]bool) (last error) {
	var all sync.WaitGroup
	var mu sync.Mutex // guards done and last
	var unreachable atomic.Bool
	places := make(chan struct{}, writesAtOnce)
	for i, one := range open {
		if places <- struct{}{}; ctx.Err() != nil || unreachable.Load() || !w.leads() || i >= writesAtOnce && w.wanted.Load() != list {
			break
		}
		all.Go(func() {
			defer func() { <-places }()
			err := one.send(ctx, client)
			mu.Lock()
			defer mu.Unlock()
			invalid := kubernetes.IsRefused(err, http.StatusUnprocessableEntity) // it would be again
			if done[one.id] = err == nil || invalid; err != nil {
				last = err
				unreachable.Store(!invalid && !kubernetes.IsRefused(err, http.StatusForbidden))
			}
		})
	}
	all.Wait()
	return last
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
