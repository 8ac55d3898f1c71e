package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"jetway/proxy/filter"
)

// rewrite is that directive of a configuration-snippet, if it ends the search: it redirects, or it has the flag break.
type rewrite struct {
	pattern, target string
	status          string // empty: the pods get the target
}

func (s *snippet) addRewrite(d directive) error {
	if len(d.words) < 3 || len(d.words) > 4 {
		return notSupported(d)
	}
	r, flag := rewrite{pattern: withEndOfPCRE(cmp.Or(d.words[1], "^")), target: d.words[2]}, strings.Join(d.words[3:], "")
	isURL := strings.HasPrefix(r.target, "http://") || strings.HasPrefix(r.target, "https://") || strings.HasPrefix(r.target, "$scheme")
	switch {
	case flag == "permanent":
		r.status = "301"
	case flag == "redirect", isURL && (flag == "" || flag == "last" || flag == "break"):
		r.status = "302"
	case flag != "break": // nginx would look for another location
		return errors.New("rewrite needs the flag break, redirect or permanent")
	}
	if err := checkMatch(&filter.Match{Regex: r.pattern}); err != nil {
		return fmt.Errorf("rewrite is wrong: %w", err)
	}
	if s.status == 0 {
		s.rewrites = append(s.rewrites, r)
	}
	return nil
}

// onlyRewrites is the place of the requests that no path has, if only those that a rewrite matches are taken.
const onlyRewrites = "rewrite"

// rewritesAtRoot reports whether a rewrite can redirect requests that no path has, as in ingress-nginx.
func (p *parsedIngress) rewritesAtRoot() bool {
	return p.dialect != nil && slices.ContainsFunc(p.location.and(p.dialect.location).rewrites, func(r rewrite) bool { return r.status != "" })
}

// addRewritten gives a path a variant for each rewrite. They come before its own redirect and rewrite-target. host is for the pods.
func (p *parsedIngress) addRewritten(in *ingress, path *parsedPath, own *snippet, host string) (err error) {
	v := variablesOf(in, path)
	for _, r := range own.rewrites {
		one := *path
		one.match.Also, one.rewritten, one.filters.Redirect, one.filters.Respond = r.pattern, nil, nil, nil
		target, dropsQuery := strings.CutSuffix(withGroups(v.replaceIn(r.target), groupsOf(filter.Match{Regex: r.pattern})), "?")
		switch {
		case r.status != "" && (dropsQuery || !strings.Contains(target, "?")):
			if one.filters.Redirect, err = parseRedirect(target, r.status, !dropsQuery); err != nil {
				return fmt.Errorf("rewrite is wrong; expected %w", err)
			}
		case r.status != "":
			return fmt.Errorf("rewrite to %.60q is not supported, because a redirect cannot join two queries; a ? at its end drops that of the client", r.target)
		case dropsQuery, hasVariable(target):
			return fmt.Errorf("rewrite to %.60q is not supported", r.target)
		case path.backend == nil:
			one.filters.Respond = &filter.Respond{Status: 404}
		default:
			one.filters.URLRewrite = &filter.URLRewrite{Path: filter.NewPath{Full: target}, Hostname: host}
		}
		if err = cmp.Or(p.addForwardAuth(&one.filters, in, path.host, v, own.input), one.check()); err != nil {
			return err
		}
		path.rewritten = append(path.rewritten, one)
	}
	return nil
}

// withRewrites returns the variants of a path, and last the path itself.
func (path *parsedPath) withRewrites(s pathState) (list []*parsedPath) {
	for i := 0; i < len(path.rewritten) && !s.refused; i++ {
		list = append(list, &path.rewritten[i])
	}
	if path.path == onlyRewrites {
		return list
	}
	return append(list, path)
}
