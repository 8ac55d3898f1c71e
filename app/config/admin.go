package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/app/admin"
	"jetway/internal/problem"
)

// Admin is the configuration of the admin listener.
type Admin struct {
	admin.Config `key:",inline"`
	// a file or named pipe, `-` for standard output, for all state changes and actions of operators, one JSON object per
	// line; SIGUSR1 opens it again. Edits of a tenants file other than deletions show only as reloads, and each call of an import names up to 100 changed tenants. A crash can lose the last
	// lines, and one over 32 KiB lacks its longest fields. Only `jetway status` and the log tell of lost lines. A failed upgrade can leave a reload there that never took effect. If lines are lost at a stop, its exit code is 1.
	// On standard output, a full disk can leave a cut one, as in the access log. A secret that you give in place of a tenant's name is logged. A call that changes nothing can be listed as a change, and some changes name their operator only in the line of the request
	AuditLog string `key:"audit_log" is:"file" check:"log"`
}

// LoadAdmin reads only the admin section of a file, for commands that connect
// to a running Jetway.
//
// It ignores errors elsewhere in the file and opens no other files, because the
// running Jetway may use an older version of the file, another environment and
// another user.
func LoadAdmin(path string) (Admin, error) {
	data, err := readFileMax(path, yamlSizeMax)
	if err != nil {
		return Admin{}, fmt.Errorf("cannot read configuration %q: %w", path, err)
	}
	d := newDecoder(path, variablesOf(path))
	root, problems, _ := parseTree(path, data, "at least the section services")
	if root == nil {
		return Admin{}, problems
	}
	section := valueOf(valueOf(root, "loadbalancer"), "admin")
	if section == nil {
		section = &yaml.Node{Kind: yaml.MappingNode}
	}
	var a Admin
	d.decode(section, `the section "admin"`, keysOf(reflect.TypeFor[Admin]()), &a)
	d.checkAdmin(&a)
	if len(d.problems) > 0 {
		return Admin{}, d.problems.sortAndCompact()
	}
	return a, nil
}

// checkAdmin rejects, among others, an API that other machines can reach without
// TLS or without authentication.
func (d *decoder) checkAdmin(a *Admin) {
	d.checkKeyPair(&a.CertFile, a.KeyFile)
	if len(a.Socket) > admin.SocketPathMax {
		d.problem(d.at(&a.Socket), fmt.Sprintf("the path of the admin socket has %d bytes", len(a.Socket)), fmt.Sprintf("at most %d", admin.SocketPathMax))
	}
	if a.SocketGroup != "" {
		d.filesToCheck = append(d.filesToCheck, fileCheck{d.at(&a.SocketGroup), "/etc/group", func(string) error {
			if _, err := admin.LookupGroup(a.SocketGroup); err != nil {
				return problem.New("has no group "+quote(a.SocketGroup), "the name or number of a group")
			}
			return nil
		}, true})
	}
	at := d.at(&a.Address)
	a.FailIfAddressInUse = at != nil
	switch {
	case at == nil || admin.IsLoopbackAddress(a.Address):
	case a.CertFile == "":
		d.problem(at, "the admin listener is reachable from other machines without TLS", "admin.tls with a certificate, or a loopback address")
	case a.TokenFile == "" && a.ClientCAFile == "":
		d.problem(at, "the admin listener is reachable from other machines without authentication", "admin.token_file or admin.tls.client_ca_file, or a loopback address")
	}
}

// AdminHostURL returns the address of the dashboard at admin.host; empty: there is none.
func (c *Config) AdminHostURL() string {
	if c.Admin.Host == "" {
		return ""
	}
	return "https://" + strings.TrimSuffix(fmt.Sprint(c.Admin.Host, ":", c.Proxy.HTTPSPort()), ":443") + "/"
}

// checkAdminHost rejects a host that could not serve the admin API, or that a service has too.
func (d *decoder) checkAdminHost(c *Config) {
	host, at := c.Admin.Host, d.at(&c.Admin.Host)
	switch {
	case host == "":
		return
	case strings.ContainsAny(host, "*/"):
		d.problem(at, quote(host)+` is wrong for "host"`, "one host name, such as jetway.example.com")
	case c.Proxy.HTTPSPort() == 0:
		d.problem(at, "admin.host is only served over HTTPS, but no listener has it", "a listener with tls or tls_in_front, or trusted_proxies")
	}
	for _, cl := range c.Clusters {
		if slices.ContainsFunc(cl.Hosts, func(pattern string) bool { return pattern == host || strings.HasPrefix(pattern, host+"/") }) {
			d.problem(at, fmt.Sprintf("service %s has the host %s too", quote(cl.Service), quote(host)), "a host name for the admin API alone")
			return
		}
	}
}

func checkTokens(path string) error {
	data, err := readSmallFile(path)
	if err != nil {
		return err
	}
	if _, err := admin.ParseTokens(string(data)); err != nil {
		e := problem.Of(err)
		return problem.New("is not a valid token file: "+e.What, e.Want)
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o007 != 0 {
		return problem.New("is readable by all users of this machine", "a mode such as 0600 or 0640")
	}
	return notesOf(path, admin.TokenNotes(string(data)))
}
