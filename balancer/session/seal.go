package session

import (
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"time"
)

// CookieValueSize is the length of a Jetway cookie's value: a version, a
// character that identifies the key, and 32 bytes in base64url (16 of tag, 16
// of content).
const CookieValueSize = 2 + 43

// version of the format, which is the first character. With siteVersion, the cookie also names the
// site of the member.
const (
	version     = '1'
	siteVersion = '2'
)

// The encrypted block has the member's ID (8 bytes), the time when the cookie
// was issued (Unix seconds, 4 bytes), and 4 bytes that make two cookies for the same
// member look different: two random ones, or the SiteID if there are several sites, and
// the fraction of that second. They can be random too. Cluster and tenant are associated data
// (RFC 5297, 3): the cookie is not valid for others.
//
// The cipher is AES-SIV with two AES-128 keys, because load balancers with the same
// key cannot agree on unique nonces, and this mode needs none. HKDF-SHA256 with the info
// "jetway session seal" derives the keys from the secret. Numbers are little-endian. The
// member's ID is the start of SHA-256 over "member", NUL, domain, NUL, ID. The associated
// data are SHA-256 over "scope", NUL, "domain/sub_domain", and the tenant's ID as 8 bytes.

// OpenedCookie is the content of a valid cookie.
type OpenedCookie struct {
	Member uint64
	Issued time.Time
	Site   SiteID // 0: none
	OldKey bool   // encrypted with an old key
}

// SiteID identifies a site in cookies.
type SiteID uint16

// SiteIDOf returns the ID of the site with this name. It is never 0.
func SiteIDOf(name string) SiteID { return SiteID(StableHash([]byte(name))%math.MaxUint16 + 1) }

func (s *ClusterKeyring) beginSIV(w *Scratch, key int, tenant int64) *siv {
	siv := s.keyring.keys[key].siv
	w.s2v = s.clusterStates[key]
	binary.LittleEndian.PutUint64(w.cookie[:], uint64(tenant))
	siv.addVector(w, w.cookie[:8])
	return siv
}

// AppendCookieValue appends the value of a cookie that keeps a client of this
// tenant on a member.
func (s *ClusterKeyring) AppendCookieValue(dst []byte, w *Scratch, tenant int64, member uint64, now time.Time) []byte {
	fraction := uint32(uint64(now.Nanosecond()) << 16 / uint64(time.Second))
	if s.site != 0 {
		return s.appendCookieValue(dst, w, tenant, member, now, fraction)
	}
	return s.appendCookieValue(dst, w, tenant, member, now, fraction<<16|rand.Uint32()>>16)
}

func (s *ClusterKeyring) appendCookieValue(dst []byte, w *Scratch, tenant int64, member uint64, now time.Time, salt uint32) []byte {
	siv := s.beginSIV(w, 0, tenant)
	version := byte(version)
	if s.site != 0 {
		version, salt = siteVersion, salt<<16|uint32(s.site)
	}
	plain := w.cookie[blockSize:]
	binary.LittleEndian.PutUint64(plain, member)
	binary.LittleEndian.PutUint32(plain[8:], uint32(now.Unix()))
	binary.LittleEndian.PutUint32(plain[12:], salt)
	siv.addPlaintext(w, plain)
	siv.xorKeyStream(w, plain)
	copy(w.cookie[:], w.tag[:])
	return base64.RawURLEncoding.AppendEncode(append(dst, version, s.keyring.keys[0].hint), w.cookie[:])
}

// OpenCookie decrypts the value of a cookie. ok is false if the cookie is not
// valid for this cluster and tenant. It allocates nothing and takes the same
// time for every invalid cookie.
func (s *ClusterKeyring) OpenCookie(w *Scratch, tenant int64, value []byte) (o OpenedCookie, ok bool) {
	if !LooksSealed(value) {
		return o, false
	}
	for i := range s.keyring.keys {
		if value[1] == s.keyring.keys[i].hint && s.openCookie(w, i, tenant, value[2:], &o) {
			if o.OldKey = i > 0; value[0] == version {
				o.Site = 0
			}
			return o, true
		}
	}
	return o, false
}

func (s *ClusterKeyring) openCookie(w *Scratch, key int, tenant int64, text []byte, o *OpenedCookie) bool {
	siv := s.beginSIV(w, key, tenant)
	if !decode(&w.cookie, text) {
		return false
	}
	copy(w.tag[:], w.cookie[:])
	tag := w.tag
	plain := w.cookie[blockSize:]
	siv.xorKeyStream(w, plain)
	siv.addPlaintext(w, plain)
	if subtle.ConstantTimeCompare(w.tag[:], tag[:]) != 1 {
		return false
	}
	o.Member = binary.LittleEndian.Uint64(plain)
	o.Issued = time.Unix(int64(binary.LittleEndian.Uint32(plain[8:])), 0)
	o.Site = SiteID(binary.LittleEndian.Uint16(plain[12:]))
	return true
}

// ClaimedIssue returns when a cookie of any cluster and tenant says that it was issued, in 65,536ths of Unix seconds; 0: it is
// of none of the keys. Nothing proves this time, so a client must gain nothing by it.
func (s *ClusterKeyring) ClaimedIssue(w *Scratch, value []byte) uint64 {
	for i := range s.keyring.keys {
		if key := &s.keyring.keys[i]; LooksSealed(value) && value[1] == key.hint && decode(&w.cookie, value[2:]) {
			copy(w.tag[:], w.cookie[:])
			plain := w.cookie[blockSize:]
			key.siv.xorKeyStream(w, plain)
			return uint64(binary.LittleEndian.Uint32(plain[8:]))<<16 | uint64(binary.LittleEndian.Uint16(plain[14:]))
		}
	}
	return 0
}

// decode decodes base64url. It accepts only the canonical form: no line breaks,
// no unused bits.
func decode(dst *[2 * blockSize]byte, text []byte) bool {
	var bits, n, at uint
	for _, c := range text {
		v := sextet(c)
		if v > 63 {
			return false
		}
		if bits, n = bits<<6|uint(v), n+6; n >= 8 {
			n -= 8
			dst[at] = byte(bits >> n)
			bits &= 1<<n - 1
			if at++; at == uint(len(dst)) {
				break
			}
		}
	}
	return bits == 0
}

func sextet(c byte) byte {
	switch {
	case c >= 'A' && c <= 'Z':
		return c - 'A'
	case c >= 'a' && c <= 'z':
		return c - 'a' + 26
	case c >= '0' && c <= '9':
		return c - '0' + 52
	case c == '-':
		return 62
	case c == '_':
		return 63
	}
	return 255
}

// LooksSealed reports whether a value has the length and the version of a Jetway cookie.
func LooksSealed(value []byte) bool {
	return len(value) == CookieValueSize && (value[0] == version || value[0] == siteVersion)
}

// CookieNameSuffixSize is the length of the part of the cookie name that
// identifies cluster and tenant.
const CookieNameSuffixSize = 4

// CookieNameSuffix returns the end of the cookie name for a tenant of this
// cluster. So a browser can have separate cookies for several clusters and
// tenants of one host. The suffix does not depend on the keys, but on the
// cookie's path, see ForPath.
func (s *ClusterKeyring) CookieNameSuffix(w *Scratch, tenant int64) (tag [CookieNameSuffixSize]byte) {
	binary.LittleEndian.PutUint64(w.cookie[:], s.clusterHash^s.pathHash)
	binary.LittleEndian.PutUint64(w.cookie[8:], uint64(tenant))
	h := StableHash(w.cookie[:16])
	for i := range tag {
		tag[i] = alphabet[h>>(6*i)&63]
	}
	return tag
}
