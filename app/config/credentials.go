package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/text"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/directory"
)

// This file has the rules with which requests prove their tenant, and the files that they need.

// DefaultKeysFile is beside the tenants file.
const DefaultKeysFile = "api-keys.csv"

// checkProofRule checks a rule against the rest of the configuration. tryFilters checks the rule itself.
func (d *decoder) checkProofRule(r tenant.Rule, at *yaml.Node, c *Config) {
	d.filters = append(d.filters, writtenFilter{at: at, entry: filter.Entry{Key: "identify", Settings: filter.Identify{r}, PerHost: true}})
	dir := &c.Tenants.Directory
	sql, http := cmp.Or(dir.SQL, &directory.SQL{}), cmp.Or(dir.HTTP, &directory.HTTP{})
	switch {
	case r.ClientCert == nil && dir.Store:
	case r.APIKey != nil && dir.KeysFile+sql.KeysQuery+http.KeysURL != "":
	case r.APIKey != nil && dir.TenantsFile != "":
		dir.KeysFile = filepath.Join(filepath.Dir(dir.TenantsFile), DefaultKeysFile)
		d.filesToCheck = append(d.filesToCheck, fileCheck{at, dir.KeysFile, checkKeysFile, false})
	case r.APIKey != nil:
		d.problem(at, "the directory has no API keys", "store, file, keys_file, sql.keys_query or http.keys_url in tenants.directory")
	case r.ClientCert != nil && !slices.ContainsFunc(c.Proxy.Listeners, func(l proxy.ListenerConfig) bool { return l.TLS != nil && l.TLS.ClientCAFile != "" }):
		d.problem(at, "no listener asks for client certificates", "tls.client_ca_file on a listener")
	case r.JWT != nil && r.JWT.IsIssuerID && dir.IssuerIDColumn+sql.IssuerIDQuery+http.IssuerIDURL == "":
		d.problem(at, "the directory has no IDs of an issuer", "issuer_id_column, sql.issuer_id_query or http.issuer_id_url in tenants.directory")
	}
	if r.JWT != nil {
		if hidden := &c.Proxy.AccessLog.TokenParameters; r.JWT.Query != "" && !slices.Contains(*hidden, r.JWT.Query) {
			*hidden = append(*hidden, r.JWT.Query)
		}
		for name := range r.JWT.ClaimHeaders {
			d.refuseTenantHeader(at, name, c)
		}
	}
}

// textsKind returns the kind of one text or a list of them. Unlike in other lists, a text can have blanks and commas.
func textsKind() kind {
	return kind{name: "text or list", isList: true,
		read:  func(d *decoder, k *key, n *yaml.Node, field, _ any) { *field.(*[]string) = d.readTexts(k.name, n) },
		print: func(p printer, k *key, field, _ any) *yaml.Node { return p.texts(k.name, *field.(*[]string)) }}
}

// claimsKind returns the kind of a section with "CLAIM: texts".
func claimsKind() kind {
	read := func(d *decoder, k *key, n *yaml.Node, field, _ any) {
		if !d.isSection(n, "the section "+quote(k.name)) || len(n.Content) == 0 {
			return
		}
		all := map[string][]string{}
		for name, values := range entries(n) {
			all[name.Value] = d.readTexts(k.name, values)
		}
		*field.(*map[string][]string) = all
	}
	return kind{name: "section", read: read, print: func(p printer, k *key, field, _ any) *yaml.Node {
		n, all := &yaml.Node{Kind: yaml.MappingNode}, *field.(*map[string][]string)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			add(n, name, p.texts(k.name, all[name]))
		}
		return n
	}}
}

// readTexts reads one text or a list, of which none is empty.
func (d *decoder) readTexts(name string, n *yaml.Node) []string {
	elements := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode && len(n.Content) > 0 {
		elements = n.Content
	}
	texts := make([]string, len(elements))
	for i, element := range elements {
		if d.readValue(element, name, textKind("text", parseText), &texts[i]) && texts[i] == "" {
			d.problem(element, "a value of "+quote(name)+" is empty", "a text")
		}
	}
	return texts
}

func (p printer) texts(name string, texts []string) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, text := range texts {
		list.Content = append(list.Content, p.text(name, text))
	}
	if len(texts) == 1 { // as people write it
		return list.Content[0]
	}
	return list
}

// refuseTenantHeader reports a header that a login would set for members, but that names the tenant.
func (d *decoder) refuseTenantHeader(at *yaml.Node, name string, c *Config) {
	if h := &c.Proxy.TenantHeaders; slices.ContainsFunc([]string{h.ID, h.Name, h.Proof}, func(own string) bool { return name != "" && http1.SameHeader([]byte(name), own) }) {
		d.problem(at, "only Jetway sets the header "+quote(name), "another header, or another name in tenants.headers")
	}
}

// checkAliases checks where the directory has API keys and the IDs of an issuer.
func (d *decoder) checkAliases(t *directory.Config) {
	if err := t.CheckAliases(); err != nil {
		d.problem(d.at(t), problem.Of(err).What, problem.Of(err).Want)
	}
	if t.KeysFile != "" && (t.SQL != nil && t.SQL.KeysQuery != "" || t.HTTP != nil && t.HTTP.KeysURL != "") {
		d.problem(d.at(&t.KeysFile), "API keys are in two places", "one of keys_file, keys_query and keys_url")
	}
	if t.IssuerIDColumn != "" && !IsTable(t.TenantsFile) {
		d.problem(d.at(&t.IssuerIDColumn), "issuer_id_column is for a tenants file that is a table", "a .csv file, sql.issuer_id_query or http.issuer_id_url")
	} else if t.IssuerIDColumn != "" && !slices.Contains(t.Columns.Ignored, t.IssuerIDColumn) {
		t.Columns.Ignored = append(t.Columns.Ignored, t.IssuerIDColumn) // ReadAliases reads it
	}
}

