// Package wso2 converts the configuration of the WSO2 Elastic Load Balancer, which
// it calls "the original", to loadbalancer.conf.
//
// It reads the original's file to a tree of blocks (parse.go, or xml.go for version 1),
// and writes the new file block by block. keys.go says what became of each key. server.go
// reads the other files of the original and its members. Then package config checks the
// new file like every other one. Each new line has the position of the old one that it
// comes from, so problems are reported there.
package wso2

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/internal/text"
	"jetway/internal/value"
)

// Input is what is known of the original.
type Input struct {
	File    string // its name is for messages
	Data    []byte // of loadbalancer.conf, or of loadbalancer.xml
	Server  *Server
	Members []*Server
	HTTPS   map[uint16]bool // by port: whether clients use HTTPS there
	Through string          // host of the original, if it stays behind Jetway for now; or empty
}

// Result is a converted configuration.
type Result struct {
	Text     string
	Config   *config.Config  // the same, parsed
	Warnings config.Problems // about the old file
}

// Convert returns the new configuration. If the old one is invalid or ambiguous, the
// error is of type config.Problems.
func Convert(in Input) (*Result, error) {
	c, err := translate(in)
	if err != nil {
		return nil, err
	}
	converted := c.newFile()
	cfg, err := config.Parse("new", []byte(converted), nil)
	if problems := (config.Problems)(nil); errors.As(err, &problems) {
		return nil, c.inOldFile(problems)
	}
	return &Result{converted, cfg, c.warnings}, nil
}

// translate makes the lines of the new file, but does not check whether Jetway accepts them.
func translate(in Input) (*converter, error) {
	c := &converter{Input: in, parser: parser{file: in.File}, explained: map[string]bool{}, serviceKeys: serviceKeys()}
	if len(in.Data) > fileSizeMax {
		return nil, fmt.Errorf("cannot convert %q: it is larger than %d KiB", in.File, fileSizeMax>>10)
	}
	var err error
	if in.Data, err = text.Normalize(in.Data); err != nil {
		return nil, fmt.Errorf("cannot convert %q: it %w", in.File, err)
	}
	if strings.TrimSpace(string(in.Data)) == "" {
		return nil, fmt.Errorf("cannot convert %q: it is empty; copy it from the old load balancer again", in.File)
	}
	if !config.IsFromWSO2(in.Data) {
		return nil, fmt.Errorf("cannot convert %q: expected a file that begins with \"loadbalancer {\", as those of the WSO2 Elastic Load Balancer; for HAProxy, nginx and Traefik, see docs/migrating.md", in.File)
	}
	parse := c.parse
	if strings.HasPrefix(strings.TrimSpace(string(in.Data)), "<") {
		parse = c.parseXML
	}
	root := parse(string(in.Data))
	if len(c.problems) == 0 {
		c.convert(root)
	}
	if len(c.problems) > 0 {
		return nil, c.problems
	}
	return c, nil
}

func (c *converter) newFile() string {
	var b strings.Builder
	for _, l := range c.lines {
		b.WriteString(l.text + "\n")
	}
	return b.String()
}

type converter struct {
	Input
	parser
	lines       []line
	indent      int
	explained   map[string]bool // keys whose comment is written
	serviceKeys map[string]key
	isStratos   bool
	domainNames []domainNames
}

// domainNames are the names of a domain and its sub-domains, with commas between them.
type domainNames struct{ name, subDomains string }

// line is a line of the new file. file and number say where it comes from.
type line struct {
	text   string
	file   string
	number int // 0: the whole file
}

func (c *converter) add(number int, format string, args ...any) {
	c.lines = append(c.lines, line{strings.Repeat("  ", c.indent) + fmt.Sprintf(format, args...), c.parser.file, number})
}

// yamlKeyMax is the length above which YAML reads no key, so that package config cannot say what is wrong with it.
const yamlKeyMax = 1024

