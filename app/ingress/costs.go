package ingress

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"jetway/internal/pattern"
	"jetway/proxy/filter"
)

// This file keeps one object from using up the memory, and from delaying the changes of all others. Aliases, rewrites, snippets
// and repetitions multiply each other, so the cost is estimated before any rule is made.

// Prices are in bytes. What takes much time has a price too.
const (
	costMax     = 64 << 20 // of one object
	closingMax  = 8 << 20  // of the paths that are closed one by one: on the hosts of an Ingress, and again on their aliases
	rulePrice   = 4 << 10
	hostPrice   = 1 << 10
	headerPrice = 256
	stepPrice   = 100 // of a regular expression
	rangePrice  = 40
	memberPrice = 3 << 10
)

// tooCostly is the fault of an object. why names what is large in it.
func tooCostly(kind, why string) *fault {
	return faultf("Refused", "the %s is not served: its rules would need more than %d MiB, because of %s", kind, costMax>>20, why).remedy("split it into several objects")
}

func priceOfText(text string) int64 { return int64(4*len(text) + strings.Count(text, "$")<<11) }

// priceOfParsing returns that of the parts of a regular expression that are slow to read, however few steps they have: classes
// of Unicode, and ranges whose letters are folded one by one.
func priceOfParsing(expr string) int64 {
	sum := int64(strings.Count(expr, `\p`)+strings.Count(expr, `\P`)) << 14
	_, classes, _ := strings.Cut(expr, "[")
	for after := range strings.SplitSeq(classes, "-") {
		last, _ := utf8.DecodeRuneInString(after + " ")
		if digits, ok := strings.CutPrefix(after, `\x{`); ok {
			digits, _, _ = strings.Cut(digits, "}")
			n, _ := strconv.ParseInt(digits, 16, 32) // after an error, the expression is refused at once
			last = rune(n)
		}
		if last >= utf8.RuneSelf {
			sum += 8 * int64(min(last, 1<<17))
		}
	}
	return sum
}

func isSlowToParse(text string) bool { return priceOfParsing(text) > costMax/4 }

func priceOfPattern(expr string) int64 {
	steps := len(expr)
	if strings.Contains(expr, "{") && !isSlowToParse(expr) { // only repetitions have many more steps than characters
		if p, err := pattern.Compile(expr); err == nil {
			steps = max(steps, p.Size())
		}
	}
	return int64(steps)*stepPrice + priceOfParsing(expr)
}

// price returns what each path pays for the directives, without locations and rewrites.
func (s *snippet) price() int64 {
	sum := priceOfText(s.text) + int64(len(s.access))*rangePrice
	for _, h := range slices.Concat[[]filter.Header](s.request, s.input, s.hidden, s.expires, s.added, s.set) {
		sum += headerPrice + priceOfText(h.Name) + priceOfText(h.Value)
	}
	return sum
}

// priceOfAnnotations returns what each path pays for them. Snippets, aliases and source ranges are counted as they are used.
func priceOfAnnotations(all map[string]string) (sum int64) {
	for name, text := range all {
		if sum += int64(len(name)); strings.HasPrefix(name, nginxPrefix) && !containsOneOf(name, "-snippet", "list", "server-alias") {
			sum += priceOfText(text)
		}
	}
	return sum
}

// prices is those of an Ingress.
type prices struct {
	total    int64
	why      string // the largest part of total
	rules    []rulePrices
	perPath  int64 // the highest for the filters of a path
	variants int64 // the rules for each path
}

// rulePrices is for a rule of an Ingress, on one host.
type rulePrices struct {
	paths int64 // without filters
	serverPrices
}

type serverPrices struct {
	perPath                 int64
	locations, theirFilters int64
	start                   string // of all locations
}