// completeCredential requires a credential in a service that finds its tenants in no other way. If names count too,
// either default could be wrong: requests with only a name have no quota and no bill, but can be those of browsers.
func (d *decoder) completeCredential(c *Config, cl *clusterAt, f *filter.Config) {
	switch proofs := c.Tenants.ProofRules(cl.Service); {
	case len(proofs) == 0 || f.Credential != "":
	case slices.Contains(f.Off, "credential"):
		f.Credential = filter.CredentialOptional
		f.Off = slices.DeleteFunc(slices.Clone(f.Off), func(key string) bool { return key == "credential" })
	case len(proofs) == len(c.Tenants.RulesOf(cl.Service)):
		f.Credential = filter.CredentialRequired
	case len(cl.Hosts) > 0 || cl.Service == "defaults":
		d.problem(cl.at, fmt.Sprintf("service %s finds tenants both by a credential and by a name, "+
			"and does not say whether a name is enough", quote(cl.Service)),
			`"credential: required" in the service, or "credential: optional" to serve requests with only a name, `+
				"which have no quota and are in no bill")
	}
}

// addIdentify gives a cluster the rules of its service that check credentials.
func (d *decoder) addIdentify(c *Config, cl *clusterAt, b *block) {
	if rules := c.Tenants.ProofRules(cl.Service); len(rules) > 0 {
		b.Filters.Identify = rules
		return
	}
	requires := func(r filter.Rule) bool { return r.Filters.Credential == filter.CredentialRequired }
	if requires(filter.Rule{Filters: b.Filters}) || slices.ContainsFunc(b.Filters.Rules, requires) {
		d.problem(cl.at, fmt.Sprintf("service %s requires a credential, but has no rule that checks one", quote(cl.Service)), "jwt, api_key or client_cert in identify")
	}
}

// claimHeadersOfAll returns the claim_headers of tenants.identify. Members can trust them in a service with its own rules too.
func (c *Config) claimHeadersOfAll() []string {
	return (&filter.Config{Identify: c.Tenants.Identify}).LoginHeaders()
}

// checkKeysFile accepts a missing file, because "jetway tenants key add" creates it.
func checkKeysFile(path string) error {
	if isMissing(path) {
		return nil
	}
	return CheckRegular(path)
}

// ReadAliases reads the keys file and the issuer's IDs in the tenants file into c.OfFiles. Call it before other
// goroutines get c.
func (c *Config) ReadAliases() (err error) {
	dir := &c.Tenants.Directory
	if path := cmp.Or(c.keysFile, dir.KeysFile); path != "" && !isMissing(path) {
		read := func(content string) (*tenant.Aliases, error) {
			for _, w := range tenant.KeysWarnings(content) {
				if p := problemInLine(path, w); !slices.Contains(c.Warnings, p) {
					c.Warnings = append(slices.Clip(c.Warnings), p)
				}
			}
			return tenant.ReadKeys(content)
		}
		if c.OfFiles.Keys, err = readAliases(path, read); err != nil {
			return err
		}
	}
	if dir.IssuerIDColumn != "" {
		c.OfFiles.IssuerIDs, err = readAliases(c.tenantsFile, func(content string) (*tenant.Aliases, error) {
			return tenant.ReadIssuerIDs(content, dir.IssuerIDColumn, &dir.Columns)
		})
	}
	return err
}

func readAliases(path string, parse func(string) (*tenant.Aliases, error)) (*tenant.Aliases, error) {
	saved, err := text.ReadSaved(path, TenantsFileSizeMax)
	if err != nil {
		return nil, fmt.Errorf("cannot read %q: %w", path, err)
	}
	content, _, err := text.Decode(saved)
	if err != nil {
		return nil, fmt.Errorf("%q %w", path, err)
	}
	if content == "" { // it may be about to be written
		return nil, Problems{{File: path, Line: 1, Message: "the file is empty", Expected: "at least its header"}}
	}
	a, err := parse(content)
	if wrong, ok := errors.AsType[*sheet.LineError](err); ok {
		return nil, Problems{problemInLine(path, wrong)}
	}
	return a, err
}

// UseKeysFile is like UseTenantsFile for the keys file.
func (c *Config) UseKeysFile(path string) {
	c.keysFile, c.fileFingerprints[c.Tenants.Directory.KeysFile] = path, fingerprintFile(path)
}

// IsDefaultKeysFile reports whether this would be the keys file if c had a rule for keys.
func (c *Config) IsDefaultKeysFile(path string) bool {
	tenants := c.Tenants.Directory.TenantsFile
	return tenants != "" && path == filepath.Join(filepath.Dir(tenants), DefaultKeysFile)
}

// KeysFileOrDefault returns the keys file, or the one that a rule for keys would use beside the tenants file.
func (t *Tenants) KeysFileOrDefault() string {
	return cmp.Or(t.Directory.KeysFile, filepath.Join(filepath.Dir(t.Directory.TenantsFile), DefaultKeysFile))
}

// KeysFileOf is like TenantsFileOf for the keys file.
func KeysFileOf(file string, data []byte) string {
	c, _ := decodeFile(file, data, variablesOf(file))
	if c == nil {
		return ""
	}
	return c.Tenants.Directory.KeysFile
}
