package filter

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"jetway/internal/problem"
	"jetway/tenant"
)

// This file puts the groups of a rule's path_regex, $1 to $9, into a new path or query.

// groupUser is the settings of a filter that can have groups.
type groupUser interface{ textWithGroups() string }

func (s *Redirect) textWithGroups() string   { return s.URL + s.Path.Full + s.Template }
func (s *URLRewrite) textWithGroups() string { return s.Path.Full }

// groupAt returns the number of the group at text[i]; 0: there is none.
func groupAt(text string, i int) int {
	if text[i] == '$' && i+1 < len(text) && text[i+1] >= '1' && text[i+1] <= '9' {
		return int(text[i+1] - '0')
	}
	return 0
}

// lastGroup returns the highest number of a group in text; 0: it has none.
func lastGroup(text string) (n int) {
	for i := range len(text) {
		n = max(n, groupAt(text, i))
	}
	return n
}

// checkGroups requires that filters use at most this number of groups.
func checkGroups(entries []Entry, groups int) error {
	for _, e := range entries {
		if user, ok := e.Settings.(groupUser); ok {
			if n := lastGroup(user.textWithGroups()); n > groups {
				return problem.New(fmt.Sprintf("%s has $%d, but no path_regex has this group", e.Key, n), "a rule whose path_regex has it, in parentheses, or %24 for a dollar sign")
			}
		}
	}
	return nil
}

// group is a part of the path as the client has spelled it. So nothing is decoded twice.
type group struct {
	text    []byte
	isLast  bool // it reaches the end of the path, and has the last parameters
	isEmpty bool // without these
}

// groups returns the groups of the rule, from index 1.
func (x *Exchange) groups() (list [10]group) {
	if x.rule == nil || x.rule.regex == nil && x.rule.also == nil {
		return list
	}
	regex, path := cmp.Or(x.rule.also, x.rule.regex), x.normalize(x.Path)
	at := regex.FindGroups(path)
	if len(at) == 0 { // a guard also takes a last slash
		at = regex.FindGroups(bytes.TrimSuffix(path, []byte("/")))
	}
	for i := range min(len(at)/2, len(list)-1) {
		list[1+i] = group{tenant.SentPart(x.Path, at[2*i], at[2*i+1]), at[2*i+1] == len(path), at[2*i] == at[2*i+1]}
	}
	return list
}

// withGroups returns a path and a query with the groups in their places. The path begins with one slash, and the
// text of a group stays one value in the query.
func (x *Exchange) withGroups(path, query string) (_, _ string) {
	if lastGroup(path)+lastGroup(query) == 0 {
		return path, query
	}
	groups := x.groups()
	fill := func(text string, write func(*strings.Builder, []byte)) string {
		var b strings.Builder
		afterLast := -1 // where text goes on after a group with the last parameters
		for i := 0; i < len(text); i++ {
			if n := groupAt(text, i); n > 0 {
				if !groups[n].isEmpty || i != afterLast { // in (/)(.*), both can have them
					write(&b, groups[n].text)
				}
				if groups[n].isLast || i == afterLast && groups[n].isEmpty {
					afterLast = i + 2
				}
				i++
			} else {
				b.WriteByte(text[i])
			}
		}
		return b.String()
	}
	if path != "" {
		path = "/" + strings.TrimLeft(fill(path, func(b *strings.Builder, group []byte) { b.Write(group) }), "/")
	}
	return path, fill(query, func(b *strings.Builder, group []byte) {
		for _, c := range group {
			if strings.IndexByte("&+=;", c) >= 0 {
				fmt.Fprintf(b, "%%%X", c)
			} else {
				b.WriteByte(c)
			}
		}
	})
}
