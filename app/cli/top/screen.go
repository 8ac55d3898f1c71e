package top

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
	"golang.org/x/text/width"

	"jetway/app/admin"
	"jetway/app/cli/show"
	"jetway/app/traffic"
	"jetway/balancer"
)

// span is a text without control characters, in one style. line is one line of the
// screen.
type (
	span struct {
		style style
		text  string
	}
	line []span
)

// style is the parameter of the control sequence SGR (ECMA-48, 8.3.117).
type style string

const (
	plain  style = ""
	bold   style = "1"
	dim    style = "2"
	red    style = "31"
	green  style = "32"
	yellow style = "33"
)

func (l line) plain() string {
	text := ""
	for _, s := range l {
		text += s.text
	}
	return strings.TrimRight(text, " ")
}

// draw returns the lines of the screen. At 80x24, it has room for the problems,
// four domains with their members, three tenants and three events.
func (v *topView) draw(columns, rows int) []line {
	summary := v.drawSummary(columns, max(rows/4, 5))
	side := rows / 8
	var tenants []line
	if rows >= 20 {
		tenants = v.drawTenants(columns, side)
	}
	room := rows - len(summary) - len(tenants)
	clusters := v.drawClusters(columns, room-side-2)
	lines := slices.Concat(summary, clusters, tenants, v.drawEvents(columns, room-len(clusters)))
	lines = lines[:min(len(lines), rows)]
	for i, l := range lines {
		if v.failure != nil && i >= len(summary) {
			l = line{{dim, l.plain()}}
		}
		lines[i] = l.cut(columns)
	}
	return lines
}

// cut returns the part of a line that fits on a narrow screen.
func (l line) cut(columns int) line {
	for i, s := range l {
		n := columnsOf(s.text)
		if n > columns {
			return append(l[:i:i], span{s.style, fit(s.text, columns)})
		}
		columns -= n
	}
	return l
}

// title is the first line of a section.
func title(text string, columns int) []line {
	return []line{nil, {{bold, fit(text, columns)}}}
}

// drawSummary says what is wrong and whether clients notice it.
func (v *topView) drawSummary(columns, rows int) []line {
	const label = 9
	o := &v.state.Overview
	var lines []line
	add := func(s style, name, text string, rows int) {
		for _, text := range wrap(text, columns-label, rows) {
			lines = append(lines, line{{s, fit(name, label)}, {plain, fit(text, columns-label)}})
			name = ""
		}
	}
	if v.failure != nil {
		text := fmt.Sprintf("%s does not respond. Everything below is from %s.", o.Name, v.time.Format(time.TimeOnly))
		for _, p := range v.state.Peers.Peers {
			if p.Connected && p.AdminAddress != "" {
				text += fmt.Sprintf(" To continue with %s, run \"jetway top --admin %s\".", p.Name, p.AdminAddress)
				break
			}
		}
		add(red, "PROBLEM", text, 3)
		cause, _, _ := strings.Cut(v.failure.Error(), "\n")
		add(plain, "", cause, 2)
		return lines
	}
	if len(o.Problems) == 0 {
		add(green, "OK", "no problems", 1)
		add(v.clients())
	}
	for i, p := range o.Problems {
		if add(red, "PROBLEM", p.Text+"; see \""+p.Command+"\"", 3); i == 0 {
			add(v.clients())
		}
	}
	for _, w := range o.Warnings {
		add(yellow, "warning", w, 2)
	}
	if len(lines) > rows {
		lines = lines[:rows-1]
		add(plain, "", fmt.Sprintf("%d problems and warnings; see \"jetway status\"", len(o.Problems)+len(o.Warnings)), 1)
	}
	return lines
}

// clients says whether clients get errors, as arguments for a line of drawSummary.
func (v *topView) clients() (s style, label, text string, rows int) {
	t, o := &v.state.Traffic.Total, &v.state.Overview
	s, text = plain, o.Name
	if o.State != admin.Ready {
		s, text = yellow, fmt.Sprintf("%s (%s: %s)", o.Name, o.State, o.Reason)
	}
	switch all := formatRate(t.Requests) + " requests/s"; {
	case t.Failed > 0:
		s, text = red, fmt.Sprintf("%s: clients get errors; %s of %s fail", text, formatRate(t.Failed), all)
	case t.Requests > 0:
		since := ""
		if !v.lastError.IsZero() {
			since = " since " + v.lastError.Format(time.TimeOnly)
		}
		text += fmt.Sprintf(": clients get no errors%s; %s, 99 %% take %s", since, all, show.BucketLimit(t.P99))
	default:
		text += ": no requests"
	}
	return s, v.time.Format(time.TimeOnly), text, 1
}

