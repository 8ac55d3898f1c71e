package tenant

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"time"
)

// This file keeps a tenant apart from a deleted one. Both can have the same ID: a database can give it out again, and a
// tenant without an ID has one that follows from its name.

// Who is a tenant, apart from all others that have had its name or its ID. The zero value is one that no directory has.
type Who struct {
	ID    ID
	Since int64 // see Facts.Since
}

// Key returns one number for the tenant. It is the ID, unless a deleted tenant has had that.
func (w Who) Key() ID {
	if w.Since == 0 {
		return w.ID
	}
	x := (uint64(w.ID)*0x9e3779b97f4a7c15 ^ uint64(w.Since)) * 0xbf58476d1ce4e5b9
	return -ID((x^x>>31)*0x94d049bb133111eb>>4 | 1<<60)
}

// Who returns the tenant of an entry.
func (f *Facts) Who() Who { return Who{f.ID, f.Since} }

// Key returns Who.Key.
func (f *Facts) Key() ID { return f.Who().Key() }

// DeletedAt returns when the last tenant with an ID was deleted, in Unix milliseconds; 0: none was. It must not allocate or
// take a lock.
type DeletedAt func(name []byte, id ID) int64

// SetDeletions sets them. Call it before the resolver is used.
func (r *Resolver) SetDeletions(d DeletedAt) { r.deletedAt = d }

// SetEndsOfIDs sets the function that returns when the last tenant with a name and an ID was deleted; 0: none was. It must not
// allocate or take a lock. Call it before the resolver is used.
func (r *Resolver) SetEndsOfIDs(at func(name []byte) int64) { r.idEndedAt = at }

// fileClockLag is how far the time of a file can be behind the clock, in milliseconds.
const fileClockLag = 20

// afterDeletions completes the result of the directory. A file from before a deletion does not bring its tenant back.
func (r *Resolver) afterDeletions(name []byte, f Facts, o Outcome) (Facts, Outcome) {
	if f.ID.IsOfText() {
		f.TextID = r.plans.numbers.TextID(f.ID)
	}
	if f.ID == 0 || r.deletedAt == nil {
		return f, o
	}
	f.Since = r.deletedAt(name, f.ID)
	if l, isFile := r.directory.(*List); isFile {
		var isThere bool
		if f.Since, isThere = l.since(f.ID, f.Since); !isThere {
			return Facts{}, Unknown
		}
	}
	if f.ID < 0 && r.idEndedAt != nil { // that tenant can have begun without an ID
		f.Since = max(f.Since, r.idEndedAt(name))
	}
	return f, o
}

// since returns Who.Since for a tenant of the file, given the last deletion of its ID. isThere is false if the file is older.
func (l *List) since(id ID, deletedAt int64) (_ int64, isThere bool) {
	noted := l.DeletedAt(id)
	return max(deletedAt, noted), deletedAt <= noted || l.writtenAt >= deletedAt-fileClockLag
}

// DeletedAt returns when the last tenant with an ID was deleted, by the comments of the file; 0: none was.
func (l *List) DeletedAt(id ID) int64 { return l.removed.deleted[id].at }

// IsDeletedByID reports whether the operator has named the ID in that deletion.
func (l *List) IsDeletedByID(id ID) bool { return l.removed.deleted[id].isByID }

// WhoHas returns the tenant that has a name, if that is known without a query. It starts none.
func (r *Resolver) WhoHas(name string) Who {
	d, can := r.directory.(Inspector)
	if !can || name == r.super {
		return Who{}
	}
	b := []byte(name)
	entry := d.Inspect(b, 0)
	f, _ := r.afterDeletions(b, entry.Facts, entry.Outcome)
	return f.Who()
}

// IsPast reports whether a tenant that was found earlier has been deleted since, or its name has gone to another one. One
// that is only missing, or has got its first ID, is still the same. It starts no query.
func (r *Resolver) IsPast(f *Found) bool {
	if f.Identity() == 0 {
		return false
	}
	if r.deletedAt != nil && r.deletedAt(f.Name(), f.ID) > f.Since {
		return true
	}
	entry := r.Inspect(f, 0)
	now, _ := r.afterDeletions(f.Name(), entry.Facts, entry.Outcome)
	return now.ID != 0 && (now.ID != f.ID && f.HasID() || now.Since > f.Since)
}

