package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"jetway/internal/loop"
)

const (
	ObjectsMax    = 50_000          // of one kind, in one namespace or in all
	pageObjects   = "200"           // in one response to a list
	objectSizeMax = 16 << 20        // the server stores up to 1.5 MiB, and JSON can need six bytes for one
	listTimeout   = time.Minute     // for the whole list
	watchTime     = 5 * time.Minute // at least; at most twice this time
	retryFirst    = 100 * time.Millisecond
	retryMax      = 10 * time.Second
	// steadyTime is how long a watch must work until its last problem is over.
	steadyTime = 3 * time.Second
)

// Watch is a copy of all objects of one kind, in one namespace or in all.
//
// It lists the objects, and then watches their changes. Whenever a watch ends, for
// any reason, it lists them again. So an error, a gap or a lie in a watch lasts at
// most until the next list. If the server is gone, the copy stays as it is.
type Watch[T interface{ Key() string }] struct {
	Path   string // such as /api/v1/services
	Fields string // a field selector; empty: all objects
	Labels string // a label selector; empty: all objects
	// Optional says that the server may not know the kind. Then there are no objects.
	Optional bool
	// OnChange is called for each object that a list or an event adds, replaces or removes; nil: nothing is. The object
	// that is not there is the zero value. It must not call the Watch. For events, it takes the place of the function of Run.
	// Without isEvent, anything can have happened between the two, such as a restore of the cluster.
	OnChange func(before, after T, isEvent bool)
	// Same reports whether a list has an object unchanged. Then the copy keeps the one that it has. May be nil.
	Same func(before, after T) bool

	mu         sync.Mutex   // guards what follows
	objects    map[string]T // nil: no list yet
	problem    error        // nil: the watch works
	rightUntil time.Time    // when the last watch that had a list ended
}

// Run keeps the copy up to date until ctx ends. It calls changed after each change.
func (r *Watch[T]) Run(ctx context.Context, connector *Connector, changed func()) {
	retry := loop.Backoff{First: retryFirst, Max: retryMax}
	for failures := 0; ; {
		listedAt, err := r.follow(ctx, connector, changed)
		if ctx.Err() != nil {
			return
		}
		if r.Optional && listedAt.IsZero() && IsRefused(err, http.StatusNotFound) && len(r.Snapshot()) == 0 { // a server that starts can say so, too
			r.Replace(map[string]T{})
			r.setProblem(nil)
			if changed(); !loop.Pause(ctx, retryMax) {
				return
			}
			continue
		}
		if !listedAt.IsZero() {
			r.mu.Lock()
			r.rightUntil = time.Now()
			r.mu.Unlock()
		}
		if !listedAt.IsZero() && time.Since(listedAt) >= steadyTime {
			failures = 0
			retry.Reset()
		} else if err == nil {
			err = errors.New("the Kubernetes API server ends each watch immediately")
		}
		if err != nil {
			failures++
		}
		// A single failure is normal, for example when the API server restarts.
		if failures > 1 || failures == 1 && r.Snapshot() == nil {
			r.setProblem(err)
			changed()
		}
		if !loop.Pause(ctx, max(retry.Next(), RetryAfter(err))) {
			return
		}
	}
}

// Snapshot returns the objects by key; nil: there is no list yet.
func (r *Watch[T]) Snapshot() map[string]T {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.objects)
}

// Replace replaces all objects.
func (r *Watch[T]) Replace(objects map[string]T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.objects
	if r.objects = objects; r.OnChange == nil {
		return
	}
	for key, o := range objects {
		if old, had := before[key]; had && r.Same != nil && r.Same(old, o) {
			objects[key] = old
		} else {
			r.OnChange(old, o, false)
		}
	}
	for key, old := range before {
		if none, stays := objects[key]; !stays {
			r.OnChange(old, none, false)
		}
	}
}

// Age moves at back to when the copy was last known to be right, if it may be out of date.
func (r *Watch[T]) Age(at *time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.problem != nil && !r.rightUntil.IsZero() && r.rightUntil.Before(cmp.Or(*at, time.Now())) {
		*at = r.rightUntil
	}
}

// Problem returns why the copy may be out of date; nil: it is not.
func (r *Watch[T]) Problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.problem
}

func (r *Watch[T]) setProblem(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problem = err
}

// follow lists the objects once and watches them until the watch ends. It returns
// when it had the list. Each call uses a new connection, with the current
// certificates.
func (r *Watch[T]) follow(ctx context.Context, connector *Connector, changed func()) (listedAt time.Time, err error) {
	client, err := connector.Connect(ctx)
	if err != nil {
		return time.Time{}, err
	}
	defer client.Close()
	version, err := r.list(ctx, client)
	if err != nil {
		return time.Time{}, err
	}
	changed()
	listedAt = time.Now()
	return listedAt, r.watch(ctx, client, version, changed)
}

func (r *Watch[T]) url(query url.Values) string {
	if r.Fields != "" {
		query.Set("fieldSelector", r.Fields)
	}
	if r.Labels != "" {
		query.Set("labelSelector", r.Labels)
	}
	return r.Path + "?" + query.Encode()
}