// section adds a section and its content.
func (c *converter) section(number int, name string, content func()) {
	if len(quoteYAML(name)) > yamlKeyMax {
		c.problem(number, "the name "+quote(name)+" is too long", "at most 300 letters, digits, dots, hyphens, underscores and colons")
	}
	c.add(number, "%s:", quoteYAML(name))
	first := len(c.lines)
	c.indent++
	content()
	c.indent--
	if !slices.ContainsFunc(c.lines[first:], func(l line) bool { return !strings.HasPrefix(strings.TrimSpace(l.text), "#") }) {
		c.lines[first-1].text += " {}"
	}
}

// inOldFile returns problems of the new file with their positions in the old ones.
func (c *converter) inOldFile(problems config.Problems) config.Problems {
	position := regexp.MustCompile(`line (\d+) column \d+`)
	for i := range problems {
		p := &problems[i]
		from := c.line(p.Line)
		p.File, p.Line, p.Column = from.file, from.number, 0
		p.Message = position.ReplaceAllStringFunc(p.Message, func(text string) string {
			n, _ := strconv.Atoi(position.FindStringSubmatch(text)[1])
			return fmt.Sprintf("line %d", c.line(n).number)
		})
	}
	return problems
}

// line returns a line of the new file, from 1. Numbers in messages can come from the old
// file, so they can be wrong.
func (c *converter) line(n int) line { return c.lines[min(max(n, 1), len(c.lines))-1] }

func (c *converter) convert(root *block) {
	known := map[string]*block{"loadbalancer": {}, "services": nil}
	for _, s := range root.statements {
		c.problem(s.line, quote(s.name)+" is outside of all blocks", "it in loadbalancer or services")
	}
	for _, b := range root.blocks {
		before, ok := known[b.name]
		switch {
		case !ok:
			c.problem(b.line, "block "+quote(b.name)+" is unknown", "loadbalancer or services")
		case before != nil && before.line > 0:
			c.twice(before, b)
		}
		known[b.name] = b
	}
	services := known["services"]
	if s := c.readStratos(known["loadbalancer"]); s != nil {
		services, c.serviceKeys = s, stratosKeys()
	}
	if listener := known["loadbalancer"].find("topology-event-listener"); services == nil && listener.key != "" {
		c.problem(listener.line, "this file of Apache Stratos has no services: they came from its message broker, so there is nothing to convert",
			"a new file with your services and their hosts, see docs/start.md; members can announce themselves with jetway member")
		return
	}
	if services == nil {
		c.problem(1, "there is no block services", "a configuration of the WSO2 Elastic Load Balancer")
		return
	}
	if routes(services, 0) > routesMax {
		c.problem(services.line, "there are too many hosts for so many domains", fmt.Sprintf("at most %d routes", routesMax))
		return
	}
	c.section(services.line, "services", func() { c.services(services, known["loadbalancer"]) })
	end := c.lines // the other sections need to know the domains
	c.lines = nil
	c.add(0, `# Converted by "jetway convert". Check the comments, then run "jetway check".`)
	c.loadbalancer(known["loadbalancer"])
	c.membership()
	switch {
	case hasIDs(services):
		c.directory()
	case c.Through != "":
		c.tenantsFile("To change over one tenant after another, Jetway needs their IDs.")
	}
	c.lines = append(c.lines, end...)
}

func (c *converter) twice(first, second *block) {
	c.problem(second.line, fmt.Sprintf("block %s is there twice, first at line %d", quote(second.name), first.line), "one of them")
}

func (c *converter) loadbalancer(b *block) {
	keys := balancerKeys()
	if c.isStratos {
		keys = c.serviceKeys
	}
	c.section(b.line, "loadbalancer", func() {
		c.section(0, "listeners", c.listeners)
		for _, s := range effective(b.statements) {
			c.setting(s, keys)
		}
	})
	for _, b := range b.blocks {
		c.problem(b.line, "block "+quote(b.name)+" is unknown in loadbalancer", "")
	}
}

// effective returns the statements that count: the last one for each key.
func effective(all []statement) (list []statement) {
	last := map[string]int{}
	for i, s := range all {
		last[s.key] = i
	}
	for _, i := range slices.Sorted(maps.Values(last)) {
		list = append(list, all[i])
	}
	return list
}

