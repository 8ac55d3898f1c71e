// Package pemfile reads certificates and private keys, as people get and join them.
//
// A chain is read whole or not at all, and can be in any order.
// What a file has and nobody uses is returned as notes, which "jetway check" shows as warnings.
package pemfile

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"time"

	"jetway/internal/problem"
	"jetway/internal/text"
)

const certificateKind = "CERTIFICATE"

// Error is a mistake in a file, or a note.
type Error struct {
	Path string
	Err  error // continues a sentence that begins with the file
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%q %v", e.Path, e.Err) }

// Unwrap returns the mistake.
func (e *Error) Unwrap() error { return e.Err }

func unused(path string, b *block, why string) *Error {
	return &Error{path, problem.New(fmt.Sprintf("has a block %s that is ignored: %s", b, why), "a file without it")}
}

// ReadAuthorities reads a file of trusted certificates. One that cannot be used does not
// spoil the others, because bundles of a system have such.
func ReadAuthorities(path string) (pool *x509.CertPool, notes []*Error, err error) {
	blocks, err := readBlocks(path)
	if err != nil {
		return nil, nil, err
	}
	pool = x509.NewCertPool()
	var unfit []*Error
	var periods Periods
	for _, b := range blocks {
		c, err := x509.ParseCertificate(b.der)
		switch {
		case b.damage != "":
			notes = append(notes, unused(path, &b, "it "+b.damage))
		case b.kind != certificateKind:
			notes = append(notes, unused(path, &b, "it is no plain certificate"))
		case err != nil:
			notes = append(notes, unused(path, &b, err.Error()))
		default:
			periods = append(periods, Period{c.NotBefore, c.NotAfter})
			if isOldLeaf(c) {
				unfit = append(unfit, &Error{path, problem.New(fmt.Sprintf("has a block %s that counts only for itself, because it is of version 1 and not self-signed", &b),
					"the certificate of an authority, with CA:TRUE")})
			}
			if Trust(pool, c); c.PublicKey == nil || len(c.UnhandledCriticalExtensions) > 0 {
				unfit = append(unfit, &Error{path, problem.New(fmt.Sprintf("has a block %s that can verify nothing, because of its key or a critical extension", &b),
					"a key of plain RSA, ECDSA or Ed25519, and no constraint by directory names")})
			}
		}
	}
	if len(notes) == len(blocks) {
		return nil, nil, noCertificate(path, blocks)
	}
	if now := time.Now(); len(unfit) == 0 && periods.HaveEnded(now) {
		unfit = append(unfit, &Error{path, problem.New("can verify nothing, because its last certificate has expired on "+periods.Around(now).End.UTC().Format(time.DateOnly), "a valid one")})
	}
	return pool, append(notes, unfit...), nil
}

// HashAuthorities returns a short hash of each certificate in such a file; nil: it cannot be read.
func HashAuthorities(path string) (hashes []string) {
	blocks, _ := readBlocks(path) // ReadAuthorities reports the error
	for _, b := range blocks {
		if sum := sha256.Sum256(b.der); b.kind == certificateKind && b.damage == "" {
			hashes = append(hashes, hex.EncodeToString(sum[:16]))
		}
	}
	return hashes
}

func noCertificate(path string, blocks []block) error {
	b := &blocks[0]
	switch {
	case b.damage != "":
		return damaged(path, b)
	case b.kind == certificateKind:
		if _, err := x509.ParseCertificate(b.der); err != nil {
			return &Error{path, problem.New(fmt.Sprintf("contains no certificate that can be used; the block %s fails with %q", b, err), "a certificate that follows RFC 5280")}
		}
	}
	what := fmt.Sprintf("contains no certificate that can be used, but a block %s", b)
	return &Error{path, problem.New(what, "certificates in "+plainPEM)}
}

func damaged(path string, b *block) error { return &Error{path, b.damageError()} }

const wholeBlock = "the whole block, from its BEGIN line to its END line"

func (b *block) damageError() error {
	return problem.New(fmt.Sprintf("is damaged: the block %s %s", b, b.damage), wholeBlock)
}

// certificate is a certificate in a file.
type certificate struct {
	*block
	parsed *x509.Certificate // nil: Go refuses it, which clients need not do
}

// issued reports whether c is the issuer of another certificate.
func (c certificate) issued(other certificate) bool {
	a, b := c.parsed, other.parsed
	return a != nil && b != nil && bytes.Equal(a.RawSubject, b.RawIssuer) && !bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) &&
		(len(a.SubjectKeyId) == 0 || len(b.AuthorityKeyId) == 0 || bytes.Equal(a.SubjectKeyId, b.AuthorityKeyId))
}