// topCluster is a domain and sub-domain with its members.
type topCluster struct {
	admin.ClusterView
	traffic   traffic.TrafficRates
	bad, good []topMember // the good ones are up
}

// mark returns a sign for the state of the cluster, and its style.
func (c *topCluster) mark() (style, string) {
	switch {
	case c.MembersUp == 0 && !c.Elastic:
		return red, "x "
	case len(c.bad) > 0 || c.traffic.Failed > 0:
		return yellow, "! "
	}
	return green, "+ "
}

// topMember is a row of an admin.MemberTable.
type topMember struct {
	id, state, reason, address string
	since                      *time.Time
	requests                   float64
}

// clusters returns all clusters with their members, those with problems first.
func (v *topView) clusters() []*topCluster {
	var list []*topCluster
	byID := map[balancer.ClusterID]*topCluster{}
	cluster := func(domain, subDomain string) *topCluster {
		id := balancer.ClusterID{Domain: domain, SubDomain: subDomain}
		if byID[id] == nil { // also for members that no service uses
			byID[id] = &topCluster{ClusterView: admin.ClusterView{Domain: domain, SubDomain: subDomain}}
			list = append(list, byID[id])
		}
		return byID[id]
	}
	for _, c := range v.state.Overview.Clusters {
		cluster(c.Domain, c.SubDomain).ClusterView = c
	}
	for _, t := range v.state.Traffic.Clusters {
		cluster(t.Domain, t.SubDomain).traffic = t.TrafficRates
	}
	cell := func(row []any, name string) any {
		if i := slices.Index(v.state.Members.Columns, name); i >= 0 && i < len(row) {
			return row[i]
		}
		return nil
	}
	text := func(row []any, name string) string {
		s, _ := cell(row, name).(string)
		return s
	}
	for _, row := range v.state.Members.Rows {
		m := topMember{id: text(row, "id"), state: text(row, "state"), reason: text(row, "reason"), address: text(row, "address")}
		m.requests, _ = cell(row, "requests").(float64)
		if since, err := time.Parse(time.RFC3339, text(row, "since")); err == nil {
			m.since = &since
		}
		for sub := range strings.SplitSeq(text(row, "sub_domains"), ",") {
			if c := cluster(text(row, "domain"), sub); m.state == balancer.StateUp {
				c.good = append(c.good, m)
			} else {
				c.bad = append(c.bad, m)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b *topCluster) int {
		_, x := a.mark()
		_, y := b.mark()
		return strings.Index("x ! + ", x) - strings.Index("x ! + ", y)
	})
	return list
}

const (
	memberIndent   = 4
	memberStateLen = 9  // "draining "
	nameMin        = 24 // longer names are cut if there is no room
	numberColumns  = 10
)

// drawClusters draws the clusters. If there is room, it also draws their members,
// first those that are not up.
func (v *topView) drawClusters(columns, rows int) []line {
	list := v.clusters()
	name := len("DOMAIN")
	for _, c := range list {
		name = max(name, columnsOf(clusterName(c)))
	}
	name = min(name, max(columns-2-5*numberColumns, nameMin))
	lines := title("  "+fit("DOMAIN", name)+numbers(columns-name-2, "UP", "REQ/S", "FAILED", "LIMITED", "99%"), columns)
	rows -= len(lines)
	hidden := 0
	if len(list) > rows {
		rows = max(rows-1, 0)
		hidden, list = len(list)-rows, list[:rows]
	}
	members := rows - len(list) // lines for them
	bad, left := make([]int, len(list)), 0
	for _, c := range list {
		left += min(len(c.bad), 1)
	}
	for i, c := range list {
		if len(c.bad) > 0 {
			bad[i] = min(len(c.bad), (members+left-1)/left) // the next clusters get their share
			members, left = members-bad[i], left-1
		}
	}
	for i, c := range list {
		s, mark := c.mark()
		t := &c.traffic
		lines = append(lines, line{{s, mark}, {plain, fit(clusterName(c), name)}, {plain, numbers(columns-name-2,
			fmt.Sprintf("%d/%d", c.MembersUp, c.Members), formatRate(t.Requests), formatRate(t.Failed), formatRate(t.Limited), show.BucketLimit(t.P99))}})
		lines = append(lines, v.drawBadMembers(c.bad, columns, bad[i])...)
		good := drawGoodMembers(c.good, columns, members)
		members -= len(good)
		lines = append(lines, good...)
	}
	if hidden > 0 {
		lines = append(lines, line{{plain, fit(fmt.Sprintf("  and %d more; see \"jetway status\"", hidden), columns)}})
	}
	return lines
}

func clusterName(c *topCluster) string {
	return show.Printable(balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain}.String())
}

