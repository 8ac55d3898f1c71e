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
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/internal/replica"
	"jetway/tenant"
)

// record is what all load balancers know about the certificate of one host. Issued and
// Order never change; a change replaces them.
type record struct {
	progress
	Issued *issued // nil: there is no certificate yet
}

// progress is a record without its certificate.
type progress struct {
	Host      string     `json:"Host"`
	OnDemand  bool       `json:"OnDemand,omitempty"`  // a tenant's host, for which a client or a check has asked
	Tenant    string     `json:"Tenant,omitempty"`    // whose host it is
	Who       tenant.Who `json:"Who,omitzero"`        // zero: not known
	Order     *order     `json:"Order,omitempty"`     // nil: none is in progress
	Failures  int        `json:"Failures,omitempty"`  // orders that failed since the last success
	LastError string     `json:"LastError,omitempty"` // why there is no newer certificate; also for a delay
	RetryAt   time.Time  `json:"RetryAt,omitzero"`    // do not order before
	RetryFrom string     `json:"RetryFrom,omitempty"` // the directory for which RetryAt counts; empty: all

	Delegation  string   `json:"Delegation,omitempty"`  // the name in the operator's zone to which _acme-challenge leads
	IsElsewhere bool     `json:"IsElsewhere,omitempty"` // the host itself does not lead here
	IsRejected  bool     `json:"IsRejected,omitempty"`  // LastError is that the authority does not accept the name
	IsRemoved   bool     `json:"IsRemoved,omitempty"`   // no tenant has the host, so its certificate runs out
	Refusals    refusals `json:"Refusals,omitzero"`
	// TakenBy is another tenant that has had the host since. Its deletion ends the certificate too, which proves nothing for it.
	TakenBy tenant.Who `json:"TakenBy,omitzero"`
	// IsInDoubt says that a deleted tenant has had the host, and that the directory has not said since who has it now.
	IsInDoubt bool `json:"IsInDoubt,omitempty"`
}

// giveTo makes it the record of a tenant.
func (p *progress) giveTo(name string, who tenant.Who) {
	p.OnDemand, p.Tenant, p.Who, p.TakenBy, p.IsInDoubt = true, name, who, tenant.Who{}, false
}

// refusals says how the authority's own check of a host has failed since the last certificate.
type refusals struct {
	First     time.Time `json:"First"`
	Last      time.Time `json:"Last"`
	IsCAA     bool      `json:"IsCAA,omitempty"`
	Detail    string    `json:"Detail,omitempty"`    // what the authority has said last
	Skip      int       `json:"Skip,omitempty"`      // so many challenges, because they have failed
	Forgiven  time.Time `json:"Forgiven"`            // when the authority counts none of them any more
	IsStopped bool      `json:"IsStopped,omitempty"` // Jetway orders nothing until a client or a check asks for it
}

// lastedLong reports whether the check has failed for so long that the host must have left.
func (f *refusals) lastedLong() bool { return f.Last.Sub(f.First) >= week }

// allowNext returns when the authority allows the next failure. It allows 5, and forgets one each checkPauseMin.
func (f *refusals) allowNext() time.Time { return f.Forgiven.Add(-4 * checkPauseMin) }

// mustPause reports whether it is too early to order from an authority again. A pause that is longer than any can be
// is from a clock that was ahead.
func (r *record) mustPause(now time.Time, directory string) bool {
	return now.Before(r.RetryAt) && r.RetryAt.Sub(now) <= retryAfterMax+retryPauseMax && (r.RetryFrom == "" || r.RetryFrom == directory)
}