// renews reports whether c is a later issue of another certificate, and has begun. Two issuers of an authority are two ways
// to a root, also if only their keys differ.
func (c certificate) renews(other certificate) bool {
	a, b, now := c.parsed, other.parsed, time.Now()
	if a == nil || b == nil {
		return false
	}
	isSelfSigned := func(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }
	if (!a.IsCA || a.DNSNames != nil) && isSelfSigned(b) && bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) && !isSelfSigned(a) {
		return now.Before(a.NotAfter) // keytool makes such a one with each key
	}
	isSameWay := bytes.Equal(a.RawIssuer, b.RawIssuer)
	if b.NotAfter.Before(now) {
		isSameWay = isSameWay || !b.IsCA
	} else if b.IsCA {
		isSameWay = isSameWay && bytes.Equal(a.AuthorityKeyId, b.AuthorityKeyId)
	}
	return isSameWay && a.NotAfter.After(b.NotAfter) && a.NotBefore.Before(now) &&
		bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) && bytes.Equal(a.RawSubject, b.RawSubject) &&
		slices.Equal(a.DNSNames, b.DNSNames) && slices.EqualFunc(a.IPAddresses, b.IPAddresses, net.IP.Equal)
}

// readChain returns each certificate of a file once, and its other blocks. A renewal changes places with an earlier issue before it.
func readChain(path string) (all []certificate, others []block, err error) {
	blocks, err := readBlocks(path)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range blocks {
		switch {
		case b.damage != "":
			return nil, nil, damaged(path, &b)
		case b.kind != certificateKind:
			others = append(others, b)
		case !slices.ContainsFunc(all, func(c certificate) bool { return bytes.Equal(c.der, b.der) }):
			parsed, _ := x509.ParseCertificate(b.der)
			all = append(all, certificate{&b, parsed})
		}
	}
	if !slices.ContainsFunc(all, func(c certificate) bool { return c.parsed != nil }) {
		return nil, nil, noCertificate(path, blocks)
	}
	for i := range all {
		for j := i + 1; j < len(all); j++ {
			if all[j].renews(all[i]) {
				all[i], all[j] = all[j], all[i]
			}
		}
	}
	return all, others, nil
}

// ReadLeaves returns the certificates of a chain that can be that of a host, for callers
// without its key: those that have issued none of the others. There is at least one.
// Earlier issues are among them, because a process uses one until it reads the file again.
func ReadLeaves(path string) (leaves []*x509.Certificate, err error) {
	all, _, err := readChain(path)
	for _, c := range all {
		if c.parsed != nil && !slices.ContainsFunc(all, c.issued) {
			leaves = append(leaves, c.parsed)
		}
	}
	if err == nil && len(leaves) == 0 {
		err = &Error{path, problem.New("has only certificates of authorities", "also that of the host")}
	}
	return leaves, err
}

