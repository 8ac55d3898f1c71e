package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/app/standby"
	"jetway/internal/store"
)

// settleTime is how long after its period a journal counts as final, if its load balancer is gone.
const settleTime = time.Hour

// notBySQL ends a note on what has come from the files.
const notBySQL = "; this bill has it, but one by SQL may not"

// usageWithDatabase takes the numbers from the database. Those who answer bring it up to date first, or else give their own.
func (k *Keeper) usageWithDatabase(ctx context.Context, db Database, q Query, answers []standby.Answer) (r Result, gone int, err error) {
	nodes, err := db.Nodes(ctx)
	if err != nil {
		return r, 0, fmt.Errorf("%w: %w", errNoDatabase, err)
	}
	s := Selection{Site: k.Store.StoredAs(), From: q.From, Tenant: q.Tenant, Names: q.Names, TenantID: q.Who.ID.Public()}
	c := collector{Query: q, history: k.history(), wanted: q.period(time.Now()), isOfAll: true}
	if c.wanted.to == q.To.Unix() {
		s.To = q.To
	}
	hasAnswered := map[string]bool{}
	var notes []string
	for _, a := range answers {
		var p struct{ InDatabaseAs string }
		if hasAnswered[a.Node] = a.Err == nil && json.Unmarshal(a.Body, &p) == nil; hasAnswered[a.Node] && p.InDatabaseAs == "" && !isCopy(a) {
			notes = append(notes, "the database may lack usage of "+a.Node+notBySQL)
		} else if p.InDatabaseAs != "" && p.InDatabaseAs != s.Site {
			c.Gaps = append(c.Gaps, fmt.Sprintf("it has the usage of %s under the site %q, and not under %q", a.Node, p.InDatabaseAs, s.Site))
		}
	}
	lacking, err := c.addDatabase(ctx, db, s, answers)
	if err == nil && q.Run != "" { // the answers say nothing of another run
		err = db.CheckRun(ctx, q.Run)
	}
	if err != nil {
		return r, 0, fmt.Errorf("%w: %w", errNoDatabase, err)
	}
	if lacking > 0 && q.Tenant == nil { // only a warning, because an operator may have had to delete a tenant's rows
		notes = append(notes, "the table jetway_usage has less than was written to it, as after a DELETE or a restore of only that table")
	}
	c.Peers = k.peersOfBill(q.From)
	for _, n := range slices.Backward(nodes) {
		b, _ := k.Store.Balancer(n.Node)
		_, isNeeded := c.Peers[n.Node]
		switch {
		case n.Site != s.Site:
		case n.Node == "" && q.From.Before(n.Until):
			c.Gaps = append(c.Gaps, "it lacks the records up to "+n.Until.UTC().Format(time.RFC3339)+", because they are older than usage.keep")
		case !isNeeded || hasAnswered[n.Node]:
		case n.lacksEndOf(b) && (s.To.IsZero() || n.Until.Before(s.To)): // a restore has lost its end
		default:
			if b.End != store.Left && (s.To.IsZero() || n.Until.Before(s.To)) {
				note := fmt.Sprintf("%s does not answer; the database has its usage up to %s", n.Node, n.Until.UTC().Format(time.RFC3339))
				if b.End == store.Lost { // "jetway peers" no longer shows it
					note += fmt.Sprintf(`; if it has served nothing since, say so with "jetway peers forget %s"`, n.Node)
				}
				notes = append(notes, note)
			}
			answers = slices.DeleteFunc(answers, func(a standby.Answer) bool { return a.Node == n.Node })
			answers, hasAnswered[n.Node] = append(answers, standby.Answer{Name: b.Name, Node: n.Node, Body: []byte("{}")}), true
		}
	}
	body, _ := json.Marshal(c.result()) // never fails
	r, gone, err = sumUp(q, append(answers, standby.Answer{Name: "the database", Node: store.DatabaseHeir, Body: body}), k.history())
	r.Notes = append(notes, k.lostOfForgotten(s, untilByNode(nodes))...)
	k.explainLeft(&r, `the database lacks its last usage, as after a restore; get it from an earlier one with "jetway usage fetch", or accept this with "jetway peers forget"`)
	return r, gone, err
}

// lacksEndOf reports whether a load balancer has left, and the database does not know this.
func (n StoredNode) lacksEndOf(b store.Balancer) bool {
	return b.End == store.Left && !(n.HasLeft && n.Until.UnixMilli() >= b.Since)
}

// UntilByNode returns up to when the database has the usage of each node, in Unix milliseconds; nil: none answers.
func (k *Keeper) UntilByNode(ctx context.Context) map[string]int64 {
	u := k.uploads.Load()
	if _, err := k.databaseRun(); u == nil || err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	nodes, _ := u.Nodes(ctx) // after an error, there are none
	return untilByNode(nodes)
}

func untilByNode(nodes []StoredNode) map[string]int64 {
	until := map[string]int64{}
	for _, n := range nodes {
		until[n.Node] = max(until[n.Node], n.Until.UnixMilli())
	}
	return until
}

