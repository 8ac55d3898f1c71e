package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
)

// This file reads and prints the lists of headers that filters have. Their type is a slice of filter.Header,
// and can have a method Check.

// headerList reads one level of such a list. The headers of the level above stay, unless it names them.
type headerList struct {
	*decoder
	key     *key
	field   any
	headers *[]filter.Header
	named   []*yaml.Node // the names of this level
}

func headersIn(field any) *[]filter.Header {
	return reflect.ValueOf(field).Convert(reflect.TypeFor[*[]filter.Header]()).Interface().(*[]filter.Header)
}

// newHeaderList returns nil if n is no section.
func newHeaderList(d *decoder, k *key, n *yaml.Node, field any) *headerList {
	if !d.isSection(n, "the section "+k.name) {
		return nil
	}
	headers := headersIn(field)
	*headers = slices.Clone(*headers)
	return &headerList{decoder: d, key: k, field: field, headers: headers}
}

// readHeaders reads pairs of "NAME: value".
func readHeaders(d *decoder, k *key, n *yaml.Node, field, _ any) {
	if l := newHeaderList(d, k, n, field); l != nil {
		for name, value := range entries(n) {
			const expected = `NAME: value to set a header, or NAME: "" to remove it`
			isAction := slices.Contains([]string{"set", "add", "remove"}, name.Value)
			if isAction && value.Kind != yaml.ScalarNode {
				d.problem(name, k.name+" has no key "+name.Value, expected)
				continue
			}
			h, ok := l.read(name, value, false)
			isSame := func(other string) bool { return strings.EqualFold(other, h.Name) }
			switch {
			case !ok:
				continue
			case isAction || h.Name[0] == '-':
				d.warn(name, quote(h.Name)+" counts as the name of a header", expected)
			case slices.ContainsFunc(l.named, func(n *yaml.Node) bool { return isSame(n.Value) }):
				d.warn(name, "only this last value of the header "+quote(h.Name)+" counts", "each header once, with commas between its values")
			}
			own := regexp.MustCompile(`(?:^|[^$])(\{(?:tenant|tenant_id|plan|client|host|scheme|request_id|method|uri|path|query|port|header_\w+)\})`).FindStringSubmatch(value.Value)
			if text := foreignPlaceholderIn(value.Value); text != "" || own != nil && !strings.EqualFold(h.Name, "Link") { // a link can be a template
				d.warn(value, "clients get this value as it is, because "+k.name+" has no placeholders", "a fixed text; the member can set such a header")
			}
			l.named = append(l.named, name)
			l.put(h, isSame)
		}
	}
}

// readHeaderChanges reads the headers for members: pairs of "NAME: value", and the keys set, add and remove.
func readHeaderChanges(d *decoder, k *key, n *yaml.Node, field, _ any) {
	l := newHeaderList(d, k, n, field)
	if l == nil {
		return
	}
	for name, value := range entries(n) {
		switch action := name.Value; {
		case action == "set", action == "add":
			d.isSection(value, fmt.Sprintf("the section %s of %s", action, k.name))
			for name, value := range entries(value) {
				l.change(name, value, action == "add")
			}
		case action != "remove":
			l.change(name, value, false)
		case value.Kind != yaml.SequenceNode:
			d.problem(value, fmt.Sprintf("found %s instead of the list remove of %s", kindName(value), k.name), "names of headers, such as [X-Debug]")
		default:
			for _, name := range value.Content {
				l.change(name, textNode(""), false)
			}
		}
	}
	d.changedHeaders = append(d.changedHeaders, l.named...)
}

// change reads the change of a header for members, which take several spellings for the same name.
func (l *headerList) change(name, value *yaml.Node, add bool) {
	if value.Kind == yaml.MappingNode && len(value.Content) == 2 && value.Content[1].Tag == "!!null" {
		l.problem(value, "YAML takes these braces for a section", "quotes, as in "+quote("{"+value.Content[0].Value+"}"))
		return
	}
	h, ok := l.read(name, value, add)
	if !ok {
		return
	}
	isSame := func(other string) bool { return http1.SameHeader([]byte(other), h.Name) }
	if i := slices.IndexFunc(l.named, func(n *yaml.Node) bool { return isSame(n.Value) }); i >= 0 {
		l.problem(name, fmt.Sprintf("%s changes the header %s twice, first at line %d column %d", l.key.name, quote(h.Name), l.named[i].Line, l.named[i].Column), "one change of each header")
		return
	}
	if add && h.Value == "" {
		l.problem(value, "there is nothing to add to the header "+quote(h.Name), "a value")
		return
	}
	if add && slices.ContainsFunc(*l.headers, func(above filter.Header) bool { return !above.Add && isSame(above.Name) }) {
		l.warn(name, "this replaces what a higher level does to the header "+quote(h.Name)+", so members get the client's value too", "set in place of add, or no change of it at the higher level")
	}
	if text := foreignPlaceholderIn(value.Value); text != "" {
		l.warn(value, "members get "+text+" as this text, because "+whyNoPlaceholder(text), "a placeholder such as {client}, {request_id} or {header_X_Real_IP}; Jetway sets X-Forwarded-* and X-Real-IP by itself")
	}
	_, fromVariable, _ := expandVariables(value.Value, l.lookupEnv)
	switch isSecret := isSecretHeader(h.Name); {
	case fromVariable && isSecret:
		h.Written, h.Shown = value.Value, onlyVariables(value.Value)
	case fromVariable:
		h.Written, h.Shown = value.Value, value.Value
	case h.Value != "" && isSecret:
		h.Shown = maskedText
	}
	l.named = append(l.named, name)
	l.put(h, isSame)
}

