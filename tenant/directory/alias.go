package directory

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"

	"jetway/internal/problem"
	"jetway/tenant"
)

// This file finds the names of tenants by the hash of an API key, or by an issuer's ID.

// The placeholders in HTTP.KeysURL and HTTP.IssuerIDURL.
const (
	hashPlaceholder = "{sha256}"
	idPlaceholder   = "{id}"
)

// AliasSources returns the lookups of an open source. Each is nil if it is not configured.
func (c *Config) AliasSources(s Source) (keys, issuerIDs tenant.AliasSource) {
	switch s := s.(type) {
	case *sqlSource:
		keys, issuerIDs = s.aliasSource(c.SQL, c.SQL.KeysQuery), s.issuerIDSource(c.SQL)
	case *httpSource:
		keys, issuerIDs = s.aliasSource(c.HTTP.KeysURL, hashPlaceholder), s.aliasSource(c.HTTP.IssuerIDURL, idPlaceholder)
	}
	if byText := keys; byText != nil {
		keys = func(ctx context.Context, hash string) (string, error) {
			return byText(ctx, hex.EncodeToString([]byte(hash)))
		}
	}
	return keys, issuerIDs
}

// CheckAliases returns an error if a lookup is invalid.
func (c *Config) CheckAliases() error {
	if s := c.SQL; s != nil {
		for _, query := range []string{s.KeysQuery, s.IssuerIDQuery} {
			if _, err := s.withPlaceholder(query); query != "" && err != nil {
				return err
			}
		}
	}
	if h := c.HTTP; h != nil {
		for _, u := range [][3]string{{"keys_url", h.KeysURL, hashPlaceholder}, {"issuer_id_url", h.IssuerIDURL, idPlaceholder}} {
			if u[1] != "" && (strings.Contains(u[1], tenantPlaceholder) || (&HTTP{URL: strings.ReplaceAll(u[1], u[2], tenantPlaceholder)}).Check() != nil) {
				return problem.New("cannot use "+u[0], "http:// or https://, a host, and "+u[2]+" in the path or query")
			}
		}
	}
	return nil
}

func (d *sqlSource) aliasSource(cfg *SQL, query string) tenant.AliasSource {
	query, err := cfg.withPlaceholder(query)
	if err != nil { // it is empty, see CheckAliases
		return nil
	}
	return func(ctx context.Context, alias string) (string, error) {
		name, err := d.queryName(ctx, query, alias)
		return name, forValue(err, alias)
	}
}

// queryName runs a query that returns the name of a tenant.
func (d *sqlSource) queryName(ctx context.Context, query, value string) (string, error) {
	var name sql.NullString
	err := d.ask(ctx, query, value, func(rows *sql.Rows) error {
		err := scanFirst(rows, &name)
		if err == nil && rows.Next() {
			return invalidResponse("the query returns several tenants, or one in several rows")
		}
		return err
	})
	if err != nil {
		return "", err
	} else if !name.Valid { // as after ON DELETE SET NULL
		return "", tenant.ErrNotFound
	}
	return cleanName(text(name.String))
}

func (s *httpSource) aliasSource(url, placeholder string) tenant.AliasSource {
	if url == "" {
		return nil
	}
	url = strings.ReplaceAll(url, placeholder, tenantPlaceholder)
	return func(ctx context.Context, alias string) (string, error) {
		body, err := s.get(ctx, fillIn(url, alias))
		if status, ok := errors.AsType[statusError](err); ok {
			return "", status.forAlias()
		} else if err != nil {
			return "", err
		}
		// After a failure, a deleted key would go on working. So each usual way to say "none" counts.
		a := &struct{ Tenant *string }{new("")}
		switch err := json.Unmarshal(body, &a); {
		case string(bytes.Join(bytes.Fields(body), nil)) == "[]", err == nil && (a == nil || a.Tenant == nil):
			return "", tenant.ErrNotFound
		case err != nil:
			return "", invalidResponse("%v", err)
		}
		return cleanName(*a.Tenant)
	}
}

func cleanName(s string) (string, error) {
	name, ok := tenant.CleanName(s)
	if !ok {
		return "", invalidResponse("%.60q is not the name of a tenant", s)
	}
	return name, nil
}