// drawBadMembers draws one line for each member that is not up, with the reason.
func (v *topView) drawBadMembers(list []topMember, columns, rows int) (lines []line) {
	for i, m := range list[:rows] {
		if i == rows-1 && rows < len(list) {
			return append(lines, line{{plain, fit(fmt.Sprintf("    and %d more that are not up", len(list)-i), columns)}})
		}
		s, mark := red, "x "
		switch m.state {
		case balancer.StateDraining, balancer.StateChecking, balancer.StateSuspect:
			s, mark = yellow, "! "
		}
		text := strings.Join(slices.DeleteFunc([]string{m.id, m.address, show.Age(m.since, v.time), m.reason}, func(s string) bool { return s == "" || s == "-" }), "  ")
		lines = append(lines, line{{plain, fit("", memberIndent)}, {s, fit(mark+m.state, memberStateLen+2)}, {plain, fit(text, columns-memberIndent-memberStateLen-2)}})
	}
	return lines
}

// drawGoodMembers draws members that are up with their requests per second, as many
// as possible in one line.
func drawGoodMembers(list []topMember, columns, rows int) (lines []line) {
	name := 0
	for _, m := range list {
		name = max(name, columnsOf(show.Printable(m.id)))
	}
	name = min(name, nameMin)
	const indent, number = memberIndent + len("+ up  "), 8
	perLine := max(1, (columns-indent)/(name+number))
	for i, m := range list {
		if i%perLine == 0 {
			if len(lines) == rows {
				break
			}
			text := ""
			if i == 0 {
				text = "    + up"
			}
			lines = append(lines, line{{green, fit(text, indent)}})
		}
		last := &lines[len(lines)-1]
		if len(lines) == rows && len(list) > rows*perLine && (i+1)%perLine == 0 {
			*last = append(*last, span{plain, fmt.Sprintf("and %d more", len(list)-i)})
			break
		}
		*last = append(*last, span{plain, fit(m.id, name)}, span{dim, fmt.Sprintf("%6s  ", formatRate(m.requests))})
	}
	return lines
}

func (v *topView) drawTenants(columns, rows int) []line {
	if v.state.Tenants == nil {
		return title("Only operators can see tenants. Try it with sudo or --token-file.", columns)
	}
	list := v.tenants[:min(len(v.tenants), rows)]
	name := len("TENANT")
	for _, t := range list {
		name = max(name, columnsOf(show.Printable(t.name)))
	}
	name = min(name, max(columns-2-2*numberColumns, nameMin))
	lines := title("  "+fit("TENANT", name)+numbers(columns-name-2, "REQ/S", "LIMITED"), columns)
	for _, t := range list {
		s, mark := plain, "  "
		if t.limited > 0 {
			s, mark = yellow, "! "
		}
		lines = append(lines, line{{s, mark}, {plain, fit(t.name, name)}, {plain, numbers(columns-name-2, formatRate(t.requests), formatRate(t.limited))}})
	}
	return lines
}

// drawEvents draws the latest events, the newest first.
func (v *topView) drawEvents(columns, rows int) []line {
	lines := title("  EVENTS", columns)
	for _, e := range slices.Backward(v.events) {
		if len(lines) >= rows {
			break
		}
		at, s := e.Time, plain
		if t, err := time.Parse(time.RFC3339, e.Time); err == nil {
			at = t.Local().Format(time.TimeOnly)
		}
		if e.Level != "info" {
			s = yellow
		}
		text := e.Message
		for _, name := range []string{"member", "peer"} {
			if value, ok := e.Fields[name]; ok {
				text = fmt.Sprintf("%v  %s", value, text) // the end can be cut
			}
		}
		for _, name := range []string{"domain", "change", "action", "to", "cause", "operator", "reason", "error"} {
			if value, ok := e.Fields[name]; ok && value != "" {
				text += fmt.Sprintf("  %v", value)
			}
		}
		lines = append(lines, line{{plain, fit(at, 10)}, {s, fit(e.Level, 6)}, {plain, fit(text, columns-16)}})
	}
	return lines
}