// pricesOf estimates what parsePaths would make.
func (p *parsedIngress) pricesOf(in *ingress, all []traits) prices {
	own := p.location.and(nil)
	if p.dialect != nil {
		own = own.and(p.dialect.location)
	}
	var rules, patterns, filters, repeated, rewrites int64
	for _, r := range own.rewrites {
		rewrites += priceOfPattern(r.pattern) + priceOfText(r.target)
	}
	servers, seen, base := map[*snippet]serverPrices{}, map[string]bool{}, p.priceOfFilters()+own.price()
	hasRoot := in.Spec.DefaultBackend != nil || p.respondsAtRoot() || p.rewritesAtRoot()
	c := prices{rules: make([]rulePrices, len(all)), variants: int64(1 + len(own.rewrites))}
	for i, t := range all {
		s, known := servers[t.server]
		if !known {
			s = p.pricesOfServer(t)
			servers[t.server] = s
		}
		r := &in.Spec.Rules[i]
		n, steps := int64(len(r.HTTP.Paths)), priceOfPaths(r.HTTP.Paths, t.regex || p.regex, costMax-patterns)
		c.rules[i], c.perPath = rulePrices{n*rulePrice + steps, s}, max(c.perPath, base+s.perPath)
		var ofHost, locations int64
		if !seen[r.Host] {
			seen[r.Host], ofHost, locations = true, hostPrice, s.locations+s.theirFilters
			if hasRoot {
				n++
			}
			if _, isListed := p.tlsOf[r.Host]; !isListed { // see addTLS
				ofHost += 8 * int64(len(in.Spec.TLS)+len(p.tlsOf))
			}
		}
		ofFilters := n * (base + s.perPath)
		rules, patterns, filters = rules+n*rulePrice+ofHost, patterns+steps, filters+ofFilters+locations
		paths := min(n*rulePrice+steps+ofFilters, 2*costMax)
		rewritten := min(paths*(c.variants-1)+n*rewrites, 2*costMax)
		repeated += rewritten + (paths+rewritten+ofHost+locations)*int64(len(t.aliases))
	}
	c.total = rules + patterns + filters + repeated
	switch max(rules, patterns, filters, repeated) {
	case rules:
		c.why = "its many hosts and paths"
	case patterns:
		c.why = "its long paths or regular expressions"
	case filters:
		c.why = "its annotations and snippets, which each host and path has again"
	default:
		c.why = "server-alias or rewrite, of which each one repeats all paths"
	}
	return c
}

// priceOfFilters returns what each path pays for the annotations, except for the snippets of locations and servers.
func (p *parsedIngress) priceOfFilters() int64 {
	sum := p.price + p.authSnippet.and(nil).price()
	if p.authURL != "" {
		sum += rulePrice
	}
	if blocked := cmp.Or(p.dialect, new(dialect)).blocked; p.rangeOrLogin || p.deny != nil && blocked != nil { // otherwise all paths share the lists
		sum += int64(len(p.allow)+len(p.deny)+len(blocked)) * rangePrice
	}
	return sum
}

func (p *parsedIngress) pricesOfServer(t traits) serverPrices {
	list := p.locationsOn(t)
	s := serverPrices{perPath: p.serverOf(t).price(), start: startOfLocations(list)}
	for i := range list {
		s.locations, s.theirFilters = s.locations+rulePrice+priceOfPattern(list[i].path), s.theirFilters+list[i].price()+s.perPath
	}
	return s
}

// priceOfPaths returns that of their texts. It reads no more expressions than are worth limit.
func priceOfPaths(paths []ingressPath, arePatterns bool, limit int64) (sum int64) {
	for i := range paths {
		switch path := paths[i].Path; {
		case !arePatterns:
			sum += int64(len(path)) * stepPrice // the pattern of a neighbour makes it one, too
		case sum > limit:
			return sum + closingMax + 1
		default:
			sum += priceOfPattern(path)
		}
	}
	return sum
}

// costOfCanary returns what a canary adds to an Ingress: about two rules for each of those that they share.
func costOfCanary(canary, main *parsedIngress) int64 {
	by, n := canary.canary, int64(len(canary.paths))
	if by.header+by.cookie == "" {
		return 0
	}
	return main.prices.variants * (2*(canary.prices.total+n*main.prices.perPath) + n*by.price)
}

