package admin

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"jetway/app/order"
	"jetway/internal/problem"
	"jetway/internal/text"
)

// ParseTokens parses lines of "TOKEN", "NAME TOKEN" or "NAME TOKEN read". With "read", the token cannot change anything.
func ParseTokens(text string) ([]operator, error) {
	var all []operator
	n := 0
	for line := range strings.Lines(text) {
		n++
		words := wordsOf(line)
		if len(words) == 0 {
			continue
		}
		t, secret := operator{name: fmt.Sprintf("token %d", len(all)+1), scope: order.ScopeAll}, secretOf(words)
		if len(words) > 1 {
			t.name = words[0]
		}
		switch {
		case len(words) > 3 || len(words) == 3 && words[2] != "read":
			return nil, problem.New(fmt.Sprintf("line %d is invalid", n), `"TOKEN", "NAME TOKEN" or "NAME TOKEN read"`)
		case len(t.name) >= 7 && strings.Trim(t.name, "<|>") == "":
			return nil, problem.New(fmt.Sprintf("line %d is the mark of a merge conflict", n), "only tokens")
		case isOfFailedTemplate(line, secret, len(words)):
			return nil, problem.New(fmt.Sprintf("line %d seems to have a name without its token, or a variable", n), "the token itself after the blank, or no blank")
		case len(secret) < tokenSizeMin:
			return nil, problem.New(fmt.Sprintf("line %d has a token of %d bytes", n, len(secret)), fmt.Sprintf("at least %d, such as those of jetway keygen admin", tokenSizeMin))
		case strings.ContainsFunc(secret, func(r rune) bool { return r < ' ' || r == 0x7f }):
			return nil, problem.New(fmt.Sprintf("line %d has a control character, which no client can send", n), "a token such as those of jetway keygen admin")
		case whyNoToken(words) != "":
			continue
		case len(all) == tokensMax:
			return nil, fmt.Errorf("it contains more than %d tokens", tokensMax)
		}
		if len(words) == 3 {
			t.scope = order.ScopeRead
		}
		t.token = sha256.Sum256([]byte(secret))
		all = append(all, t)
	}
	if len(all) == 0 {
		if notes := TokenNotes(text); notes != nil {
			return nil, problem.New("it "+problem.Of(notes[0]).What, problem.Of(notes[0]).Want)
		}
		return nil, errors.New("it contains no token")
	}
	return all, nil
}

// FirstToken returns the one that commands send; empty: there is none.
func FirstToken(text string) string {
	for line := range strings.Lines(text) {
		if words := wordsOf(line); len(words) > 0 && whyNoToken(words) == "" {
			return secretOf(words)
		}
	}
	return ""
}

// TokenNotes describes the lines of a valid file that are ignored, or that may not be meant as a token.
func TokenNotes(text string) (notes []error) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		note := func(what string) {
			notes = append(notes, problem.New(fmt.Sprintf("has in line %d %s", n, what), `"NAME TOKEN" with a token from "jetway keygen admin", or # before other text`))
		}
		switch words := wordsOf(line); {
		case len(words) == 0:
		case whyNoToken(words) != "":
			note(whyNoToken(words) + ", so that line is ignored")
		case len(words) < 3 && regexp.MustCompile(`(?i)[,;:|=]["']?read([-_]?only)?["',;]*$`).MatchString(secretOf(words)):
			note(`a token that ends with "read" without a blank before it, so it has all rights`)
		case isWords(secretOf(words)):
			note("plain words, which count as a token")
		case words[0][0] == ';' || strings.HasPrefix(words[0], "//") && len(words[0]) != 44: // that of "jetway keygen"
			note("a token that begins like a comment, and still counts")
		}
	}
	return notes
}

// wordsOf returns those of a line; none for a comment. A token can begin like one, so only "#" hides a single word.
func wordsOf(line string) []string {
	words := strings.Fields(line)
	if len(words) == 0 || words[0][0] == '#' || len(words) > 1 && text.IsComment(strings.Join(words, " ")) {
		return nil
	}
	return words
}

func secretOf(words []string) string { return words[min(len(words), 2)-1] }

// whyNoToken names what anyone can guess, and so must let nobody in; empty: it can be a token.
func whyNoToken(words []string) string {
	switch secret := secretOf(words); {
	case !strings.ContainsFunc(secret, isLetterOrDigit):
		return "a divider"
	case regexp.MustCompile(`[\pL\d]@([\pL\d-]+\.)+(\p{Ll}{2,}|\p{Lu}{2,})[>)\]"',;:.]*$`).MatchString(secret):
		return "an e-mail address in place of a token"
	case len(words) > 1 && isGenerated(words[0]) && isWords(secret):
		return "a token before its name"
	}
	return ""
}

func isLetterOrDigit(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// isGenerated reports whether a text has the form of "jetway keygen", "openssl rand" or "uuidgen".
func isGenerated(s string) bool {
	return regexp.MustCompile(`^([A-Za-z0-9+/]{22,}=+|[0-9a-fA-F-]{32,})$`).MatchString(s)
}

// isWords reports whether most of a text can be spoken, or repeats a few characters. Random texts rarely are so, and get only a warning.
func isWords(s string) bool {
	spoken, all, kinds := 0, 0, map[rune]bool{}
	for _, r := range s {
		if kinds[r] = true; isLetterOrDigit(r) {
			all++
		}
	}
	consonantRuns := regexp.MustCompile(`(?i)[b-df-hj-np-tv-xz]+`)
	for _, word := range regexp.MustCompile(`\p{Lu}?\p{Ll}{2,}|\p{Lu}{3,}|\p{Lo}+`).FindAllString(s, -1) {
		size, consonants := utf8.RuneCountInString(word), consonantRuns.FindAllString(word, -1)
		if size >= 3 && 4*len(strings.Join(consonants, "")) <= 3*size && !slices.ContainsFunc(consonants, func(run string) bool { return len(run) > 4 }) || word[0] >= utf8.RuneSelf {
			spoken += size
		}
	}
	return !isGenerated(s) && (len(kinds) <= 4 || 10*spoken >= 7*all)
}

// isOfFailedTemplate reports whether a line has a variable in place of its token, or only a name and the blank after it.
func isOfFailedTemplate(line, secret string, words int) bool {
	isName := strings.Trim(secret, "abcdefghijklmnopqrstuvwxyz-_.@") == "" || len(secret) < 32 && strings.ContainsAny(secret, "-_.@")
	variable, hasDollar := strings.CutPrefix(strings.Trim(secret, `"'`), "$")
	hasOneCase := variable == strings.ToUpper(variable) || variable == strings.ToLower(variable)
	isBare := hasOneCase && strings.Contains(variable, "_") && strings.Trim(strings.ToLower(variable), "(abcdefghijklmnopqrstuvwxyz0123456789_)") == ""
	return hasDollar && (isBare || strings.HasPrefix(variable, "{") && strings.HasSuffix(variable, "}")) ||
		words == 1 && isName && (strings.Contains(line, secret+" ") || strings.Contains(line, secret+"\t"))
}
