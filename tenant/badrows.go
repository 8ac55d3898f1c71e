package tenant

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file remembers why single names fail in a source that works. They are no outage, so nothing else names the cause.

const (
	badRowsMax = 5
	// badRowFor ends the report about a name that is not looked up again.
	badRowFor = 15 * time.Minute
)

// BadRow is a name whose last lookup has failed.
type BadRow struct {
	Name, Cause string
	IsCertain   bool // it is cached, or the source has responded with something unusable; otherwise a client can have invented the name
	at          time.Time
}

// Shown returns the name for people. That of an API key is a hash, of which lists show the beginning.
func (r BadRow) Shown() string {
	if len(r.Name) == len(KeyHash{}) && !ValidName(strings.ToLower(r.Name)) {
		return KeyHash([]byte(r.Name)).String()[:12]
	}
	return r.Name
}

// badRows has the latest ones, the oldest first. At most one is not certain, so that invented names hide no other.
type badRows struct {
	mu   sync.Mutex
	list []BadRow
}

// record takes the result of any query.
func (b *badRows) record(name string, err error) {
	switch {
	case err == nil || errors.Is(err, ErrNotFound):
		b.mu.Lock()
		defer b.mu.Unlock()
		b.list = slices.DeleteFunc(b.list, func(r BadRow) bool { return r.Name == name })
	case isOfRow(err):
		b.add(name, err)
	}
}

func isOfRow(err error) bool {
	return errors.Is(err, ErrInvalidResponse) && !errors.Is(err, ErrRefusedName)
}

func (b *badRows) add(name string, err error) {
	b.put(BadRow{name, errorText(err), isOfRow(err), time.Now()})
}

func (b *badRows) put(row BadRow) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = append(slices.DeleteFunc(b.list, func(r BadRow) bool { return r.Name == row.Name || !r.IsCertain && !row.IsCertain }), row)
	if len(b.list) > badRowsMax {
		b.list = slices.Delete(b.list, 0, 1)
	}
}

// BadRows returns the latest names for which the source has responded with something unusable, even if it had no other.
func (c *Cache) BadRows() []BadRow {
	return slices.DeleteFunc(c.stats.badRows.recent(), func(r BadRow) bool { return !r.IsCertain })
}

func (b *badRows) recent() []BadRow {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = slices.DeleteFunc(b.list, func(r BadRow) bool { return time.Since(r.at) >= badRowFor })
	return slices.Clone(b.list)
}

// errorText returns the beginning of an error of a source.
func errorText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), 300)], "?")
}