func (r *Resolver) isDeleted(name string, who Who) bool {
	if r.deletedAt == nil || who.ID == 0 {
		return false
	}
	b := r.borrow()
	defer r.buffers.Put(b)
	return r.deletedAt(append(b[:0], name...), who.ID) > who.Since
}

// KeysInFile returns the keys that the keys file has for some tenants.
func (r *Resolver) KeysInFile(of func(tenant string) bool) (list []KeyHash) {
	r.credentials.Keys.FindKept(r.credentials.Keys, func(name string, hash KeyHash) bool {
		if of(name) {
			list = append(list, hash)
		}
		return false
	})
	return list
}

// KeysLeftInSource returns the cached keys of a tenant that a database or service still has under its name.
func (r *Resolver) KeysLeftInSource(ctx context.Context, name string) (list []KeyHash) {
	a := r.credentials.Keys
	if !a.isCache() || !a.tenants.has(name) {
		return nil
	}
	var cached []string
	a.cache.Each(func(hash []byte, f Facts) bool {
		if a.tenants.all()[f.ID-1].tenant == name {
			cached = append(cached, string(hash))
		}
		return true
	})
	for _, hash := range cached {
		if e, err := a.cache.queryForRefresh(ctx, hash); err == nil && a.tenants.all()[e.ID-1].tenant == name {
			list = append(list, KeyHash([]byte(hash)))
		}
	}
	return list
}

// isOnlyInOldFile reports whether the file has a tenant that has been deleted since.
func (r *Resolver) isOnlyInOldFile(name string) bool {
	if _, isFile := r.directory.(*List); !isFile || r.deletedAt == nil {
		return false
	}
	_, outcome := r.findTenant(name, false, 0, 0)
	return outcome == Unknown
}

// SetWrittenAt says when the file was written, in Unix milliseconds. Call it before l is in use.
func (l *List) SetWrittenAt(at int64) { l.writtenAt = at }

// deletedMark begins the comment NAME/ID/TIME, which tells every load balancer that gets the file of a deletion.
const deletedMark = "#deleted "

// byIDMark ends that comment if the operator has named the ID.
const byIDMark = "/by-id"

// commentTime is the layout of times in comments.
const commentTime = "2006-01-02T15:04:05.000Z"

type notedDeletion struct {
	name   string
	at     int64
	isByID bool
}

func (d *Removed) noteDeletion(comment string) {
	comment, isByID := strings.CutSuffix(comment, byIDMark)
	name, rest, _ := strings.Cut(comment, "/")
	number, when, _ := strings.Cut(rest, "/")
	public, err1 := strconv.ParseInt(number, 10, 64)
	at, err2 := time.Parse(time.RFC3339, when)
	if err1 != nil || err2 != nil || checkEntry(name, ID(public)) != nil {
		return // somebody's own comment
	}
	id := KeyOf(name, public)
	if at.UnixMilli() > d.deleted[id].at {
		d.deleted[id] = notedDeletion{strings.Clone(name), at.UnixMilli(), isByID}
	}
	hosts, _ := ParseOwnHosts(name, d.rowHosts[id]) // an invalid cell has served nothing
	for _, h := range hosts {
		d.deletedHosts[h.Host] = max(d.deletedHosts[h.Host], at.UnixMilli())
	}
	delete(d.rowHosts, id)
}

// DeletedHosts returns the hosts that tenants of the file in use have had at their deletion, each with the time of the last one.
func (r *Resolver) DeletedHosts() iter.Seq2[string, int64] {
	var hosts map[string]int64
	if l, _ := r.directory.(*List); l != nil {
		hosts = l.removed.deletedHosts
	}
	return maps.All(hosts)
}

