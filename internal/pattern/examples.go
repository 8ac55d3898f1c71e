package pattern

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// examplesMax limits the result of Examples.
const examplesMax = 32

// Examples returns short texts for the alternatives of an expression. groups has the texts for some of its groups, by number.
// It ignores anchors, so not all of them need match.
func Examples(expr string, groups map[int]string) []string {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil
	}
	return examples(tree, groups)
}

func examples(re *syntax.Regexp, groups map[int]string) (list []string) {
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase != 0 {
			return []string{strings.ToLower(string(re.Rune))}
		}
		return []string{string(re.Rune)}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"x"}
	case syntax.OpCharClass:
		for _, c := range "x1" {
			if intersect(re.Rune, []rune{c, c}) {
				return []string{string(c)}
			}
		}
		for i := 1; i < len(re.Rune); i += 2 {
			list = append(list, string(re.Rune[i]))
		}
	case syntax.OpCapture:
		if text, ok := groups[re.Cap]; ok {
			return []string{text}
		}
		return examples(re.Sub[0], groups)
	case syntax.OpStar, syntax.OpQuest, syntax.OpPlus, syntax.OpRepeat:
		if re.Op != syntax.OpPlus && re.Min == 0 {
			list = []string{""}
		}
		for _, text := range examples(re.Sub[0], groups) {
			list = append(list, strings.Repeat(text, max(re.Min, 1)))
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			list = append(list, examples(sub, groups)...)
		}
	default: // a sequence, or an anchor, which has no parts
		list = []string{""}
		for _, sub := range re.Sub {
			var longer []string
			for _, end := range examples(sub, groups) {
				for _, begin := range list {
					longer = append(longer, begin+end)
				}
			}
			list = longer[:min(len(longer), examplesMax)]
		}
	}
	return slices.Clip(list[:min(len(list), examplesMax)])
}

// Expand returns a template with the groups that an expression finds in a text, in place of $1 to $9. It compiles the expression
// each time. ok is false if that does not match.
func Expand(expr, text, template string) (_ string, ok bool) {
	re, err := regexp.Compile(expr)
	if err != nil {
		return "", false
	}
	groups := re.FindStringSubmatch(text)
	var pairs []string
	for i := 1; i < min(len(groups), 10); i++ {
		pairs = append(pairs, "$"+string(rune('0'+i)), groups[i])
	}
	return strings.NewReplacer(pairs...).Replace(template), groups != nil
}