// setting adds a key that does not decide about routing.
func (c *converter) setting(s statement, keys map[string]key) {
	k, ok := keys[s.key]
	switch {
	case !ok && len(c.problems) < reportsMax:
		known := []string{"hosts", "tenant_range", "sub_domain"}
		for _, k := range keys {
			known = append(known, k.name)
		}
		expected := "a key of the WSO2 Elastic Load Balancer"
		if near := value.Nearest(s.name, known); near != "" {
			expected = quote(near)
		}
		c.problem(s.line, "key "+quote(s.name)+" is unknown", expected)
	case !ok || k.why != "" && c.explained[k.name]:
	case k.why == "":
		c.add(s.line, "%s: %s", k.now, k.valueToday(s.value))
	case k.now == "":
		c.add(s.line, "# %s: %s", k.name, k.why)
	default:
		c.add(s.line, "#%s: %s  # %s", k.now, k.valueToday(s.value), k.why)
	}
	c.explained[k.name] = true
}

func (c *converter) services(b, loadbalancer *block) {
	defaults := &block{}
	services := slices.DeleteFunc(slices.Clone(b.blocks), func(b *block) bool {
		if b.name != "defaults" {
			return false
		}
		if defaults.line > 0 {
			c.twice(defaults, b)
		}
		defaults = b
		return true
	})
	c.section(defaults.line, "defaults", func() {
		c.memberTLS()
		if strings.EqualFold(loadbalancer.find("enable_autoscaler").value, "true") {
			c.autoscale(defaults)
		}
		for _, s := range effective(defaults.statements) {
			switch s.key {
			case "hosts", "tenantrange", "subdomain":
				c.problem(s.line, quote(s.name)+" had no effect in defaults", "it in a service or domain, or no such line")
			default:
				c.setting(s, c.serviceKeys)
			}
		}
	})
	for _, s := range b.statements {
		c.problem(s.line, quote(s.name)+" is outside of all services", "it in a service or in defaults")
	}
	for _, s := range services {
		c.service(s)
	}
}

// autoscale adds the method of the original, and its defaults where Jetway has others.
func (c *converter) autoscale(defaults *block) {
	c.add(0, "# Jetway only logs its decisions. To start and stop members, add a driver, see docs/autoscaling.md")
	c.add(0, "autoscale: {policy: wso2, dry_run: true}")
	for _, missing := range []statement{{key: "maxappinstances", value: "3"}, {key: "maxrequestspersecond", value: "100"}, {key: "roundstoaverage", value: "10"}} {
		if defaults.find(missing.key).key == "" {
			c.setting(missing, c.serviceKeys)
		}
	}
}

func (c *converter) service(s *block) {
	c.section(s.line, s.name, func() {
		c.settings(slices.DeleteFunc(slices.Clone(s.statements), func(s statement) bool { return s.key == "tenantrange" }))
		for _, b := range s.blocks {
			if b.name != "domains" {
				c.problem(b.line, "block "+quote(b.name)+" is unknown in a service", "domains")
				continue
			}
			c.section(b.line, "domains", func() { c.domains(s, b) })
		}
	})
}

// domains adds the domains of a service. A domain can have several blocks, one for
// each sub-domain.
func (c *converter) domains(service, domains *block) {
	byName := map[string][]*block{}
	for _, d := range domains.blocks {
		byName[d.name] = append(byName[d.name], d)
	}
	for _, s := range domains.statements {
		c.problem(s.line, quote(s.name)+" is outside of all domains", "it in a domain or service")
	}
	for _, d := range domains.blocks {
		same, first := byName[d.name], len(c.lines)
		if same[0] != d {
			continue
		}
		c.section(d.line, d.name, func() { c.domain(service, same) })
		if c.Through != "" && slices.ContainsFunc(c.Members, func(m *Server) bool { return m.Domain == d.name }) {
			c.directDomain(d, c.lines[first+1:])
		}
	}
}

// directSuffix is the end of the names of the domains that directDomain adds.
const directSuffix = ".direct"

