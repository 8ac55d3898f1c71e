package wso2

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"jetway/app/config"
)

// ownListeners returns the ports of the original.
func (c *converter) ownListeners() []Listener {
	if c.Server != nil && slices.ContainsFunc(c.Server.Listeners, func(l Listener) bool { return !l.HTTPS }) {
		return slices.Clone(c.Server.Listeners)
	}
	return []Listener{{"http", 8280, false}, {"https", 8243, true}}
}

// listeners adds the ports of the original, and those that its members mapped.
func (c *converter) listeners() {
	list := c.ownListeners()
	public := map[uint16]uint16{} // by port: the one that clients use
	for _, m := range c.Members {
		for _, p := range m.Mappings {
			isHTTPS, known := c.HTTPS[p.Public]
			standard := slices.IndexFunc(list, func(l Listener) bool { return p.Public == 80 && !l.HTTPS || p.Public == 443 && l.HTTPS })
			switch {
			case slices.ContainsFunc(list, func(l Listener) bool { return l.Port == p.Public }):
			case standard >= 0: // a device in front of the original forwards the usual ports
				public[list[standard].Port] = p.Public
			case known:
				list = append(list, Listener{fmt.Sprintf("port%d", p.Public), p.Public, isHTTPS})
			default:
				c.problems = append(c.problems, config.Problem{File: m.File, Message: fmt.Sprintf("clients use port %d, but no file says whether with HTTP or HTTPS", p.Public),
					Expected: fmt.Sprintf("--port %d=http or --port %d=https", p.Public, p.Public)})
			}
		}
	}
	explained := false
	for _, l := range list {
		text := fmt.Sprintf(`- {name: %s, address: ":%d"`, quoteYAML(l.Name), l.Port)
		if p := public[l.Port]; p != 0 {
			text += fmt.Sprintf(", public_port: %d", p)
		}
		if !l.HTTPS {
			c.add(0, "%s}", text)
			continue
		}
		if !explained {
			c.add(0, "# For HTTPS, export the certificate of the original, and remove the \"#\" before the name:")
			c.add(0, "#   keytool -importkeystore -srckeystore wso2carbon.jks -destkeystore site.p12 -deststoretype PKCS12")
			c.add(0, "#   openssl pkcs12 -in site.p12 -nokeys -out site.crt; openssl pkcs12 -in site.p12 -nocerts -nodes -out site.key")
			explained = true
		}
		c.add(0, "#%s, tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}", text)
	}
}

// membership adds the members, and the command with which each can announce itself.
func (c *converter) membership() {
	c.section(0, "membership", func() {
		if len(c.Members) == 0 {
			c.add(0, `# To get your members here, convert again and name their folders: jetway convert OLD FOLDER...`)
			c.add(0, "gossip: {bind: 127.0.0.1:7946}  # for members that announce themselves, see docs/gossip.md")
		}
		if len(c.Members) == 0 && c.Through == "" {
			return
		}
		c.section(0, "static", func() {
			if c.Through != "" {
				c.originalAsMember()
			}
			for _, m := range c.Members {
				c.member(m)
			}
		})
		if len(c.Members) > 0 {
			c.add(0, "# Members that come and go can announce themselves instead, see docs/gossip.md:")
		}
		for _, m := range c.Members {
			command := "jetway member --domain " + m.Domain
			if m.SubDomain != "" {
				command += " --sub-domain " + m.SubDomain
			}
			for _, l := range m.Listeners {
				if l.Name == "http" || l.Name == "https" {
					command += fmt.Sprintf(" --%s %d", l.Name, l.Port)
				}
			}
			for _, p := range m.Mappings {
				command += fmt.Sprintf(" --map %d=%d", p.Public, p.Member)
			}
			if c.Through != "" {
				command += " --backup"
			}
			c.add(0, "#   %s --join JETWAY:7946 --key-file gossip.key", command)
		}
	})
}

// member adds a member of the original.
func (c *converter) member(m *Server) {
	text := ""
	if m.SubDomain != "" {
		text += ", sub_domain: " + quoteYAML(m.SubDomain)
	}
	text += fmt.Sprintf(", host: %s%s", quoteYAML(m.Host), ports(m.Listeners, m.Mappings))
	add := func(domain, more string) {
		c.add(0, "- {domain: %s%s%s}", quoteYAML(domain), text, more)
		c.lines[len(c.lines)-1].file = m.File
	}
	if c.Through == "" {
		add(m.Domain, "")
	} else {
		add(m.Domain, ", backup: true")
		add(m.Domain+directSuffix, "")
	}
	if m.Domain == "" {
		c.problems = append(c.problems, config.Problem{File: m.File, Message: "clustering has no parameter domain", Expected: "the name of a domain"})
	}
	if m.Host == "" {
		c.problems = append(c.problems, config.Problem{File: m.File, Message: "clustering does not have the address of this server", Expected: "the address before the folder, such as 10.0.0.21=FOLDER"})
	}
	if m.Offset > 0 && len(m.Mappings) > 0 {
		c.warnings = append(c.warnings, config.Problem{File: m.File, Message: fmt.Sprintf("the server adds %d to its ports, perhaps also to those of port.mapping", m.Offset),
			Expected: "a look at the ports on which it listens"})
	}
}