// ReadPair reads a chain and its key, which can be in the same file. The result begins with
// the certificate of the key, and each one is followed by its issuer.
func ReadPair(certFile, keyFile string) (pair *tls.Certificate, notes []*Error, err error) {
	issues, others, err := readChain(certFile)
	if err != nil {
		return nil, nil, err
	}
	all := slices.DeleteFunc(slices.Clone(issues), func(old certificate) bool {
		return slices.ContainsFunc(issues, func(c certificate) bool { return c.renews(old) })
	})
	now := time.Now()
	slices.SortStableFunc(all, func(a, b certificate) int { return a.rankAt(now) - b.rankAt(now) })
	key, keyBlock, besideKey, err := readKey(keyFile)
	if err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(all, func(c certificate) bool {
		public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
		return ok && c.parsed != nil && public.Equal(c.parsed.PublicKey)
	})
	if at < 0 {
		return nil, nil, &Error{certFile, problem.New(fmt.Sprintf("cannot be used with key_file %q: the private key does not match the public key of any certificate%s", keyFile, skipped(all, others)), "the key with which the certificate was requested")}
	}
	chain, rest := []certificate{all[at]}, slices.Delete(slices.Clone(all), at, at+1)
	for {
		if at = slices.IndexFunc(rest, func(c certificate) bool { return c.issued(chain[len(chain)-1]) }); at < 0 {
			break
		}
		chain, rest = append(chain, rest[at]), slices.Delete(rest, at, at+1)
	}
	pair = &tls.Certificate{PrivateKey: key, Leaf: chain[0].parsed}
	for _, c := range slices.Concat(chain, rest) { // the rest can be a second way to a root
		pair.Certificate = append(pair.Certificate, c.der)
	}
	for _, c := range rest {
		if c.parsed != nil && !slices.ContainsFunc(all, c.issued) {
			notes = append(notes, &Error{certFile, problem.New(fmt.Sprintf("has a certificate for %s in line %d that is no part of the chain of %s", subject(c), c.line, subject(chain[0])),
				"one certificate with its issuers; an intermediate may be missing")})
		}
	}
	if isTooShort(key) { // no error, because the other certificates of a configuration work
		notes = append(notes, &Error{keyFile, problem.New("has a key that is too short for TLS, so handshakes fail", "RSA with 2048 bits or more, or ECDSA with P-256 or more")})
	}
	// Further up, an expired one can be a cross-signature, which clients skip.
	if len(chain) > 1 && now.After(chain[1].parsed.NotAfter) && now.Before(pair.Leaf.NotAfter) {
		notes = append(notes, &Error{certFile, problem.New(fmt.Sprintf("has the issuer %s in line %d, which expired on %s, so clients can reject the chain",
			subject(chain[1]), chain[1].line, chain[1].parsed.NotAfter.UTC().Format(time.DateOnly)), "the present intermediate of the authority")})
	}
	note := func(path string, blocks []block) {
		for _, b := range blocks {
			isThis := func(der []byte) bool { return bytes.Equal(der, b.der) }
			if b.kind != "EC PARAMETERS" && !isThis(keyBlock.der) && !slices.ContainsFunc(pair.Certificate, isThis) {
				notes = append(notes, unused(path, &b, "only the certificates of cert_file and the first key of key_file count"))
			}
		}
	}
	if note(certFile, others); keyFile != certFile {
		note(keyFile, besideKey)
	}
	return pair, notes, nil
}

// rankAt is the order of choice: valid, not yet valid, expired.
func (c certificate) rankAt(now time.Time) int {
	switch {
	case c.parsed != nil && now.After(c.parsed.NotAfter):
		return 2
	case c.parsed != nil && now.Before(c.parsed.NotBefore):
		return 1
	}
	return 0
}

// skipped continues a sentence about the certificates of a file with one that does not count; empty: all do.
func skipped(all []certificate, others []block) string {
	for _, c := range all {
		if _, err := x509.ParseCertificate(c.der); err != nil {
			return fmt.Sprintf(", but the block %s cannot be read: %v", c.block, err)
		}
	}
	for _, b := range others {
		if b.kind == "TRUSTED CERTIFICATE" {
			return fmt.Sprintf(`, but the block %s counts only after "openssl x509" has converted it`, &b)
		}
	}
	return ""
}

func isTooShort(key crypto.Signer) bool {
	switch key := key.(type) {
	case *rsa.PrivateKey:
		return key.N.BitLen() < 1024
	case *ecdsa.PrivateKey:
		return key.Params().BitSize < 256
	}
	return false
}

func subject(c certificate) string {
	if names := c.parsed.DNSNames; len(names) > 0 {
		return text.Quote(names[0])
	}
	return text.Quote(cmp.Or(c.parsed.Subject.CommonName, c.parsed.Subject.String()))
}

// readKey returns the first private key of a file, its block, and all blocks.
func readKey(path string) (crypto.Signer, *block, []block, error) {
	blocks, err := readBlocks(path)
	if err != nil {
		return nil, nil, nil, err
	}
	at := slices.IndexFunc(blocks, func(b block) bool { return b.isKey() })
	if at < 0 {
		return nil, nil, nil, &Error{path, problem.New(fmt.Sprintf("contains no private key, but a block %s", &blocks[0]), "a private key in PEM format")}
	}
	b := &blocks[at]
	switch {
	case b.headers["DEK-Info"] != "" || b.kind == "ENCRYPTED PRIVATE KEY":
		return nil, nil, nil, &Error{path, problem.New("is encrypted with a password", plainPEM)}
	case b.damage != "":
		return nil, nil, nil, damaged(path, b)
	}
	if key, err := x509.ParsePKCS1PrivateKey(b.der); err == nil {
		return key, b, blocks, nil
	}
	if key, err := x509.ParseECPrivateKey(b.der); err == nil {
		return key, b, blocks, nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(b.der)
	if signer, ok := key.(crypto.Signer); ok {
		return signer, b, blocks, nil
	}
	return nil, nil, nil, &Error{path, problem.New(fmt.Sprintf("has a block %s that is damaged, or is a kind of key that Jetway cannot use", b), "RSA, Ed25519, or ECDSA with a named curve of NIST")}
}