// numbers returns cells of the same width, as many as fit.
func numbers(columns int, cells ...string) (text string) {
	for _, c := range cells[:min(len(cells), max(columns, 0)/numberColumns)] {
		text += fmt.Sprintf("%*s", numberColumns, c)
	}
	return text
}

func formatRate(n float64) string {
	if n == 0 || n >= 10 {
		return fmt.Sprintf("%.0f", n)
	}
	return fmt.Sprintf("%.1f", n)
}

// columnsOf returns how many columns of the terminal a text takes.
func columnsOf(text string) (n int) {
	for _, r := range text {
		n += runeColumns(r)
	}
	return n
}

func runeColumns(r rune) int {
	switch kind := width.LookupRune(r).Kind(); {
	case unicode.In(r, unicode.Mn, unicode.Me):
		return 0
	case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
		return 2
	}
	return 1
}

// fit cuts a text or adds spaces, so that it takes exactly this many columns. It
// also replaces control characters.
func fit(text string, columns int) string {
	text, columns = show.Printable(text), max(columns, 0)
	n, dots := columnsOf(text), ""
	if n > columns {
		dots = "..."[:min(3, columns)]
	}
	for n+len(dots) > columns {
		r, size := utf8.DecodeLastRuneInString(text)
		n, text = n-runeColumns(r), text[:len(text)-size]
	}
	return text + dots + strings.Repeat(" ", columns-n-len(dots))
}

// wrap splits a text into at most rows lines. Only the last one can be too long.
func wrap(text string, columns, rows int) (lines []string) {
	last := ""
	for word := range strings.FieldsSeq(text) {
		if last != "" && len(lines) < rows-1 && columnsOf(last)+1+columnsOf(word) > columns {
			lines, last = append(lines, last), ""
		}
		last = strings.TrimPrefix(last+" "+word, " ")
	}
	return append(lines, last)
}

// screen writes to a terminal what has changed since the last time.
type screen struct {
	out           *os.File
	colors        bool
	columns, rows int // 0: draw everything
	shown         []line
}

const (
	// Alternate screen, no cursor, no automatic line breaks; see ctlseqs of xterm.
	openScreen  = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	closeScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
)

// show draws the current state and returns how many bytes it has sent.
func (s *screen) show(v *topView) (int, error) {
	columns, rows, err := term.GetSize(int(s.out.Fd()))
	if err != nil {
		return 0, err
	} else if columns == 0 || rows == 0 { // a serial line does not know
		columns, rows = terminalSize()
	}
	var b strings.Builder
	if columns != s.columns || rows != s.rows {
		b.WriteString("\x1b[2J")
		s.columns, s.rows, s.shown = columns, rows, nil
	}
	lines := v.draw(columns, rows)
	for len(lines) < len(s.shown) {
		lines = append(lines, nil)
	}
	for y, now := range lines {
		var old line
		if y < len(s.shown) {
			old = s.shown[y]
		}
		s.drawLine(&b, y, old, now)
	}
	s.shown = lines
	return s.out.WriteString(b.String())
}

// drawLine draws a line from the first span that has changed.
func (s *screen) drawLine(b *strings.Builder, y int, old, now line) {
	same, x := 0, 0
	for same < len(old) && same < len(now) && old[same] == now[same] {
		x += columnsOf(now[same].text)
		same++
	}
	if same == len(old) && same == len(now) {
		return
	}
	fmt.Fprintf(b, "\x1b[%d;%dH\x1b[K", y+1, x+1)
	for i, p := range now[same:] {
		if same+i == len(now)-1 {
			p.text = strings.TrimRight(p.text, " ") // the rest of the line is empty already
		}
		if p.style != plain && s.colors {
			fmt.Fprintf(b, "\x1b[%sm%s\x1b[m", p.style, p.text)
		} else {
			b.WriteString(p.text)
		}
	}
}
