package directory

import (
	"crypto/tls"
	"fmt"

	"jetway/internal/pemfile"
)

// readTLS reads the certificates in files, which a DSN of MySQL cannot name.
func (c *SQL) readTLS() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		roots, _, err := pemfile.ReadAuthorities(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use ca_file: %w", err)
		}
		cfg.RootCAs = roots
	}
	if c.CertFile != "" {
		pair, _, err := pemfile.ReadPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use cert_file and key_file: %w", err)
		}
		cfg.Certificates = []tls.Certificate{*pair}
	}
	return cfg, nil
}
