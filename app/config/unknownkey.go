package config

import (
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/value"
)

// This file says what the user may have meant with a key or value that Jetway does not know. wishes.txt has the words.

const (
	keysShownMax = 8    // largest number of keys that a message lists
	guessesMax   = 1000 // for one file, because each compares thousands of phrases
)

// How well a phrase fits. The words of a phrase and its conditions add less than one step.
const (
	fitsNot       = iota * 100
	fitsPartly    // the name has more words, or the key has
	fitsWithTypo  // one letter differs
	fitsAsKey     // the name is that of a key in some section
	fitsExactly   // the name is a phrase of wishes.txt
	fitsWithValue // and the phrase has conditions
)

// guess is the wish that fits a name best.
type guess struct {
	*wish
	fit int
}

// guess returns what a name and its value n may mean in the section s.
func (d *decoder) guess(s *key, name string, n *yaml.Node) (best guess) {
	if d.guesses++; d.keys == nil || d.guesses > guessesMax {
		return best
	}
	if d.phrases == nil {
		d.phrases = allPhrases(d.keys)
	}
	words, place := nameWords(name), s.place()
	facts := append(valueWords(n), place)
	forms := [][]string{words, withoutFillers(words)}
	if !s.isLevel() { // read in timeouts is a read_timeout
		forms = append(forms, slices.Concat(nameWords(s.name), forms[1]))
	}
	for i, form := range forms {
		joined := strings.Join(form, "")
		for _, p := range d.phrases {
			fit := p.fit(form, joined)
			if fit == fitsNot || !hasAll(facts, p.needs) {
				continue
			}
			path, isHere := p.wish.isAt(s)
			isSection := len(p.wish.path) > 0 && p.wish.path[len(p.wish.path)-1] == s.name
			switch {
			case fit < fitsWithTypo && slices.Contains(p.needs, place):
				continue
			case p.isKey && len(p.words) == 1 && len(p.wish.path) > 2 && p.wish.inBlock && len(path) != 1: // such as name
				continue
			case isHere && s.name != "" && (len(path) == 1 || len(p.words) > 1 || !p.isKey || !s.isLevel()):
				fit += 2
			case s.isLevel(), slices.Contains(p.needs, place):
			case i == 2 && !isSection && hasAll(p.words, nameWords(s.name)) && (len(p.words) > 1 || len(p.needs) == 0 && !p.isKey):
			case i == 2 && isSection && fit >= fitsAsKey:
			default: // in a section such as health, headers are not those of requests
				continue
			}
			if p.wish.example != "" {
				fit++ // it is an everyday key
			}
			if len(p.needs) > 0 && fit >= fitsExactly {
				fit += fitsWithValue - fitsExactly
			}
			if fit += 5*len(p.needs) - i%2*3; fit > best.fit {
				best = guess{p.wish, fit}
			}
		}
	}
	return best
}

// fit says how well p fits a name with these words.
func (p *phrase) fit(words []string, joined string) int {
	within, around := hasAll(words, p.words), hasAll(p.words, words)
	switch {
	case len(words) == 0 || len(p.words) == 0:
	case joined == p.joined || within && around:
		if p.isKey {
			return fitsAsKey + 10
		} else if joined != p.joined {
			return fitsExactly + 6
		}
		return fitsExactly + 10
	case len(joined) >= 6 && joined[0] == p.joined[0] && max(len(joined)-len(p.joined), len(p.joined)-len(joined)) <= 1 && value.Distance(joined, p.joined) == 1:
		return fitsWithTypo + 10
	case within && !slices.ContainsFunc(p.words, func(w string) bool { return len(w) > 2 && !isFiller(w) }):
	case within && (!p.isKey || len(p.words) > 1 || len(p.wish.path) == 1) && (2*len(p.words) >= len(words) || words[0] == p.words[0]):
		first := 0 // it names the subject, as in cache_key
		if strings.HasPrefix(joined, p.joined) {
			first = 12
		}
		return fitsPartly + 10*min(len(p.words), 5) + first
	case around && len(words) > 1 && len(p.words) == len(words)+1:
		return fitsPartly + 10*min(len(words), 5) - 1
	}
	return fitsNot
}

// place returns the condition of wishes.txt for the section s.
func (s *key) place() string {
	switch {
	case s.name == "":
		return "@top"
	case s.find("balance") != nil:
		return "@service"
	}
	return "@" + s.name
}

// isLevel reports whether users try keys of any subject in the section s.
func (s *key) isLevel() bool {
	return slices.Contains([]string{"@top", "@service", "@loadbalancer", "@listeners", "@rules", "@membership", "@tenants"}, s.place())
}

