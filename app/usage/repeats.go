package usage

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"jetway/app/standby"
)

// One file can be in a folder, in its clones, in the copies of peers and in the database. A bill takes all that answer, and compares the
// files themselves. So the list of load balancers only says whom it must wait for.

// copyName is the node of the answer for a copy that a holder has. Its digits are those of the copy.
func copyName(holder, node string) string { return holder + "/" + node }

func isCopy(a standby.Answer) bool { return strings.Contains(a.Node, "/") }

// withCopies adds an answer for each copy, and an empty one for each load balancer that has left, and has not answered itself.
func withCopies(answers []standby.Answer) []standby.Answer {
	all := slices.Clone(answers)
	for _, a := range answers {
		var p struct {
			Copies    map[string]json.RawMessage
			Inherited []string
		}
		json.Unmarshal(a.Body, &p) // sumUp reports an error
		for _, node := range p.Inherited {
			all = slices.DeleteFunc(all, func(b standby.Answer) bool { return b.Node == node && b.Err == standby.ErrNotConnected })
			if !slices.ContainsFunc(all, func(b standby.Answer) bool { return b.Node == node }) {
				all = append(all, standby.Answer{Name: nameOf(node), Node: node, Body: []byte(`{"Totals":{}}`)})
			}
		}
		for _, node := range slices.Sorted(maps.Keys(p.Copies)) {
			all = append(all, standby.Answer{Name: nameOf(node), Node: copyName(a.Node, node), Body: p.Copies[node]})
		}
	}
	return all
}

// includedOf ends the reason of a missing node with what other answers have of its folder; empty: nothing.
func includedOf(node string, answers []standby.Answer) (text string) {
	for _, a := range answers {
		switch {
		case a.Err != nil || node == "" || a.Node == node || folderID(a.Node) != folderID(node):
		case isCopy(a):
			text = "; a peer has a part of its usage, which these numbers include, so do not add those of its folder"
		default:
			return "; but if it is now called " + a.Name + ", they lack nothing"
		}
	}
	return text
}

// askWithoutRepeats asks until each file counts in one answer.
func (k *Keeper) askWithoutRepeats(q *Query, ask func() []standby.Answer) (answers []standby.Answer) {
	const roundsMax = 4
	for range roundsMax {
		answers = ask()
		repeats := repeatsIn(answers, k.renames())
		if maps.EqualFunc(repeats, q.Repeats, slices.Equal) {
			return answers
		}
		q.Repeats = repeats
	}
	return append(answers, standby.Answer{Name: k.Name, Err: errors.New("copies of usage are moving between load balancers; try again")})
}

// copyAt is a file in an answer.
type copyAt struct {
	node  string
	total uint64
	isCut bool
}

// filesIn returns the files in some answers by folder and stem, the greatest copy first.
func filesIn(answers []standby.Answer) map[[2]string][]copyAt {
	all := map[[2]string][]copyAt{}
	for _, a := range answers {
		var p struct {
			Totals map[string]uint64
			Cut    map[string]bool
		}
		if a.Err != nil || json.Unmarshal(a.Body, &p) != nil { // sumUp reports that
			continue
		}
		for stem, total := range p.Totals {
			key := [2]string{folderOfFile(stem, a.Node), stem}
			all[key] = append(all[key], copyAt{a.Node, total, p.Cut[stem]})
		}
	}
	for _, copies := range all {
		slices.SortFunc(copies, func(a, b copyAt) int { return cmp.Or(cmp.Compare(b.total, a.total), strings.Compare(a.node, b.node)) })
	}
	return all
}

// repeatsIn returns Query.Repeats for some answers. Of the copies of a file, the greatest one counts.
func repeatsIn(answers []standby.Answer, renames map[string]string) map[string][]string {
	repeats, lastName := map[string][]string{}, func(c copyAt) string { return cmp.Or(renames[path.Base(c.node)], path.Base(c.node)) }
	for key, copies := range filesIn(answers) {
		for i, c := range copies {
			// Otherwise they are of two clones, which have each continued a journal that belongs to no process.
			if slices.ContainsFunc(copies[:i], func(greater copyAt) bool {
				return c.total == greater.total || c.isCut || isOfOneProcess(key[1]) || lastName(c) == lastName(greater)
			}) {
				repeats[c.node] = append(repeats[c.node], key[1])
			}
		}
	}
	for _, stems := range repeats {
		slices.Sort(stems)
	}
	return repeats
}

// mayBeCut returns part.Cut for the folder of a node. Who has the folder learns first of its restore.
func (k *Keeper) mayBeCut(node string, totals map[string]uint64) map[string]bool {
	cut, lost := map[string]bool{}, k.lostTimes(node)
	b, _ := k.Store.Balancer(node)
	for stem := range totals {
		if p, _ := periodOfStem(stem); slices.ContainsFunc(lost, p.overlaps) || node != k.Node && b.StoredAs != "" {
			cut[stem] = true
		}
	}
	return cut
}