// originalAsMember adds the original as the first member of each domain.
func (c *converter) originalAsMember() {
	c.add(0, "# The old load balancer still gets all requests. To change over, see docs/wso2.md")
	var same []PortMapping
	for _, l := range c.ownListeners() {
		if l.Name != "http" && l.Name != "https" {
			same = append(same, PortMapping{l.Port, l.Port})
		}
	}
	for _, d := range c.domainNames {
		c.add(0, "- {id: old, domain: %s, sub_domain: %q, host: %s%s}", quoteYAML(d.name), d.subDomains, quoteYAML(c.Through), ports(c.ownListeners(), same))
	}
}

// ports returns the ports of a member, as keys that follow others.
func ports(listeners []Listener, mappings []PortMapping) (text string) {
	for _, l := range listeners {
		if l.Name == "http" || l.Name == "https" {
			text += fmt.Sprintf(", %s: %d", l.Name, l.Port)
		}
	}
	var list []string
	for _, p := range mappings {
		list = append(list, fmt.Sprintf("%d: %d", p.Public, p.Member))
	}
	if len(list) > 0 {
		text += ", port_mapping: {" + strings.Join(list, ", ") + "}"
	}
	return text
}

// memberTLS adds how to verify the members, which have certificates that they signed
// themselves.
func (c *converter) memberTLS() {
	member := "MEMBER:9443"
	for _, m := range c.Members {
		for _, l := range m.Listeners {
			if l.Name == "https" && m.Host != "" {
				member = fmt.Sprintf("%s:%d", m.Host, l.Port)
			}
		}
	}
	c.add(0, "# Like the original, Jetway accepts any certificate of a member. To verify a certificate with a subjectAltName, save it:")
	c.add(0, "#   openssl s_client -connect %s </dev/null | openssl x509 >members.pem", member)
	c.add(0, "#member_tls: {ca_file: members.pem, server_name: localhost}")
	c.add(0, "member_tls: {insecure: true}")
}

// directory adds where the IDs of the tenants are.
func (c *converter) directory() {
	var db *Database
	for _, s := range append([]*Server{c.Server}, c.Members...) {
		if s != nil && db == nil {
			db = s.Database
		}
	}
	if db != nil {
		u, err := url.Parse(strings.TrimPrefix(db.URL, "jdbc:"))
		if err == nil && isPlain(u.Hostname()) && isPlain(strings.Trim(u.Path, "/")) && isPlain(db.User) {
			name := strings.Trim(u.Path, "/")
			if query := strings.ToLower(u.RawQuery); strings.Contains(query, "ssl") || strings.Contains(query, "schema") {
				c.add(0, "# The URL of the database had settings for TLS or a schema. Add them to dsn, see docs/tenants.md")
			}
			switch u.Scheme {
			case "mysql", "mariadb":
				c.sql("mysql", fmt.Sprintf("%s:${TENANTS_PASSWORD:-}@tcp(%s:%s)/%s", db.User, u.Hostname(), cmp.Or(u.Port(), "3306"), name))
				return
			case "postgresql":
				c.sql("postgres", fmt.Sprintf("host=%s port=%s dbname=%s user=%s password='${TENANTS_PASSWORD:-}'", u.Hostname(), cmp.Or(u.Port(), "5432"), name, db.User))
				return
			}
		}
	}
	c.tenantsFile("Jetway needs the IDs of your tenants.")
}

// tenantsFile adds how to create a file with the IDs of the tenants.
func (c *converter) tenantsFile(why string) {
	c.add(0, "# %s Save the result of this query as tenants.csv, and remove the \"#\" before tenants:", why)
	c.add(0, "#   SELECT UM_DOMAIN_NAME, UM_ID FROM UM_TENANT")
	c.add(0, "#tenants: {directory: {file: tenants.csv}}")
}

func (c *converter) sql(driver, dsn string) {
	c.section(0, "tenants", func() {
		c.section(0, "directory", func() {
			c.add(0, "# The environment variable TENANTS_PASSWORD needs the password of this user.")
			c.add(0, "sql: {driver: %s, dsn: %q}", driver, dsn)
		})
	})
}