// warnOfHeadersOfCORS warns of response headers that cors replaces.
func (d *decoder) warnOfHeadersOfCORS(clusters []clusterAt) {
	for i := range clusters {
		s := &clusters[i].settings
		for _, h := range s.ResponseHeaders {
			if s.CORS != nil && !s.CORS.AllowCredentials && h.Value == "true" && strings.EqualFold(h.Name, "Access-Control-Allow-Credentials") {
				d.warn(clusters[i].at, "cors removes the header "+quote(h.Name)+" that response_headers sets", "allow_credentials: true in cors")
			}
		}
	}
}

// foreignPlaceholderIn returns a placeholder as nginx, HAProxy or Caddy write it; empty: text has none.
func foreignPlaceholderIn(text string) string {
	return regexp.MustCompile(`\$(remote_addr|remote_user|proxy_add_x_forwarded_for|host|scheme|server_name|server_port|request_uri|request_id|http_[a-z_]+)\b` +
		`|%\[[a-z][^\]]*\]|\{((header_\w+-|http\.|header[.-])[\w.-]+|(tenant|request)[.-]id)\}`).FindString(text)
}

func whyNoPlaceholder(foreign string) string {
	switch foreign[0] {
	case '$':
		return "it is a variable of nginx"
	case '%':
		return "it is an expression of HAProxy"
	}
	return "no placeholder has a hyphen or a dot"
}

// read reads and checks one header.
func (l *headerList) read(name, value *yaml.Node, add bool) (h filter.Header, ok bool) {
	h = filter.Header{Name: name.Value, Add: add}
	if name.Kind != yaml.ScalarNode || !isWord(h.Name, "-_") {
		l.problem(name, quote(h.Name)+" cannot be the name of a header", "a name such as X-Frame-Options")
		return h, false
	}
	return h, l.check(h, name) && l.decoder.readValue(value, l.key.name, textKind("text", parseText), &h.Value) && l.check(h, value)
}

func (l *headerList) check(h filter.Header, at *yaml.Node) bool {
	if c, ok := l.field.(interface{ Check(filter.Header) error }); ok {
		if err := c.Check(h); err != nil && h.Value != "" && isSecretHeader(h.Name) && strings.Contains(at.Value, "${") {
			l.problem(at, "the value of "+onlyVariables(at.Value)+" has a word in braces that is no placeholder", "a secret without braces, or two braces for each")
			return false
		} else if err != nil {
			l.problem(at, problem.Of(err).What, problem.Of(err).Want)
			return false
		}
	}
	return true
}

// put adds a header, in place of those with the same name.
func (l *headerList) put(h filter.Header, isSame func(name string) bool) {
	*l.headers = append(slices.DeleteFunc(*l.headers, func(other filter.Header) bool { return isSame(other.Name) }), h)
}

// checkChangedHeaders rejects changes of the headers that name the tenant, to members or from trusted proxies.
func (d *decoder) checkChangedHeaders(c *Config) {
	h := &c.Proxy.TenantHeaders
	for _, at := range d.changedHeaders {
		if slices.ContainsFunc(append([]string{h.ID, h.Name, h.Proof}, h.FromTrustedProxies...), func(name string) bool { return http1.SameHeader([]byte(at.Value), name) }) {
			d.problem(at, "Jetway cannot change the header "+quote(at.Value)+", because it names the tenant", "another header, or another name in tenants.headers or identify")
		}
	}
}

func printHeaders(p printer, k *key, field, _ any) *yaml.Node {
	n, added := &yaml.Node{Kind: yaml.MappingNode}, &yaml.Node{Kind: yaml.MappingNode}
	for _, h := range *headersIn(field) {
		value := p.text(k.name, h.Value)
		if p.written != nil && h.Shown != "" {
			value = textNode(h.Shown)
		} else if h.Written != "" { // peers compare their variables by name
			value = textNode(h.Written)
		}
		if h.Add {
			add(added, h.Name, value)
		} else {
			add(n, h.Name, value)
		}
	}
	if len(added.Content) > 0 {
		add(n, "add", added)
	}
	return n
}