// list replaces the copy and returns its version.
func (r *Watch[T]) list(ctx context.Context, client *Client) (version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	objects := make(map[string]T)
	for query := (url.Values{"limit": {pageObjects}}); ; {
		body, err := client.Do(ctx, http.MethodGet, r.url(query), nil)
		if err != nil {
			return "", err
		}
		page, err := r.readPage(body, objects)
		body.Close()
		if err != nil {
			return "", fmt.Errorf("cannot read the list of the Kubernetes API server: %w", StableError(err))
		}
		if !strings.HasSuffix(page.Kind, "List") || page.Metadata.ResourceVersion == "" { // an empty list would remove all members
			return "", errors.New("the response is not a list of the Kubernetes API server")
		}
		if page.Metadata.Continue == "" {
			r.Replace(objects)
			return page.Metadata.ResourceVersion, nil
		}
		if page.Metadata.Continue == query.Get("continue") { // a page can be empty
			return "", errors.New("the list of the Kubernetes API server does not end")
		}
		query.Set("continue", page.Metadata.Continue)
	}
}

// listPage is one response to a list, without its objects.
type listPage struct {
	Kind     string
	Metadata struct{ ResourceVersion, Continue string }
}

// readPage decodes one object at a time. The text of a page can have hundreds of megabytes, of which Jetway keeps little.
func (r *Watch[T]) readPage(body io.Reader, objects map[string]T) (page listPage, err error) {
	text := limitedReader{r: body, left: objectSizeMax}
	d := json.NewDecoder(&text)
	readObject := func() error {
		var o T
		text.left = objectSizeMax
		err := d.Decode(&o)
		if err == nil {
			objects[o.Key()] = o
		}
		if len(objects) > ObjectsMax {
			return fmt.Errorf("it has more than %d objects", ObjectsMax)
		}
		return err
	}
	err = readParts(d, '{', func() error {
		key, err := d.Token()
		switch name, _ := key.(string); {
		case err != nil:
			return err
		case strings.EqualFold(name, "items"):
			return readParts(d, '[', readObject)
		case strings.EqualFold(name, "kind"):
			return d.Decode(&page.Kind)
		case strings.EqualFold(name, "metadata"):
			return d.Decode(&page.Metadata)
		}
		return d.Decode(new(json.RawMessage))
	})
	if errors.Is(err, io.EOF) { // between two parts
		err = io.ErrUnexpectedEOF
	}
	return page, err
}

// readParts calls read for each part of the next value, which is null or begins with this bracket.
func readParts(d *json.Decoder, bracket json.Delim, read func() error) error {
	first, err := d.Token()
	if err != nil || first == nil {
		return err
	} else if first != bracket {
		return fmt.Errorf("expected %s", bracket)
	}
	for d.More() {
		if err := read(); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// watch applies the changes since a version until the server ends the watch. It
// returns nil if that was planned.
func (r *Watch[T]) watch(ctx context.Context, client *Client, version string, changed func()) error {
	length := watchTime + rand.N(watchTime)
	ctx, cancel := context.WithTimeout(ctx, length+listTimeout) // the server can forget to end it
	defer cancel()
	query := url.Values{"watch": {"1"}, "resourceVersion": {version}, "timeoutSeconds": {fmt.Sprint(int(length.Seconds()))}}
	body, err := client.Do(ctx, http.MethodGet, r.url(query), nil)
	if err != nil {
		return err
	}
	defer body.Close()
	steady := time.AfterFunc(steadyTime, func() {
		if r.Problem() != nil {
			r.setProblem(nil)
			changed()
		}
	})
	defer steady.Stop()
	events := limitedReader{r: body}
	for decoder := json.NewDecoder(&events); ; {
		var event struct {
			Type   string
			Object json.RawMessage
		}
		events.left = objectSizeMax
		if err := decoder.Decode(&event); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("the watch of the Kubernetes API server broke off: %w", StableError(err))
		}
		if event.Type == "BOOKMARK" {
			continue
		}
		if err := r.apply(event.Type, event.Object); err != nil {
			return err
		}
		if r.OnChange == nil {
			changed()
		}
	}
}

// apply applies one event.
func (r *Watch[T]) apply(kind string, object json.RawMessage) error {
	var o T
	switch kind {
	case "ADDED", "MODIFIED", "DELETED":
		if err := json.Unmarshal(object, &o); err != nil {
			return fmt.Errorf("cannot read an object of the Kubernetes API server: %w", err)
		}
	default: // ERROR: most often, the version is too old
		return fmt.Errorf("the Kubernetes API server ended the watch: %s", printable(string(object)))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	key := o.Key()
	before := r.objects[key]
	if r.objects[key] = o; kind == "DELETED" {
		delete(r.objects, key)
	}
	if r.OnChange != nil {
		r.OnChange(before, r.objects[key], true)
	}
	if len(r.objects) > ObjectsMax {
		return fmt.Errorf("the Kubernetes API server has more than %d objects", ObjectsMax)
	}
	return nil
}

// limitedReader fails after left bytes.
type limitedReader struct {
	r    io.Reader
	left int
}

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errors.New("an object is too large")
	}
	n, err := l.r.Read(p[:min(len(p), l.left)])
	l.left -= n
	return n, err
}