// overtakes reports whether an order that began with another record is needless: there is a newer certificate, or the tenant is deleted.
func (r *record) overtakes(before *record) bool {
	return r.Issued.replaces(before.Issued) || before.OnDemand && !r.OnDemand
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

// issued is a certificate. There can be hundreds of thousands, so its texts are parts of its record in the store, and
// only a handshake parses them.
type issued struct {
	Directory string    // of the authority
	RenewAt   time.Time // advice of the authority; zero: none
	Revoked   bool
	// Version is greater than that of the previous one only if a certificate must replace one that ends later.
	Version int

	key, der            string // PKCS #8, and the certificate of the host
	chainKey            string // of the record with the certificates of its authority
	newChain            string // the value of that record, until it is stored
	notBefore, notAfter time.Time
	firstAt             time.Time // when the host got its first one
	tls                 *atomic.Pointer[tls.Certificate]
}

// order is an order in progress. Another load balancer can continue it.
type order struct {
	Directory string `json:"Directory"`
	URL       string `json:"URL"`
	Key       []byte `json:"Key"` // PKCS #8, of the new certificate
	// KeyDigest is what the certificate for a challenge of type tls-alpn-01 has;
	// empty: there is no such challenge now.
	KeyDigest []byte `json:"KeyDigest,omitempty"`
	// AfterRevocation is the result of record.revocation when Key was made.
	AfterRevocation string `json:"AfterRevocation,omitempty"`
}

// revocation names the certificate if it is revoked; empty: it is not.
func (r *record) revocation() string {
	if r.Issued == nil || !r.Issued.Revoked {
		return ""
	}
	return hex.EncodeToString([]byte(keyOf(r.Issued.der)))
}

// distrusts reports whether the key of an order was stored beside one that is revoked since. Others can have both.
func (r *record) distrusts(o *order) bool {
	return r.revocation() != "" && o.AfterRevocation != r.revocation()
}

// chainMax limits the certificates of a chain.
const chainMax = 10

// newIssued checks a certificate. chain is in DER, and begins with that of the host.
func newIssued(host string, chain [][]byte, privateKey []byte) (*issued, error) {
	if len(chain) == 0 || len(chain) > chainMax {
		return nil, fmt.Errorf("the chain has %d certificates", len(chain))
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return nil, err
	}
	key, err := parseKey(privateKey)
	if err != nil {
		return nil, err
	}
	if public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(leaf.PublicKey) {
		return nil, errors.New("the certificate has another key")
	}
	if !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.EqualFold(name, host) }) {
		return nil, fmt.Errorf("the certificate is for %s", strings.Join(leaf.DNSNames, ", "))
	}
	i := &issued{key: string(privateKey), der: string(chain[0]), notBefore: leaf.NotBefore, notAfter: leaf.NotAfter, firstAt: leaf.NotBefore}
	if len(chain) > 1 {
		var w replica.Encoder
		for _, der := range chain[1:] {
			w.Text(string(der))
		}
		i.newChain = string(w.Bytes)
		i.chainKey = keyOf(i.newChain)
	}
	return i, nil
}

// encode returns the value of its record.
func (i *issued) encode(host string) string {
	var w replica.Encoder
	for _, text := range []string{host, i.Directory, i.key, i.der, i.chainKey} {
		w.Text(text)
	}
	for _, t := range []time.Time{i.notBefore, i.notAfter, i.firstAt, i.RenewAt} {
		w.Uint(uint64(t.UnixMilli()))
	}
	flags := uint64(i.Version) << 1
	if i.Revoked {
		flags |= 1
	}
	w.Uint(flags)
	return string(w.Bytes)
}

// decodeIssued is the opposite of encode. A later release can add to the end.
func decodeIssued(value string) (host string, i *issued, err error) {
	d := replica.Decoder{Bytes: []byte(value)}
	i = &issued{tls: new(atomic.Pointer[tls.Certificate])}
	for _, text := range []*string{&host, &i.Directory, &i.key, &i.der, &i.chainKey} {
		size := len(d.Text())
		end := len(value) - len(d.Bytes)
		*text = value[end-size : end]
	}
	for _, t := range []*time.Time{&i.notBefore, &i.notAfter, &i.firstAt, &i.RenewAt} {
		*t = time.UnixMilli(int64(d.Uint())).UTC()
	}
	flags := d.Int(math.MaxInt32)
	if i.Version, i.Revoked = flags>>1, flags&1 != 0; d.Invalid || host == "" {
		return "", nil, errors.New("it is incomplete")
	}
	return host, i, nil
}

// leaf returns the certificate of the host.
func (i *issued) leaf() *x509.Certificate {
	leaf, err := x509.ParseCertificate([]byte(i.der))
	if err != nil {
		panic("BUG: newIssued has accepted an invalid certificate: " + err.Error())
	}
	return leaf
}

// replaces reports whether i is used instead of other, on all load balancers: of two
// certificates, the one that ends last. nil is no certificate.
func (i *issued) replaces(other *issued) bool {
	if i == nil || other == nil {
		return i != nil
	}
	return cmp.Or(cmp.Compare(i.Version, other.Version), i.notAfter.Compare(other.notAfter), strings.Compare(i.der, other.der)) > 0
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