// lostOfForgotten returns notes on usage that the database still had when its load balancer was forgotten.
func (k *Keeper) lostOfForgotten(s Selection, until map[string]int64) (notes []string) {
	for _, b := range k.Store.OfThisSite() {
		from := max(until[b.Node], b.Since, s.From.UnixMilli())
		if b.End == store.Forgotten && from < b.UsageUntil && (s.To.IsZero() || from < s.To.UnixMilli()) {
			notes = append(notes, fmt.Sprintf("the database has lost what %s counted after %s, as in a restore", b.Node, time.UnixMilli(from).UTC().Format(time.RFC3339)))
		}
	}
	return notes
}

// explainLeft gives a reason to the missing load balancers that have left their usage to a database.
func (k *Keeper) explainLeft(r *Result, reason string) {
	for i, m := range r.Missing {
		if b, _ := k.Store.Balancer(m.LoadBalancer); b.End != 0 && (b.HasDatabase || b.End == store.Left) && k.Store.HeirOf(b) == "" {
			r.Missing[i].Reason = reason
		}
	}
}

// addDatabase takes the files that no answer has. lacking is how much less the selected rows have than the totals of their files.
func (c *collector) addDatabase(ctx context.Context, db Database, s Selection, answers []standby.Answer) (lacking int64, err error) {
	list, err := db.Files(ctx, s)
	answered, isDivided := filesIn(answers), map[string]bool{} // the second by folder
	for key := range answered {
		isDivided[key[0]] = true
	}
	s.NotFolders = slices.Collect(maps.Keys(isDivided))
	for i := 0; i < len(list) && err == nil; i++ {
		f := &list[i]
		if copies := answered[[2]string{f.Folder, f.Stem}]; copies != nil {
			if copies[0].total < uint64(f.Total) {
				c.Gaps = append(c.Gaps, fmt.Sprintf("it has more of the file %s of %s than a folder that cannot exchange usage with it", f.Stem, f.Node))
			}
			continue
		}
		if !c.takes(period{f.From.Unix(), f.To.Unix()}) {
			return 0, nil
		}
		if f.Problem != "" {
			c.Gaps = append(c.Gaps, "at "+nameOf(f.Node)+", "+f.Problem)
		} else if f.IsClosed || !slices.ContainsFunc(answers, func(a standby.Answer) bool { return a.Node == f.Node && a.Err == nil }) {
			lacking += f.Total
		} else if s.Tenant == nil { // a file that grows gets its total before its last rows, and these must not make up for lost ones
			err = db.Rows(ctx, Selection{Folders: []string{f.Folder}, Stem: f.Stem}, func(r *Row) { lacking += r.total() })
		}
		if err == nil && (c.Query.Records || isDivided[f.Folder]) {
			err = recordsInDatabase(ctx, db, f, f.IsClosed, func(r *Record) { lacking -= r.total(); c.add(r, r.countedAt) })
		}
		if c.isFull("the table jetway_usage") {
			return 0, nil
		}
	}
	if err == nil && !c.Query.Records {
		err = db.Rows(ctx, s, func(r *Row) { lacking -= r.total(); c.add(r.record(), r.CountedAt) })
	}
	return lacking, err
}

// recordsInDatabase calls add with the records of a file, in the order of the file. withIDs gives them the IDs that it has, or would get.
func recordsInDatabase(ctx context.Context, db Database, f *StoredFile, withIDs bool, add func(*Record)) error {
	rows := map[payer]*Row{}
	if err := db.Rows(ctx, Selection{Folders: []string{f.Folder}, Stem: f.Stem}, func(r *Row) { rows[r.payer()] = r }); err != nil {
		return err
	}
	ids := recordIDs{node: f.Node, stem: f.Stem}
	for _, p := range slices.SortedFunc(maps.Keys(rows), comparePayers) {
		r := rows[p].record()
		if withIDs || time.Since(f.To) >= settleTime {
			ids.give(r)
		}
		add(r)
	}
	return nil
}

// ReadDatabase is Usage for a load balancer that does not run. The Store must have read the database.
func (k *Keeper) ReadDatabase(ctx context.Context, db Database, q Query) (Result, error) {
	return k.bill(q, func(q Query) (Result, error) {
		r, _, err := k.usageWithDatabase(ctx, db, q, nil)
		return r, err
	})
}

// filesOfGone returns the files in the database for which no load balancer answers, by node.
func (k *Keeper) filesOfGone(ctx context.Context, db Database, from time.Time) (map[string][]StoredFile, error) {
	list, err := db.Files(ctx, Selection{Site: k.Store.StoredAs(), From: from})
	inUse := map[string]bool{} // by node, because one name of a folder need not have all that the others have counted
	for _, b := range k.Store.Balancers() {
		heir, isKnown := k.Store.Balancer(k.Store.HeirOf(b))
		inUse[b.Node] = b.End == 0 || isKnown && heir.End == 0
	}
	byNode := map[string][]StoredFile{}
	for _, f := range list {
		if !inUse[f.Node] {
			byNode[f.Node] = append(byNode[f.Node], f)
		}
	}
	return byNode, err
}