// Deletions returns what the comments of the file say. With each name comes the tenant that would follow it.
func (l *List) Deletions() iter.Seq2[string, Who] {
	return func(yield func(string, Who) bool) {
		if l == nil {
			return
		}
		for id, d := range l.removed.deleted {
			if !yield(d.name, Who{id, d.at}) {
				return
			}
		}
	}
}

// ReturningTenant returns a name that next takes from its tenant, and gives back to the deleted one that had it before, as an older copy
// of the file does; empty: there is none. The credentials of the later tenant would then count for the earlier one.
// stored has the deletions that the file does not note, as after an editor's; it may be nil.
func (l *List) ReturningTenant(next *List, stored DeletedAt) (first string) {
	if l == nil || next == nil {
		return ""
	}
	next.Each(func(name []byte, is Facts) bool {
		if stored != nil && is.ID > 0 && stored(name, is.ID) != 0 {
			if was, before := l.Lookup(name, 0); before != Unknown && was.ID > 0 && was.ID != is.ID && (first == "" || string(name) < first) {
				first = string(name)
			}
		}
		return stored != nil
	})
	for name, deleted := range l.Deletions() {
		was, before := l.Lookup([]byte(name), 0)
		if is, after := next.Lookup([]byte(name), 0); before != Unknown && after != Unknown && is.ID == deleted.ID && was.ID != is.ID && (first == "" || name < first) {
			first = name
		}
	}
	return first
}

// Delete is Remove, and notes that all that Jetway has of the tenant is to end.
func (f *CSVFile) Delete(name string, now time.Time) error { return f.deleteWithMark(name, now, "") }

// DeleteByID is Delete, if the tenant has this ID. Other sites then keep a tenant with another one.
func (f *CSVFile) DeleteByID(name string, id ID, now time.Time) error {
	if e := f.Get(name); e.Name != "" && e.ID != id {
		return fmt.Errorf("id is %d, but tenant %s has the ID %d; nothing is deleted", id, e.Name, e.ID)
	}
	return f.deleteWithMark(name, now, byIDMark)
}

func (f *CSVFile) deleteWithMark(name string, now time.Time, mark string) error {
	e := f.Get(name)
	err := f.Remove(name)
	if err == nil {
		f.sheet.AddComment(deletedMark + e.Name + "/" + strconv.FormatInt(int64(e.ID), 10) + "/" + now.UTC().Format(commentTime) + mark)
	}
	return err
}

// MissingIn returns the tenants of l whose names next lacks, although no command has removed them.
func (l *List) MissingIn(next *List) iter.Seq2[string, ID] {
	return func(yield func(string, ID) bool) {
		l.Each(func(name []byte, f Facts) bool {
			_, o := next.Lookup(name, 0)
			return o != Unknown || l.IsRemovedIn(next, string(name)) || yield(string(name), f.ID)
		})
	}
}

// SourceHas asks the source for a tenant, and changes no entry.
func (c *Cache) SourceHas(ctx context.Context, name string) (bool, error) {
	_, err := c.queryForRefresh(ctx, name)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// HasChangedHands reports whether the source has another tenant under a name than the cache, whose entry can be of any age. It
// changes no entry. If the source lacks the name, the error is ErrNotFound.
func (r *Resolver) HasChangedHands(ctx context.Context, name string) (bool, error) {
	c, isCache := r.directory.(*Cache)
	cached := r.WhoHas(name).ID
	if !isCache || cached == 0 {
		return false, nil
	}
	if !c.allowSourceQuery(time.Now().UnixNano()) {
		return false, ErrLookupFailed
	}
	e, err := c.queryForRefresh(context.WithoutCancel(ctx), name) // a caller that leaves is no failure of the source
	e.Name = name
	return err == nil && e.Key() != cached, err
}

// Drop removes the entry of a deleted tenant, and the results of lookups that are under way. id 0 stands for any.
func (c *Cache) Drop(name string, id ID) {
	c.forced.mu.Lock()
	defer c.forced.mu.Unlock()
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if l := sh.known.get(&k); l == nil || id == 0 || ID(l.id.Load()) == id {
		sh.known.remove(&k)
		c.forced.noteLocked(name, forcedRefresh{began: time.Now()})
	}
}
