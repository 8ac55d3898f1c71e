package config

import (
	"cmp"
	"fmt"

	"jetway/app/certificate"
	"jetway/app/database"
	"jetway/internal/problem"
	"jetway/internal/sharedkey"
	"jetway/internal/sqlconn"
)

func (d *decoder) checkStore(c *Config) {
	s := c.Store
	if s == nil {
		return
	}
	dsn, file := d.at(&s.DSN), d.at(&s.DSNFile)
	if (dsn == nil) == (file == nil) {
		d.problem(d.at(s), "store needs one of dsn and dsn_file", "store: ${JETWAY_DATABASE}, or dsn_file: FILE")
		return
	}
	if c.ACME != nil && c.storeKeyFile() == "" {
		d.problem(cmp.Or(dsn, file), "store has no key, so the database could read the keys of the certificates", "key_file, with the output of jetway keygen peer")
	}
	text, err := c.storeDSN()
	switch {
	case err != nil: // the check of the file reports it, or who opens the database
	case text == "":
		d.problem(dsn, "the dsn of the store is empty", `a connection string, such as "postgres://user:password@db:5432/name"`)
	default:
		if err := sqlconn.CheckPostgres(text); err != nil {
			d.problem(cmp.Or(dsn, file), problem.Of(err).What, problem.Of(err).Want)
		}
	}
}

func (c *Config) storeKeyFile() string {
	if c.Standby != nil {
		return cmp.Or(c.Store.KeyFile, c.Standby.KeyFile)
	}
	return c.Store.KeyFile
}

func (c *Config) storeDSN() (string, error) {
	if c.Store.DSNFile == "" {
		return c.Store.DSN, nil
	}
	return readSecretLine(c.Store.DSNFile)
}

// Database returns the section store with the secrets from its files; nil: there is none.
func (c *Config) Database() (o *database.Options, err error) {
	if c.Store == nil {
		return nil, nil
	}
	o = &database.Options{Installation: c.Installation, SecretKinds: certificate.KindPrefix}
	if o.DSN, err = c.storeDSN(); err != nil {
		return nil, fmt.Errorf("store.dsn_file %w", err)
	}
	if file := c.storeKeyFile(); file != "" {
		o.Keys, err = sharedkey.Peers.Read(file, "key_file")
	}
	return o, err
}
