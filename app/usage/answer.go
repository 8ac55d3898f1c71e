package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"jetway/internal/store"
)

// This file makes the part of a bill that one load balancer has.

func (k *Keeper) answerUsage(ctx context.Context, question []byte) ([]byte, error) {
	var q Query
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, err
	}
	k.mu.Lock()
	saves, keep := k.savesLocked(), k.cfg.Keep
	k.mu.Unlock()
	if k.IsReadOnly {
		return nil, errReadOnly
	} else if !saves {
		return nil, errors.New("it writes no usage, because usage.keep is 0s or it has no state_dir")
	}
	giving, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var gaps []string
	kept := k.giveBack(giving, q.period(time.Now()))
	hasGiven := time.Since(time.UnixMilli(k.gaveAt.Load())) < time.Minute
	if err := k.flushAll(ctx); err != nil {
		gaps = append(gaps, "it cannot write its newest usage: "+err.Error())
	}
	if u := k.uploads.Load(); u != nil && q.Run != "" {
		uploading, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if run, err := k.upload(uploading, u, false); err == nil && run == q.Run {
			return json.Marshal(part{InDatabaseAs: k.Store.StoredAs(), Gaps: gaps, HasGiven: hasGiven})
		}
	}
	now := time.Now()
	p, err := (&folder{path: k.folder.path, name: k.Name, node: k.Node}).answer(ctx, q, k.history(), now)
	if err != nil {
		return nil, err
	}
	p.Gaps, p.HasGiven, p.Cut = append(p.Gaps, gaps...), hasGiven, k.mayBeCut(k.Node, p.Totals)
	if removed, ok := k.folder.removedUntil(); ok && q.From.Before(removed) {
		p.Gaps = append(p.Gaps, fmt.Sprintf("it has removed the records up to %s, because it keeps them for %.4g days", removed.Format(time.RFC3339), keep.Hours()/24))
	}
	p.Peers, p.Copies = k.peersOfBill(q.From), map[string]part{}
	delete(p.Peers, k.Node)
	inherited := k.inherited()
	for _, node := range slices.Compact(slices.Sorted(slices.Values(append(kept, inherited...)))) {
		b, _ := k.Store.Balancer(node)
		if b.EndedAt >= q.From.UnixMilli() && slices.Contains(inherited, node) {
			p.Inherited = append(p.Inherited, node)
		}
		theirs, err := (&folder{path: k.folderOf(node), name: b.Name, node: copyName(k.Node, node)}).answer(ctx, q, k.history(), now)
		if err != nil {
			return nil, err
		}
		if len(theirs.Totals) > 0 || theirs.Refusal != "" {
			theirs.Cut = k.mayBeCut(node, theirs.Totals)
			p.Copies[node] = theirs
		}
	}
	return json.Marshal(p)
}

// peersOfBill returns part.Peers, with this load balancer.
func (k *Keeper) peersOfBill(from time.Time) map[string]string {
	peers, renames := map[string]string{}, k.renames()
	for _, b := range k.Store.OfThisSite() {
		wasThere := b.End == 0 || b.End != store.Forgotten && b.EndedAt >= from.UnixMilli()
		if wasThere && renames[b.Node] == "" {
			peers[b.Node] = fmt.Sprintf("it from the list with \"jetway peers forget %s\"", b.Node)
		}
	}
	return peers
}

// answer reads the usage that q selects.
func (f *folder) answer(ctx context.Context, q Query, h history, now time.Time) (part, error) {
	c := collector{Query: q, history: h, wanted: q.period(now), part: part{Totals: map[string]uint64{}}}
	list, release, err := f.snapshot(c.wanted)
	defer release()
	for i := 0; i < len(list) && err == nil && !c.isFull("the files in "+f.path) && c.takes(list[i].period); i++ {
		in := &list[i]
		var gap string
		closedAt := in.to * 1000
		if in.to > now.Unix() { // for an heir
			closedAt = f.writtenAt(in)
		}
		var total uint64
		_, isRepeat := slices.BinarySearch(q.Repeats[f.node], in.recordsStem)
		gap, err = f.checkedRecordsOf(in, func(r *Record) {
			_, l := r.line()
			switch total += l.total(); {
			case isRepeat:
			case in.hasRecords():
				_, until := r.times()
				c.add(r, min(until, closedAt))
			default:
				c.add(r, cmp.Or(r.countedAt, in.from*1000))
			}
		})
		c.Totals[in.recordsStem] = total
		if err = errors.Join(err, ctx.Err()); gap != "" && !isRepeat {
			c.Gaps = append(c.Gaps, gap)
		}
	}
	c.isFull("the files in " + f.path)
	return c.result(), err
}

func (q *Query) period(now time.Time) period {
	if q.To.IsZero() || q.To.After(now) {
		return period{q.From.Unix(), 1 << 62} // nothing has been counted after now
	}
	return period{q.From.Unix(), q.To.Unix()}
}

// collector makes a part of records.
type collector struct {
	Query Query
	history
	wanted  period
	isOfAll bool // the records are those of several load balancers
	part
	all tally
}

// takes refuses the query if only a part of a period is wanted.
func (c *collector) takes(p period) bool {
	if from, to := p.times(); p.from < c.wanted.from || p.to > c.wanted.to {
		c.Refusal = fmt.Sprintf("the records from %s to %s cannot be divided; expected times at which a period begins or ends, see usage.period",
			from.Format(time.RFC3339), to.Format(time.RFC3339))
	}
	return c.Refusal == ""
}

// isFull refuses the query if it has too many records. source is where they are.
func (c *collector) isFull(source string) bool {
	if len(c.Records) > recordsMax {
		c.Refusal = fmt.Sprintf("there are more than %d records; ask for a shorter time, or read %s", recordsMax, source)
	}
	return c.Refusal != ""
}

// wants reports whether a record can be of the tenant of the query, or can decide whose another one is.
func (c *collector) wants(r *Record) bool {
	switch q := &c.Query; {
	case q.Tenant == nil, *q.Tenant == r.Tenant, slices.Contains(q.Names, r.Tenant):
		return true
	case q.Who.ID <= 0:
		return false
	case r.TenantID != 0:
		return r.owner() == ownerOf(q.Who)
	default:
		return q.Names == nil || c.wasLostBy(r.Tenant, q.Who.ID, q.From.UnixMilli())
	}
}

// add takes a record if the query wants it. at is line.at.
func (c *collector) add(r *Record, at int64) {
	q := &c.Query
	if !c.wants(r) {
		return
	}
	if c.all == nil {
		c.all = tally{}
	}
	who, l := r.line()
	l.at = at
	if from, until := r.times(); who.lacksOwner() && c.isLostSince(r.Tenant, q.From.UnixMilli()) { // its tenant depends on its time
		c.Sums = append(c.Sums, timedSum{who.sum(l), l.at, from, until})
	} else if c.isOfAll {
		c.addInAnyOrder(c.all, who, l)
	} else {
		c.all.addToBill(who, l)
	}
	if q.Records {
		c.Records = append(c.Records, *r)
	}
}

func (c *collector) result() part {
	if c.Refusal != "" {
		return part{Refusal: c.Refusal}
	}
	c.Sums = append(c.Sums, c.all.sums()...)
	return c.part
}