// Fetch makes this load balancer the heir of all that are gone, with the usage that a database has of them. It returns their number.
func (k *Keeper) Fetch(ctx context.Context, db Database) (int, error) {
	if !k.saves() {
		return 0, errors.New("this load balancer writes no usage, because usage.keep is 0s or it has no state_dir")
	}
	nodes, err := db.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	byNode, err := k.filesOfGone(ctx, db, k.removeBefore())
	if err != nil {
		return 0, err
	}
	for _, n := range nodes { // those without requests
		b, _ := k.Store.Balancer(n.Node)
		if heir, _ := k.Store.Balancer(k.Store.HeirOf(b)); b.End != 0 && (heir.Node == "" || heir.End != 0) && n.Site == k.Store.StoredAs() {
			byNode[n.Node] = slices.Clip(byNode[n.Node])
		}
	}
	lacking := k.dropIncomplete(byNode, nodes, k.UntilByNode(ctx))
	for node, list := range byNode {
		_, err := k.createFolderOf(node)
		for i := 0; i < len(list) && err == nil; i++ {
			err = k.takeFile(ctx, db, node, &list[i])
		}
		if err != nil {
			return 0, fmt.Errorf("cannot copy the usage of %s: %w", node, err)
		}
	}
	if err := k.fetchForRestored(ctx, db, nodes); err != nil {
		return 0, err
	}
	if err = k.Store.Inherit(ctx, slices.Collect(maps.Keys(byNode))); err == nil && len(lacking) > 0 {
		err = fmt.Errorf(`this database lacks usage of %s, as after a restore; fetch that from another one, or accept this with "jetway peers forget" and fetch again; all else is copied`,
			strings.Join(lacking, ", "))
	}
	return len(byNode), err
}

// fetchForRestored copies what restored folders may have lost, of their own usage and of what they had inherited. giveBack passes it on.
func (k *Keeper) fetchForRestored(ctx context.Context, db Database, nodes []StoredNode) error {
	restores, marks := k.Store.Restores(), untilByNode(nodes)
	for _, n := range nodes {
		b, _ := k.Store.Balancer(n.Node)
		if n.Node == "" || n.Site != k.Store.StoredAs() || n.lacksEndOf(b) && k.renames()[b.Node] == "" { // see dropIncomplete
			continue
		}
		times := k.lostTimes(b.Node)
		if b.End != 0 && slices.ContainsFunc(restores, func(r store.Restore) bool { return r.At.UnixMilli() >= b.EndedAt }) {
			times = []period{allTime()}
		}
		for _, lost := range times {
			list, err := k.filesOfTime(ctx, db, b.Node, lost)
			for i := 0; i < len(list) && err == nil; i++ {
				if _, hasTurn := marks[list[i].Node]; list[i].Node == b.Node || !hasTurn { // a name from before the database has no turn
					err = k.takeFile(ctx, db, b.Node, &list[i])
				}
			}
			if err != nil {
				return fmt.Errorf("cannot copy the usage of %s: %w", b.Node, err)
			}
		}
	}
	return nil
}

// dropIncomplete removes the load balancers of which a database has only a part, because an heir's copy passes for whole, and is
// never fetched again. It returns those that the database in use has no more of.
func (k *Keeper) dropIncomplete(byNode map[string][]StoredFile, nodes []StoredNode, untilInUse map[string]int64) (lacking []string) {
	renames, marks := k.renames(), map[string]StoredNode{}
	for _, n := range nodes { // the latest is the last
		marks[n.Node] = n
	}
	for node, list := range byNode {
		last, lacksRows := cmp.Or(renames[node], node), slices.ContainsFunc(list, func(f StoredFile) bool { return f.LacksRows })
		switch b, _ := k.Store.Balancer(last); {
		case untilInUse[last] > max(marks[last].Until.UnixMilli(), 0):
			delete(byNode, node)
		case marks[last].lacksEndOf(b), lacksRows && (b.End == store.Left || b.End == store.Lost):
			delete(byNode, node)
			lacking = append(lacking, last)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(lacking)))
}

// lostWithHeir returns notes on the load balancers that have not left in order, and of which an heir has what a database had.
func (k *Keeper) lostWithHeir(from time.Time) (notes []string) {
	for _, node := range slices.Sorted(maps.Keys(k.peersOfBill(from))) {
		if b, _ := k.Store.Balancer(node); b.End == store.Lost && b.Heir != "" {
			notes = append(notes, fmt.Sprintf(`this has only the usage of %s that was fetched from the database; if it has served nothing else, say so with "jetway peers forget %[1]s"`, node))
		}
	}
	return notes
}

// forgottenWithUsage returns the forgotten load balancers whose usage only a database has.
func (k *Keeper) forgottenWithUsage(from time.Time) (nodes []string) {
	for _, b := range k.Store.OfThisSite() {
		if b.End == store.Forgotten && b.HasDatabase && b.EndedAt >= from.UnixMilli() && k.Store.HeirOf(b) == "" {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}