// directDomain adds a copy of a domain, in which the original is no member. It is for the
// tenants that "jetway move" sends there. lines are the content of the domain.
func (c *converter) directDomain(d *block, lines []line) {
	c.section(d.line, d.name+directSuffix, func() {
		c.add(d.line, "tenant_range: none  # for jetway move, see docs/wso2.md")
		for _, l := range lines {
			text := strings.TrimSpace(l.text)
			indent := l.text[:len(l.text)-len(text)]
			isRange := strings.HasPrefix(text, "tenant_range:")
			if strings.HasPrefix(text, "#") || isRange && len(indent) == 2*c.indent {
				continue
			}
			if isRange {
				l.text = indent + "tenant_range: none"
			}
			c.lines = append(c.lines, l)
		}
	})
}

func (c *converter) domain(service *block, blocks []*block) {
	var subs []*block
	for _, d := range blocks {
		own := d.statements
		if s := service.find("tenant_range"); s.key != "" {
			own = append([]statement{s}, own...)
		}
		if len(blocks) == 1 {
			c.settings(own)
			own = nil
		}
		for _, sub := range d.blocks {
			subs = append(subs, &block{sub.name, sub.line, append(slices.Clone(own), sub.statements...), sub.blocks})
		}
		if len(d.blocks) == 0 {
			subs = append(subs, &block{subDomainOf(d, service), d.line, own, nil})
		}
	}
	var names []string
	for _, sub := range subs {
		names = append(names, sub.name)
	}
	c.domainNames = append(c.domainNames, domainNames{blocks[0].name, strings.Join(names, ",")})
	if len(subs) == 1 && subs[0].name == balancer.DefaultSubDomain && len(subs[0].statements) == 0 {
		return
	}
	c.section(blocks[0].line, "sub_domains", func() {
		for _, sub := range subs {
			c.section(sub.line, sub.name, func() { c.settings(sub.statements) })
			if len(sub.blocks) > 0 {
				c.problem(sub.blocks[0].line, "block "+quote(sub.blocks[0].name)+" is unknown in a sub-domain", "")
			}
		}
	})
}

// subDomainOf returns the sub-domain of a domain without blocks for them.
func subDomainOf(domain, service *block) string {
	for _, b := range []*block{domain, service} {
		if name := b.find("sub_domain").value; name != "" && name != "__$default" {
			return name
		}
	}
	return balancer.DefaultSubDomain
}

// settings adds the keys of a service, domain or sub-domain.
func (c *converter) settings(statements []statement) {
	for _, s := range effective(statements) {
		switch s.key {
		case "hosts":
			c.add(s.line, "hosts: [%s]", strings.Join(c.hostPatterns(s), ", "))
		case "tenantrange":
			c.add(s.line, "tenant_range: %s", quoteYAML(s.value))
		case "subdomain":
		default:
			c.setting(s, c.serviceKeys)
		}
	}
}

// hostPatterns returns the patterns of a list of hosts. The original also served all
// names below a host.
func (c *converter) hostPatterns(s statement) (patterns []string) {
	seen := map[string]bool{}
	for item := range strings.SplitSeq(s.value, ",") {
		host := strings.TrimSpace(item)
		if len(host) < len(item) && host != "" && !c.isStratos {
			c.warn(s.line, "the original did not serve "+quote(host)+", because of the space beside it; Jetway does", "")
		}
		if lower := strings.ToLower(host); host != "" && !seen[lower] {
			seen[lower] = true
			patterns = append(patterns, quoteYAML(host))
			if _, err := netip.ParseAddr(host); err != nil && !c.isStratos {
				patterns = append(patterns, quoteYAML("*."+host))
			}
		}
	}
	return patterns
}

// routes returns for how many pairs of a host and a cluster a block decides. hosts is the
// number of hosts that it inherits.
func routes(b *block, hosts int) (n int) {
	if s := b.find("hosts"); s.key != "" {
		hosts = strings.Count(s.value, ",") + 1
	}
	if len(b.blocks) == 0 {
		return hosts
	}
	for _, child := range b.blocks {
		n += routes(child, hosts)
	}
	return n
}

// hasIDs reports whether a domain is only for some tenants.
func hasIDs(b *block) bool {
	return slices.ContainsFunc(b.statements, func(s statement) bool { return s.key == "tenantrange" && s.value != "*" }) ||
		slices.ContainsFunc(b.blocks, hasIDs)
}
