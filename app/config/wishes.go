package config

import (
	_ "embed" // for wishTable
	"slices"
	"strings"
)

//go:embed wishes.txt
var wishTable string

// wish is something that users want, and how to write it.
type wish struct {
	path    []string // of the key, such as limits and body; empty: there is nothing to write
	inBlock bool     // path begins at a service, and not at the top of the file
	example string   // YAML for the place where path begins; may be empty
	value   string   // says what the value is, if there is no example
	note    string   // a sentence that users need beside the key; may be empty
}

// phrase is one way to name a wish.
type phrase struct {
	wish   *wish
	words  []string
	joined string   // the words without gaps
	needs  []string // words of the value or the section
	isKey  bool     // it is the end of the path of a key
}

// readWishes returns the wishes of wishes.txt and their phrases.
func readWishes() (wishes []*wish, phrases []phrase) {
	for line := range strings.Lines(wishTable) {
		switch line[0] {
		case '#', '\n':
		case '\t':
			for text := range strings.FieldsSeq(line) {
				parts := strings.Split(text, "+")
				p := newPhrase(wishes[len(wishes)-1], parts[0])
				for _, need := range parts[1:] {
					if strings.ContainsAny(need, "@<~") {
						p.needs = append(p.needs, need)
					} else {
						p.needs = append(p.needs, nameWords(need)...)
					}
				}
				phrases = append(phrases, p)
			}
		default:
			columns := strings.Split(line+"|", "|")
			path, inBlock := strings.CutPrefix(strings.TrimSpace(columns[0]), ".")
			wishes = append(wishes, &wish{path: splitPath(path), inBlock: inBlock, example: strings.TrimSpace(columns[1]), note: strings.TrimSpace(columns[2])})
		}
	}
	return wishes, phrases
}

func splitPath(path string) []string {
	return strings.FieldsFunc(strings.ReplaceAll(path, "[]", ""), func(r rune) bool { return r == '.' })
}

func newPhrase(w *wish, name string) phrase {
	words := nameWords(name)
	return phrase{wish: w, words: words, joined: strings.Join(words, "")}
}

// allPhrases returns those of wishes.txt, and then those of all keys below root, the upper levels first.
func allPhrases(root *key) []phrase {
	type level struct {
		section *key
		wish    wish
		words   [][]string // of each name in the path
		isPlain bool       // no section up to here is a list, has a name of the user or requires a key
	}
	wishes, phrases := readWishes()
	inherited := root.child("services.defaults")
	levels := []level{{root.child("services.<service>"), wish{inBlock: true}, nil, true}, {root, wish{}, nil, true}}
	for ; len(levels) > 0; levels = levels[1:] {
		l := levels[0]
		isDomain := len(l.wish.path) > 0 && l.section.place() == "@service"
		for _, k := range l.section.keys() {
			if isDomain && inherited.find(k.name) != nil || l.section.name == "rules" && k.isFilter {
				continue // the service has it too
			}
			w := wish{path: slices.Concat(l.wish.path, []string{k.name}), inBlock: l.wish.inBlock}
			words := append(slices.Clip(l.words), nameWords(k.name))
			if k.isSection() && (w.inBlock || k.name != "services") {
				isPlain := l.isPlain && !k.isList && k.name[0] != '<' && k.name != "directory" && !slices.ContainsFunc(k.keys(), func(k *key) bool { return k.required })
				levels = append(levels, level{k, w, words, isPlain})
			}
			w.example, w.value = exampleOf(&w, wishes), k.valueName()
			if text, ok := k.tag.Lookup("default"); ok && w.example == "" && l.isPlain && !k.isList {
				w.example = strings.Join(w.path, ": {") + ": " + text + strings.Repeat("}", len(w.path)-1)
			}
			for from := len(words) - 1; from >= max(0, len(words)-3) && w.path[from][0] != '<'; from-- {
				end := slices.Concat(words[from:]...)
				phrases = append(phrases, phrase{wish: &w, words: end, joined: strings.Join(end, ""), isKey: true})
			}
		}
	}
	return phrases
}

// exampleOf returns an example in wishes that has the key of w; empty: there is none.
func exampleOf(w *wish, wishes []*wish) (example string) {
	for _, other := range wishes {
		switch {
		case other.inBlock != w.inBlock || len(other.path) == 0 || other.path[0] != w.path[0]:
		case slices.Equal(other.path, w.path):
			return other.example
		case example == "" && hasKeys(other.example, w.path):
			example = other.example
		}
	}
	return example
}

// hasKeys reports whether an example has the keys of a path.
func hasKeys(example string, path []string) bool {
	for i, name := range path {
		before, after, found := strings.Cut(example, name+": ")
		if name[0] == '<' {
			continue
		} else if !found || i > 0 && !strings.HasSuffix(before, "{") && !strings.HasSuffix(before, " ") {
			return false
		}
		example = after
	}
	return true
}

// isAt reports whether the key of w can stand in the section s or below it, and returns its path from there.
func (w *wish) isAt(s *key) (path []string, ok bool) {
	isStart := s.name == ""
	if w.inBlock {
		isStart = s.name == "rules" || s.place() == "@service" || s.name == "loadbalancer" && len(w.path) > 1 // it has timeouts too
	}
	for from := range w.path {
		if from == 0 && isStart || from > 0 && w.path[from-1] == s.name {
			k := s
			for _, name := range w.path[from:] {
				if k != nil {
					k = k.find(name)
				}
			}
			if k != nil {
				return w.path[from:], true
			}
		}
	}
	return nil, false
}

// isBelow reports whether the key of w is the key k of the section s, or inside it.
func (w *wish) isBelow(s, k *key) bool {
	path, ok := w.isAt(s)
	return ok && path[0] == k.name
}

// expected says what to write, for a user who is in the section s.
func (w *wish) expected(s *key) string {
	if len(w.path) == 0 {
		return "the file without it"
	}
	path, isHere := w.isAt(s)
	if !isHere {
		path = w.path
	}
	text := `"` + strings.Join(path, ".") + `"`
	if !isHere && w.inBlock && w.path[len(w.path)-1] != s.name {
		text += " in a service"
	}
	if w.example == "" {
		return text + " (" + w.value + ")"
	}
	return text + ", such as " + w.example
}

// explained returns a message with the note of w.
func (w *wish) explained(message string) string {
	if w.note == "" {
		return message
	}
	return message + " (" + w.note + ")"
}