// closing is the paths of an Ingress that are only there to keep requests from wider ones.
type closing struct {
	spent  map[bool]int64    // by whether it is for an alias
	starts map[string]string // for each host without such paths: how all of them would begin
}

// affords takes a price from what may be spent on closing.
func (c *closing) affords(price int64, isAlias bool) bool {
	if c.spent[isAlias]+price > closingMax {
		return false
	}
	if c.spent == nil {
		c.spent = map[bool]int64{}
	}
	c.spent[isAlias] += price
	return true
}

// include notes that a host has paths with this start, which get no rules of their own.
func (c *closing) include(host, start string) {
	if c.starts == nil {
		c.starts = map[string]string{}
	}
	if before, ok := c.starts[host]; ok {
		start = commonStart(before, start)
	}
	c.starts[host] = start
}

// commonStart returns at most 32 plain characters with which both texts begin.
func commonStart(a, b string) string {
	n := 0
	for n < min(len(a), len(b), 32) && a[n] == b[n] && a[n] != '%' && a[n] < utf8.RuneSelf {
		n++
	}
	return a[:n]
}

func startOfPaths(paths []ingressPath) (start string) {
	for i := range paths {
		own := strings.TrimRight(strings.ToLower(certainStart(paths[i].Path)), "/")
		if i == 0 {
			start = own
		}
		start = commonStart(start, own)
	}
	return start
}

func startOfLocations(list []location) (start string) {
	for i := range list {
		if i == 0 {
			start = list[i].start()
		}
		start = commonStart(start, list[i].start())
	}
	return start
}

// closeStarts adds one refused path for all that a host lacks. It takes requests from others only if that keeps a guard.
func (p *parsedIngress) closeStarts(in *ingress, starts map[string]string) {
	for _, host := range slices.Sorted(maps.Keys(starts)) {
		expr := "(?i)^" + regexp.QuoteMeta(starts[host])
		one := parsedPath{place: place{host: host, path: "all of " + in.Key()}, origin: "Ingress " + in.Key() + ", all paths", match: filter.Match{Also: expr}, rank: rankRoot + 1, refused: true, isOpen: true}
		if p.guardsPaths() || p.redirectURL != "" || p.server != nil && p.server.locations != nil {
			one.match, one.rank = filter.Match{Regex: expr}, rankSnippet
		}
		p.paths = append(p.paths, one)
	}
}

// payForPods lets an object pay for a new backend, unless that is the first one of its Service. With a fault, it cannot have it.
func (t *translation) payForPods(owner *metadata, key string) *fault {
	if !t.hasBackend[key] {
		t.hasBackend[key] = true
		return nil
	}
	sum := t.paidForPods[owner]
	for _, slice := range t.slices[key] {
		sum += int64(len(slice.Endpoints)) * memberPrice
	}
	if sum > costMax {
		return tooCostly("backend "+key, "its ports and filters, of which each one has all its pods again")
	}
	t.paidForPods[owner] = sum
	return nil
}

// costOfRoute returns that of its regular expressions, or of enough of them. The API server limits all else.
func costOfRoute(r *route) (sum int64) {
	for i := range r.Spec.Rules {
		for _, m := range r.Spec.Rules[i].Matches {
			all := slices.Concat(m.Headers, m.QueryParams, []valueMatch{{Type: m.Path.Type, Value: m.Path.Value}})
			if method, _ := parseGRPCMethod(m.Method); method.Type != "" {
				all = append(all, valueMatch{Type: method.Type, Value: method.Service}, valueMatch{Type: method.Type, Value: method.Method})
			}
			for _, one := range all {
				if one.Type == "RegularExpression" && sum <= costMax {
					sum += priceOfPattern(one.Value)
				}
			}
		}
	}
	return sum
}
