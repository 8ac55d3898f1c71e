package session

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/dchest/siphash"

	"jetway/internal/problem"
)

const (
	secretSize  = 32
	fileKeysMax = 2 // keys in one file
	keysMax     = 8 // keys of a Keyring
)

// Keyring has the keys of one key file, and earlier keys. The first key
// encrypts, all decrypt. Load balancers with the same file can read each other's
// cookies and find each other's sessions.
type Keyring struct {
	keys []cookieKey
}

type cookieKey struct {
	siv    *siv
	k0, k1 uint64 // for SipHash
	hint   byte   // a character in the cookie that identifies the key
}

// NewSecret returns a line for a key file: 32 random bytes in base64.
func NewSecret() string {
	var b [secretSize]byte
	rand.Read(b[:]) // never fails, according to its documentation
	return base64.StdEncoding.EncodeToString(b[:])
}

const keyWanted = `32 bytes in base64, as "jetway keygen cookie" creates them`

// ParseKeyring reads a key file, with one key per line: the current key, and
// then at most one previous key. It ignores empty lines and lines that begin
// with #.
func ParseKeyring(file []byte) (*Keyring, error) {
	r := &Keyring{}
	for i, line := range strings.Split(string(file), "\n") {
		n, text := i+1, strings.TrimSpace(line)
		if text == "" || text[0] == '#' {
			continue
		}
		secret, err := base64.StdEncoding.Strict().DecodeString(text)
		if err != nil || len(secret) != secretSize {
			return nil, problem.New(fmt.Sprintf("line %d is not a key", n), keyWanted)
		}
		if len(r.keys) == fileKeysMax {
			return nil, problem.New(fmt.Sprintf("line %d is a third key", n), "the current key and at most one previous key")
		}
		r.keys = append(r.keys, newCookieKey(secret))
	}
	if len(r.keys) == 0 {
		return nil, problem.New("contains no key", keyWanted)
	}
	return r, nil
}

// KeyringOf creates a keyring from shared secrets, the current one first. It
// uses at most two.
func KeyringOf(secrets ...[]byte) *Keyring {
	r := &Keyring{}
	for _, s := range secrets[:min(len(secrets), fileKeysMax)] {
		r.keys = append(r.keys, newCookieKey(s))
	}
	return r
}

// WithOldKeys returns a keyring that also decrypts with the keys of others. It
// leaves out what exceeds keysMax.
func (r *Keyring) WithOldKeys(others ...*Keyring) *Keyring {
	all := &Keyring{keys: slices.Clone(r.keys)}
	for _, o := range others {
		for _, k := range o.keys {
			same := func(have cookieKey) bool { return have.k0 == k.k0 && have.k1 == k.k1 }
			if len(all.keys) < keysMax && !slices.ContainsFunc(all.keys, same) {
				all.keys = append(all.keys, k)
			}
		}
	}
	return all
}

func newCookieKey(secret []byte) cookieKey {
	derive := func(label string, n int) []byte {
		key, err := hkdf.Key(sha256.New, secret, nil, "jetway session "+label, n)
		if err != nil {
			panic("BUG: " + err.Error()) // the lengths are constants
		}
		return key
	}
	h := derive("hash", 16)
	k := cookieKey{siv: newSIV(derive("seal", 32)), k0: binary.LittleEndian.Uint64(h), k1: binary.LittleEndian.Uint64(h[8:])}
	k.hint = alphabet[derive("hint", 1)[0]&63]
	return k
}

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// Fingerprints identify the keys without revealing them. The current key comes
// first.
func (r *Keyring) Fingerprints() []uint64 {
	var list []uint64
	for i := range r.keys {
		list = append(list, siphash.Hash(r.keys[i].k0, r.keys[i].k1, []byte("fingerprint")))
	}
	return list
}

// Equal reports whether two keyrings have the same keys.
func (r *Keyring) Equal(o *Keyring) bool {
	return slices.Equal(r.Fingerprints(), o.Fingerprints())
}

