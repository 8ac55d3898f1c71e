package usage

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"jetway/app/standby"
)

// One file can be in several answers: in a folder and its clone, or in a folder and the copy that an heir has under another name.
// The list cannot always tell, because restores and clocks change its times. So a bill compares the files themselves.

// askWithoutRepeats asks until each file counts in one answer.
func (k *Keeper) askWithoutRepeats(q *Query, ask func() []standby.Answer) (answers []standby.Answer) {
	const roundsMax = 4
	for range roundsMax {
		answers = ask()
		repeats := repeatsIn(answers)
		if maps.EqualFunc(repeats, q.Repeats, slices.Equal) {
			return answers
		}
		q.Repeats = repeats
	}
	return append(answers, standby.Answer{Name: k.Name, Err: errors.New("copies of usage are moving between load balancers; try again")})
}

// repeatsIn returns Query.Repeats for some answers. Of the copies of a file, the greatest one counts.
func repeatsIn(answers []standby.Answer) map[string][]string {
	type copyAt struct {
		node  string
		total uint64
		isCut bool
	}
	all := map[[2]string][]copyAt{} // by folder and stem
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
	repeats := map[string][]string{}
	for key, copies := range all {
		slices.SortFunc(copies, func(a, b copyAt) int { return cmp.Or(cmp.Compare(b.total, a.total), strings.Compare(a.node, b.node)) })
		for i, c := range copies[1:] {
			// Otherwise they are of two clones with release 0.3.0, in which no process has journals of its own.
			if stem := key[1]; c.total == copies[i].total || c.isCut || isOfOneProcess(stem) {
				repeats[c.node] = append(repeats[c.node], stem)
			}
		}
	}
	for _, stems := range repeats {
		slices.Sort(stems)
	}
	return repeats
}

// cutByRestore returns part.Cut for the folder of a node. Who has the folder learns first of its restore.
func (k *Keeper) cutByRestore(node string, totals map[string]uint64) map[string]bool {
	cut, lost := map[string]bool{}, k.lostTimes(node)
	for stem := range totals {
		if p, _ := periodOfStem(stem); slices.ContainsFunc(lost, p.overlaps) {
			cut[stem] = true
		}
	}
	return cut
}
