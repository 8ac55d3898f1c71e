package certificate

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/tenant"
)

// record is what all load balancers know about the certificate of one host. Issued and
// Order never change; a change replaces them.
type record struct {
	Host      string     `json:"Host"`
	OnDemand  bool       `json:"OnDemand,omitempty"`  // a tenant's own host, for which a client has asked
	Tenant    string     `json:"Tenant,omitempty"`    // whose host it is
	Who       tenant.Who `json:"Who,omitzero"`        // zero: release 7e7b4e3 has ordered it
	Order     *order     `json:"Order,omitempty"`     // nil: none is in progress
	Failures  int        `json:"Failures,omitempty"`  // orders that failed since the last success
	LastError string     `json:"LastError,omitempty"` // why there is no newer certificate; also for a delay
	RetryAt   time.Time  `json:"RetryAt,omitzero"`    // do not order before
	RetryFrom string     `json:"RetryFrom,omitempty"` // the directory for which RetryAt counts; empty: all
	Issued    *issued    `json:"Issued,omitempty"`    // nil: there is no certificate yet; the last field, see encode
}

// mustPause reports whether it is too early to order from an authority again.
func (r *record) mustPause(now time.Time, directory string) bool {
	return now.Before(r.RetryAt) && (r.RetryFrom == "" || r.RetryFrom == directory)
}

// changeIssued changes a copy of the certificate, because others read the old one; nothing if
// there is none.
func (r *record) changeIssued(change func(*issued)) {
	if r.Issued != nil {
		i := *r.Issued
		change(&i)
		r.Issued = &i
	}
}

// issued is a certificate.
type issued struct {
	Directory string    `json:"Directory"`        // of the authority
	Key       []byte    `json:"Key"`              // PKCS #8
	RenewAt   time.Time `json:"RenewAt,omitzero"` // advice of the authority; zero: none
	Revoked   bool      `json:"Revoked,omitempty"`
	// Version decides which of two certificates is in use. It is greater than that of
	// the previous one only if a certificate must replace one that ends later.
	Version int `json:"Version,omitempty"`
	// Chain has the certificates in DER, that of the host first. It is the last field, see
	// encode.
	Chain [][]byte `json:"Chain"`

	// These are set by load. There can be thousands, so tls has no Leaf, which is large.
	tls                 *tls.Certificate
	notBefore, notAfter time.Time
}

// order is an order in progress. Another load balancer can continue it.
type order struct {
	Directory string `json:"Directory"`
	URL       string `json:"URL"`
	Key       []byte `json:"Key"` // PKCS #8, of the new certificate
	// KeyDigest is what the certificate for a challenge of type tls-alpn-01 has;
	// empty: there is no such challenge now.
	KeyDigest []byte `json:"KeyDigest,omitempty"`
}

// chainMax limits the certificates of a chain.
const chainMax = 10

// load checks the certificate and prepares it for TLS.
func (i *issued) load(host string) error {
	if len(i.Chain) == 0 || len(i.Chain) > chainMax {
		return fmt.Errorf("the chain has %d certificates", len(i.Chain))
	}
	leaf, err := x509.ParseCertificate(i.Chain[0])
	if err != nil {
		return err
	}
	key, err := parseKey(i.Key)
	if err != nil {
		return err
	}
	if public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(leaf.PublicKey) {
		return errors.New("the certificate has another key")
	}
	if !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.EqualFold(name, host) }) {
		return fmt.Errorf("the certificate is for %s", strings.Join(leaf.DNSNames, ", "))
	}
	i.tls, i.notBefore, i.notAfter = &tls.Certificate{Certificate: i.Chain, PrivateKey: key}, leaf.NotBefore, leaf.NotAfter
	return nil
}

// leaf returns the certificate of the host.
func (i *issued) leaf() *x509.Certificate {
	leaf, err := x509.ParseCertificate(i.Chain[0])
	if err != nil {
		panic("BUG: load has accepted an invalid certificate: " + err.Error())
	}
	return leaf
}

// replaces reports whether i is used instead of other, on all load balancers: of two
// certificates, the one that ends last. nil is no certificate.
func (i *issued) replaces(other *issued) bool {
	if i == nil || other == nil {
		return i != nil
	}
	return cmp.Or(cmp.Compare(i.Version, other.Version), i.notAfter.Compare(other.notAfter), bytes.Compare(i.Chain[0], other.Chain[0])) > 0
}

func (i *issued) life() time.Duration { return i.notAfter.Sub(i.notBefore) }

// renewAt returns when to order the next certificate: when the authority advises it,
// but not in the last tenth of the lifetime, or else with a third of the life left.
func (i *issued) renewAt() time.Time {
	life := i.life()
	if i.RenewAt.IsZero() {
		return i.notAfter.Add(-life / 3)
	}
	if latest := i.notAfter.Add(-life / 10); i.RenewAt.After(latest) {
		return latest
	}
	return i.RenewAt
}

// account is the account at the certificate authority. The same key is used for all
// authorities.
type account struct {
	Key     []byte    `json:"Key"` // PKCS #8
	Created time.Time `json:"Created"`

	signer     crypto.Signer // set by load
	thumbprint string
}

func (a *account) load() (err error) {
	if a.signer, err = parseKey(a.Key); err != nil {
		return err
	}
	a.thumbprint, err = (&acme.Account{PrivateKey: a.signer}).Thumbprint()
	return err
}

// replaces reports whether a is used instead of other: the oldest one.
func (a *account) replaces(other *account) bool {
	if a == nil || other == nil {
		return a != nil
	}
	return cmp.Or(other.Created.Compare(a.Created), bytes.Compare(a.Key, other.Key)) > 0
}

func parseKey(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key cannot sign")
	}
	return signer, nil
}

// newKey returns a new private key in PKCS #8.
func newKey(useRSA bool) ([]byte, error) {
	var key crypto.Signer
	var err error
	if useRSA {
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}