// ClusterKeyring is a Keyring for one cluster. Its cookies and session keys are
// not valid in other clusters.
type ClusterKeyring struct {
	keyring     *Keyring
	clusterHash uint64
	pathHash    uint64 // hash of the cookie path; 0: "/"
	site        SiteID // that cookies name; 0: there is only one
	// clusterStates is the state of S2V after the cluster's name, for each key.
	clusterStates [keysMax]block
}

// ForCluster returns the keyring for the cluster with this name.
func (r *Keyring) ForCluster(name string) *ClusterKeyring {
	sum := sha256.Sum256([]byte("scope\x00" + name))
	s := &ClusterKeyring{keyring: r, clusterHash: binary.LittleEndian.Uint64(sum[:])}
	var w Scratch
	for i := range r.keys {
		siv := r.keys[i].siv
		w.s2v = siv.start
		siv.addVector(&w, sum[:])
		s.clusterStates[i] = w.s2v
	}
	return s
}

// ForOtherCluster returns the keyring that another cluster would have with the same keys, path and site.
func (s *ClusterKeyring) ForOtherCluster(name string) *ClusterKeyring {
	other := s.keyring.ForCluster(name)
	other.pathHash, other.site = s.pathHash, s.site
	return other
}

// ForPath returns the keyring for cookies with a path other than "/". The path
// changes the names of the cookies. Otherwise, after a change of the path, the
// browser would send the old and the new cookie with the same name.
func (s *ClusterKeyring) ForPath(path string) *ClusterKeyring {
	at := *s
	at.pathHash = StableHash([]byte(path))
	return &at
}

// ForSite returns the keyring for cookies that also name the site of their member.
func (s *ClusterKeyring) ForSite(name string) *ClusterKeyring {
	at := *s
	at.site = SiteIDOf(name)
	return &at
}

// NamesOtherSite reports whether the member of a cookie is at another site.
func (s *ClusterKeyring) NamesOtherSite(o *OpenedCookie) bool {
	return s.site != 0 && o.Site != 0 && o.Site != s.site
}

// AppCookieSizeMax is the longest session cookie of an application that Jetway
// looks up.
const AppCookieSizeMax = 256

// SessionKey returns the key of a session in the store, from the tenant and the
// value of the application's cookie, which has at most AppCookieSizeMax bytes.
// It allocates nothing.
func (s *ClusterKeyring) SessionKey(w *Scratch, tenant int64, cookie []byte) SessionKey {
	return s.sessionKey(&s.keyring.keys[0], w, tenant, cookie)
}

// OldSessionKey is like SessionKey, with old key i of the keyring; 0 is the
// newest. ok is false if there is none.
func (s *ClusterKeyring) OldSessionKey(i int, w *Scratch, tenant int64, cookie []byte) (k SessionKey, ok bool) {
	if i+1 >= len(s.keyring.keys) {
		return k, false
	}
	return s.sessionKey(&s.keyring.keys[i+1], w, tenant, cookie), true
}

func (s *ClusterKeyring) sessionKey(rk *cookieKey, w *Scratch, tenant int64, cookie []byte) (k SessionKey) {
	binary.LittleEndian.PutUint64(w.hashed[:], s.clusterHash)
	binary.LittleEndian.PutUint64(w.hashed[8:], uint64(tenant))
	n := copy(w.hashed[16:], cookie)
	lo, hi := siphash.Hash128(rk.k0, rk.k1, w.hashed[:16+n])
	binary.LittleEndian.PutUint64(k[:8], lo)
	binary.LittleEndian.PutUint64(k[8:], hi)
	return k
}

// StableHash hashes bytes to a number that is the same on all load balancers,
// with any keys.
func StableHash(b []byte) uint64 { return siphash.Hash(stableHashKey0, stableHashKey1, b) }

// Two arbitrary numbers: they need not be secret.
const stableHashKey0, stableHashKey1 = 0x243f6a8885a308d3, 0x13198a2e03707344

// Derive returns a secret for another purpose. It does not reveal the current key, from which it follows.
func (r *Keyring) Derive(purpose string) [32]byte {
	k := &r.keys[0]
	mac := hmac.New(sha256.New, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, k.k0), k.k1))
	mac.Write([]byte(purpose))
	return [32]byte(mac.Sum(nil))
}
