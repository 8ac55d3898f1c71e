package config

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/tenant/directory"
)

// checkDirectory checks where tenants are stored.
func (d *decoder) checkDirectory(t *directory.Config) {
	at := d.at(t)
	if at == nil {
		return
	}
	kinds := 0
	if t.Store {
		kinds++
		d.refuseBesideStore(at)
	}
	for _, name := range []string{"file", "sql", "http"} {
		if valueOf(at, name) != nil {
			kinds++
		}
	}
	if kinds != 1 {
		d.problem(at, fmt.Sprintf("tenants.directory has %d sources", kinds), "one of store, file, sql and http")
	}
	if file := d.at(&t.TenantsFile); file != nil && !isTenantsFileName(t.TenantsFile) {
		d.problem(file, d.quoteAsWritten(file, t.TenantsFile)+" has no known format", tenantsFileNames)
	}
	d.checkAliases(t)
	if t.SQL != nil {
		d.checkSQL(t.SQL)
	}
	if h := t.HTTP; h != nil && d.at(&h.URL) != nil {
		if err := h.Check(); err != nil {
			e := problem.Of(err)
			d.problem(d.at(&h.URL), e.What, e.Want)
		}
		if (h.Token != "" || h.TokenFile != "") && strings.HasPrefix(strings.ToLower(h.URL), "http:") {
			d.warn(d.at(&h.URL), "the token is sent without TLS", "https://")
		}
		if h.Token != "" && h.TokenFile != "" {
			d.problem(d.at(&h.Token), "token and token_file are both given", "one of them")
		}
	}
}

// refuseBesideStore reports the keys that would have no effect, although their author relies on it.
func (d *decoder) refuseBesideStore(directory *yaml.Node) {
	for _, key := range keysForFiles(directory) {
		d.problem(key, quote(key.Value)+" is not for tenants in the store", `no such key; "jetway tenants import" brings what a file has`)
	}
}

// keysForFiles returns the keys of a directory that describe files of tenants.
func keysForFiles(directory *yaml.Node) (keys []*yaml.Node) {
	for key := range entries(directory) {
		if key.Value == "keys_file" || strings.HasSuffix(key.Value, "_column") {
			keys = append(keys, key)
		}
	}
	return keys
}

func (d *decoder) checkSQL(s *directory.SQL) {
	dsn, file, query := d.at(&s.DSN), d.at(&s.DSNFile), d.at(&s.Query)
	if s.CertFile != "" {
		d.checkKeyPair(&s.CertFile, s.KeyFile)
	}
	if (dsn == nil) == (file == nil) {
		d.problem(d.at(s), "sql needs one of dsn and dsn_file", "dsn: ${TENANTS_DSN}, or dsn_file: FILE")
		return
	}
	if query != nil && s.Query != "" && s.ReadActive {
		d.problem(d.at(&s.ReadActive), "active works only with the default query", "a second column in query instead")
	}
	if d.at(&s.Driver) == nil {
		return
	}
	isFile := s.Driver == directory.SQLite && s.DSN != ""
	if isFile && !strings.HasPrefix(s.DSN, "file:") && !filepath.IsAbs(s.DSN) {
		s.DSN = filepath.Join(d.dir, s.DSN)
	}
	if err := s.Check(); err != nil {
		e := problem.Of(err)
		d.problem(cmp.Or(dsn, query, d.at(&s.Driver)), e.What, e.Want)
	} else if isFile && d.lookupEnv != nil {
		d.trySQLite(dsn, s)
	}
}

// trySQLite only warns, because the file can come later.
func (d *decoder) trySQLite(at *yaml.Node, s *directory.SQL) {
	if err := s.TrySQLite(); err != nil {
		d.warn(at, "tenants get 503 while the SQLite file cannot be used: "+err.Error(), "a database for the query")
	}
}

// warnOfDirectorySecrets tries the DSN and the token as the running program gets them.
func (d *decoder) warnOfDirectorySecrets(c *Config) {
	written := &c.Tenants.Directory
	dir, err := c.TenantDirectoryWithSecrets()
	if err != nil {
		return // who opens the directory reports it
	}
	if s := dir.SQL; s != nil && s.Driver == directory.SQLite && s.DSNFile != "" {
		d.trySQLite(d.at(&written.SQL.DSNFile), s)
	}
	if h := dir.HTTP; h != nil && strings.ContainsFunc(h.Token, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		at, token := d.at(&written.HTTP.Token), "the token"
		if h.TokenFile != "" {
			at, token = d.at(&written.HTTP.TokenFile), "the token in "+quote(filepath.Base(h.TokenFile))
		}
		d.warn(at, token+" has a control character, so Jetway cannot send it, and tenants get 503", "only the token, without colours of a terminal")
	}
}

// TenantDirectoryWithSecrets returns the configuration of the tenant directory, including
// the secrets from separate files.
func (c *Config) TenantDirectoryWithSecrets() (directory.Config, error) {
	dir := c.Tenants.Directory
	if dir.SQL != nil {
		s := *dir.SQL
		if s.DSNFile != "" {
			text, err := readSecretLine(s.DSNFile)
			if err != nil {
				return dir, fmt.Errorf("dsn_file %w", err)
			}
			s.DSN = text
		}
		dir.SQL = &s
	}
	if dir.HTTP != nil {
		h := *dir.HTTP
		if h.TokenFile != "" {
			text, err := readSecretLine(h.TokenFile)
			if err != nil {
				return dir, fmt.Errorf("token_file %w", err)
			}
			h.Token = text
		}
		if h.CAFile != "" {
			data, err := readSmallFile(h.CAFile)
			if err != nil {
				return dir, fmt.Errorf("ca_file %q %w", h.CAFile, err)
			}
			h.CASum = fmt.Sprintf("%x", sha256.Sum256(data))
		}
		dir.HTTP = &h
	}
	return dir, nil
}

func readSecretLine(path string) (string, error) {
	data, err := readSmallFile(path)
	if err != nil {
		return "", fmt.Errorf("%q %w", path, err)
	}
	text := strings.TrimSpace(string(data))
	if text == "" || strings.ContainsAny(text, "\r\n\x00") {
		return "", fmt.Errorf("%q does not have exactly one line", path)
	}
	return text, nil
}