// unknownKey reports a key that the section s does not have. n is its value.
func (d *decoder) unknownKey(s *key, name, n *yaml.Node) {
	message := fmt.Sprintf("key %s is unknown in %s", quote(name.Value), s.title())
	g := d.guess(s, name.Value, n)
	own, beatenBy := ownKeys(s, name.Value)
	switch {
	case g.fit >= beatenBy:
		d.problem(name, g.explained(message), g.expected(s))
	case len(own) > 0:
		d.problem(name, message, d.expectedKeys(s, own))
	default:
		d.problem(name, message, d.anyKey(s, name.Value))
	}
	if g.fit == fitsNot && len(own) == 0 && s.isLevel() || isContainer(name.Value) {
		d.keysInside(s, name.Value, n, map[*wish]bool{g.wish: true})
	}
}

// ownKeys returns the keys of s that look like name. A guess must fit as well as beatenBy to count more.
func ownKeys(s *key, name string) (names []string, beatenBy int) {
	var similar, longer []string
	words := keyWords(name)
	for _, k := range s.keys() {
		own := keyWords(k.name)
		if strings.TrimSuffix(strings.Join(words, ""), "s") == strings.TrimSuffix(strings.Join(own, ""), "s") {
			return []string{k.name}, fitsWithValue
		}
		if isTypo(words, own) {
			similar = append(similar, k.name)
		}
		if len(words) > 0 && hasAll(own, words) {
			longer = append(longer, k.name)
		}
	}
	if near := value.Nearest(name, similar); near != "" {
		return []string{near}, fitsAsKey
	}
	if len(longer) == 0 || len(longer) > 3 {
		return nil, fitsPartly
	}
	return longer, fitsExactly
}

// expectedKeys names keys of the section s, and a single one with an example.
func (d *decoder) expectedKeys(s *key, names []string) string {
	if example := d.exampleOf(s, names[0]); len(names) == 1 && example != "" {
		return quote(names[0]) + ", such as " + example
	}
	return `"` + strings.Join(names, `" or "`) + `"`
}

// exampleOf returns an example for a key of the section s; empty: there is none. Call it after guess.
func (d *decoder) exampleOf(s *key, name string) string {
	for _, p := range d.phrases {
		if p.isKey && p.wish.path[len(p.wish.path)-1] == name {
			if path, _ := p.wish.isAt(s); len(path) == 1 {
				return p.wish.example
			}
		}
	}
	return ""
}

// anyKey says what is expected in the section s if nothing looks like name.
func (d *decoder) anyKey(s *key, name string) string {
	var known []string
	for _, k := range s.keys() {
		known = append(known, k.name)
	}
	if d.keys == nil { // a file of tenants or of a member has no other sections, and the reference lacks its keys
		return "one of " + strings.Join(known, ", ")
	}
	switch places := placesOfKey(d.keys, "", name); {
	case len(known) <= keysShownMax && len(places) != 1, len(known) <= 2*keysShownMax && !s.isLevel():
		return "one of " + strings.Join(known, ", ")
	case len(places) > 0:
		slices.SortStableFunc(places, func(a, b string) int { return strings.Count(a, ".") - strings.Count(b, ".") })
		return "it in another section, such as " + places[0]
	}
	return "one of " + strings.Join(known[:3], ", ") + " and the other keys that docs/configuration.md lists for this section"
}

// placesOfKey returns the sections below s that have a key.
func placesOfKey(s *key, path, name string) (places []string) {
	for _, k := range s.keys() {
		if k.name == name && path != "" {
			places = append(places, path)
		}
		places = append(places, placesOfKey(k, strings.TrimPrefix(path+"."+k.name, "."), name)...)
	}
	return places
}

// explainValue improves the problem that the key k of the section s has with its value n. It is the
// right value for another key, or else it needs an example.
func (d *decoder) explainValue(s, k *key, n *yaml.Node, p *Problem) {
	isElement := k.isList && strings.HasPrefix(p.Message, "found ") && strings.HasSuffix(p.Message, " of "+quote(k.name))
	if !isElement && (p.Line != n.Line || p.Column != n.Column || strings.HasPrefix(p.Message, "key ")) {
		return // the problem is in a part of the value
	}
	isShape := strings.HasPrefix(p.Message, "found ") && k.isSection()
	if !isShape && !strings.Contains(wishTable, k.name+"+") {
		return
	}
	g := d.guess(s, k.name, n)
	switch example := d.exampleOf(s, k.name); {
	case g.fit >= fitsWithValue && len(g.path) > 0 && !g.isBelow(s, k):
		p.Message, p.Expected = g.explained(p.Message), g.expected(s)
	case example != "" && (isShape || g.fit >= fitsWithValue):
		if g.fit >= fitsWithValue && strings.HasPrefix(g.example, k.name+": ") { // a key can have several wishes
			example = g.example
		}
		expected, _, _ := strings.Cut(p.Expected, ", such as ")
		p.Expected = expected + ", such as " + example
	}
}
