package session

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestSIV: the examples of RFC 5297, A.1 and A.2.
func TestSIV(t *testing.T) {
	f := func(key string, vectors []string, plain, want string) {
		t.Helper()
		b := func(s string) []byte {
			v, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		s, w := newSIV(b(key)), new(Scratch)
		w.s2v = s.start
		for _, v := range vectors {
			s.addVector(w, b(v))
		}
		data := b(plain)
		s.addPlaintext(w, data)
		s.xorKeyStream(w, data)
		if got := append(w.tag[:], data...); !bytes.Equal(got, b(want)) {
			t.Fatalf("got  %x\nwant %s", got, want)
		}
	}
	f("fffefdfc fbfaf9f8 f7f6f5f4 f3f2f1f0 f0f1f2f3 f4f5f6f7 f8f9fafb fcfdfeff",
		[]string{"10111213 14151617 18191a1b 1c1d1e1f 20212223 24252627"},
		"11223344 55667788 99aabbcc ddee",
		"85632d07 c6e8f37f 950acd32 0a2ecc93 40c02b96 90c4dc04 daef7f6a fe5c")
	f("7f7e7d7c 7b7a7978 77767574 73727170 40414243 44454647 48494a4b 4c4d4e4f",
		[]string{"00112233 44556677 8899aabb ccddeeff deaddada deaddada ffeeddcc bbaa9988 77665544 33221100",
			"10203040 50607080 90a0", "09f91102 9d74e35b d84156c5 635688c0"},
		"74686973 20697320 736f6d65 20706c61 696e7465 78742074 6f20656e 63727970 74207573 696e6720 5349562d 414553",
		"7bdb6e3b 432667eb 06f4d14b ff2fbd0f cb900f2f ddbe4043 26601965 c889bf17 dba77ceb 094fa663 b7a3f748 ba8af829 ea64ad54 4a272e9c 485b62a3 fd5c0d")
}

const testSecret = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

func ring(t testing.TB, file string) *Keyring {
	t.Helper()
	r, err := ParseKeyring([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestSealVectors: values made by another implementation of AES-SIV and HKDF
// from the description in seal.go.
func TestSealVectors(t *testing.T) {
	f := func(secret, scope string, tenant int64, member uint64, issued int64, salt uint32, want string) {
		t.Helper()
		s, w := ring(t, secret).ForCluster(scope), new(Scratch)
		if got := string(s.appendCookieValue(nil, w, tenant, member, time.Unix(issued, 0), salt)); got != want {
			t.Fatalf("sealed %s, expected %s", got, want)
		}
		o, ok := s.OpenCookie(w, tenant, []byte(want))
		if !ok || o.Member != member || o.Issued.Unix() != issued || o.OldKey {
			t.Fatalf("opened %+v %v", o, ok)
		}
	}
	f("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "as.shared.domain/worker", 0, 0, 0, 0,
		"1WqLkcCiUjla03Zm3vqvqb-K3nOdt0OB-TMQpw4Wm74P4")
	f(testSecret, "as.shared.domain/worker", 42, 0x0123456789abcdef, 1760000000, 0xdeadbeef,
		"1dh4aT7UN_cx4aZK7qkOaAVLSklWz8ump21SZWiBw62ec")
	f(testSecret, "as.jet.domain/mgt", -1, 1<<64-1, 1<<32-1, 1<<32-1,
		"1d97ZB7sf8lrQHDT4hqUzP9UWLiTZAVGCTKdxKusYxjrA")
	if got := MemberID("as.shared.domain", "w1"); got != 0xf5adb4bc1080aaa7 {
		t.Fatalf("member id %#x", got)
	}
}

// TestOpenElsewhere: a cookie is not valid for another cluster or tenant, or
// with other keys. After a change of the keys, it is still valid.
func TestOpenElsewhere(t *testing.T) {
	now, w := time.Now(), new(Scratch)
	second := NewSecret()
	s := ring(t, testSecret).ForCluster("a/worker")
	value := s.AppendCookieValue(nil, w, 1, 7, now)
	f := func(keys, scope string, tenant int64, want bool) {
		t.Helper()
		if _, ok := ring(t, keys).ForCluster(scope).OpenCookie(w, tenant, value); ok != want {
			t.Fatalf("opens: %v, expected %v", ok, want)
		}
	}
	f(testSecret, "a/worker", 1, true)
	f(testSecret, "a/worker", 2, false)
	f(testSecret, "a/mgt", 1, false)
	f(second, "a/worker", 1, false)
	f(second+"\n"+testSecret, "a/worker", 1, true)
	if o, _ := ring(t, "# new\n"+second+"\n\n# old\n"+testSecret+"\n").ForCluster("a/worker").OpenCookie(w, 1, value); !o.OldKey {
		t.Fatal("the old key is not told")
	}
	if bytes.Equal(value, s.AppendCookieValue(nil, w, 1, 7, now)) {
		t.Fatal("two cookies for the same member look alike")
	}
}

// TestWithOldKeys: a keyring with the keys of others opens their cookies and
// finds their sessions, but encrypts with its own key.
func TestWithOldKeys(t *testing.T) {
	now, w := time.Now(), new(Scratch)
	own, old, older := ring(t, testSecret), ring(t, NewSecret()), ring(t, NewSecret())
	all := own.WithOldKeys(own, old, older, old)
	if n := len(all.Fingerprints()); n != 3 {
		t.Fatalf("%d keys, expected 3 different ones", n)
	}
	s := all.ForCluster("a/worker")
	for i, r := range []*Keyring{own, old, older} {
		at := r.ForCluster("a/worker")
		if o, ok := s.OpenCookie(w, 1, at.AppendCookieValue(nil, w, 1, 7, now)); !ok || o.Member != 7 || o.OldKey != (i > 0) {
			t.Errorf("cookie of keyring %d: %+v %v", i, o, ok)
		}
		if i == 0 {
			continue
		}
		if k, ok := s.OldSessionKey(i-1, w, 1, []byte("abc")); !ok || k != at.SessionKey(w, 1, []byte("abc")) {
			t.Errorf("a session of keyring %d has another key", i)
		}
	}
	if _, ok := own.ForCluster("a/worker").OpenCookie(w, 1, s.AppendCookieValue(nil, w, 1, 7, now)); !ok {
		t.Error("the own key does not open a new cookie")
	}
	if _, ok := s.OldSessionKey(2, w, 1, []byte("abc")); ok {
		t.Error("there is a fourth key")
	}
	var many []*Keyring
	for range 2 * keysMax {
		many = append(many, ring(t, NewSecret()))
	}
	if n := len(own.WithOldKeys(many...).Fingerprints()); n != keysMax {
		t.Errorf("%d keys, expected at most %d", n, keysMax)
	}
}

func TestParseKeyring(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		_, err := ParseKeyring([]byte(file))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v, expected %q", err, want)
		}
	}
	f("", "no key")
	f("# nothing\n", "no key")
	f("short", "line 1")
	f(testSecret+"\nAAAA\n", "line 2")
	f(strings.Repeat(testSecret+"\n", 3), "line 3 is a third key")
	f(strings.Repeat("x", 100_000), "line 1 is not a key")
}

// TestForged: no random cookie is valid, and no valid one after one bit has
// changed. With JETWAY_LONG, it tries 10,000,000.
func TestForged(t *testing.T) {
	harness.Thorough(t)
	n := 200_000
	if os.Getenv("JETWAY_LONG") != "" {
		n = 10_000_000
	}
	s, w := ring(t, testSecret+"\n"+NewSecret()).ForCluster("a/worker"), new(Scratch)
	r := rand.New(rand.NewPCG(1, 2))
	genuine := s.AppendCookieValue(nil, w, 1, 7, time.Now())
	forged := make([]byte, len(genuine))
	for i := range n {
		copy(forged, genuine)
		if i%2 == 0 {
			forged[r.IntN(len(forged))] ^= 1 << r.IntN(8)
		} else {
			for j := 2; j < len(forged); j++ {
				forged[j] = alphabet[r.IntN(64)]
			}
		}
		if _, ok := s.OpenCookie(w, 1, forged); ok {
			t.Fatalf("%q opens", forged)
		}
	}
}

// FuzzOpen: only encrypted values are valid, and no value causes a panic.
func FuzzOpen(f *testing.F) {
	s, w := ring(f, testSecret).ForCluster("a/worker"), new(Scratch)
	known := s.appendCookieValue(nil, w, 1, 7, time.Unix(1760000000, 0), 1)
	f.Add(known)
	f.Add(known[:40])
	f.Add([]byte(""))
	f.Add(bytes.Repeat([]byte("1"), 8<<10))
	f.Fuzz(func(t *testing.T, value []byte) {
		o, ok := s.OpenCookie(w, 1, value)
		if ok && !bytes.Equal(value[1:], known[1:]) { // the version is not sealed; it only says whether the salt has a site
			t.Fatalf("%q opens: %+v", value, o)
		}
		if again, ok2 := s.OpenCookie(w, 1, value); again != o || ok2 != ok {
			t.Fatal("opens differently the second time")
		}
	})
}

func TestKeys(t *testing.T) {
	w := new(Scratch)
	s := ring(t, testSecret).ForCluster("a/worker")
	long := bytes.Repeat([]byte("x"), AppCookieSizeMax)
	keys := map[SessionKey]string{}
	for name, k := range map[string]SessionKey{
		"this":    s.SessionKey(w, 1, []byte("abc")),
		"tenant":  s.SessionKey(w, 2, []byte("abc")),
		"cookie":  s.SessionKey(w, 1, []byte("abd")),
		"cluster": ring(t, testSecret).ForCluster("b/worker").SessionKey(w, 1, []byte("abc")),
		"secret":  ring(t, NewSecret()).ForCluster("a/worker").SessionKey(w, 1, []byte("abc")),
		"long":    s.SessionKey(w, 1, long),
		"shorter": s.SessionKey(w, 1, long[1:]),
	} {
		if keys[k] != "" {
			t.Fatalf("%s and %s have the same key", name, keys[k])
		}
		keys[k] = name
	}
	rotated := ring(t, NewSecret()+"\n"+testSecret).ForCluster("a/worker")
	if old, ok := rotated.OldSessionKey(0, w, 1, []byte("abc")); !ok || old != s.SessionKey(w, 1, []byte("abc")) {
		t.Fatal("a key from before the rotation is another one now")
	}
	if rotated.CookieNameSuffix(w, 1) != s.CookieNameSuffix(w, 1) || s.CookieNameSuffix(w, 1) == s.CookieNameSuffix(w, 2) {
		t.Fatal("the cookie's name depends on keys, or not on the tenant")
	}
	if at := s.ForPath("/app"); at.CookieNameSuffix(w, 1) == s.CookieNameSuffix(w, 1) || at.CookieNameSuffix(w, 1) == s.ForPath("/b").CookieNameSuffix(w, 1) || at.CookieNameSuffix(w, 1) != rotated.ForPath("/app").CookieNameSuffix(w, 1) ||
		at.SessionKey(w, 1, long) != s.SessionKey(w, 1, long) {
		t.Fatal("the cookie's name does not depend on its path, or what it names does")
	}
}

func TestSealAllocations(t *testing.T) {
	w, buf := new(Scratch), make([]byte, 0, 64)
	s := ring(t, testSecret).ForCluster("a/worker")
	value := s.AppendCookieValue(nil, w, 1, 7, time.Now())
	if n := testing.AllocsPerRun(100, func() {
		s.OpenCookie(w, 1, value)
		s.AppendCookieValue(buf, w, 1, 7, time.Unix(0, 0))
		s.SessionKey(w, 1, value)
		s.CookieNameSuffix(w, 1)
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func BenchmarkSeal(b *testing.B) {
	w, buf := new(Scratch), make([]byte, 0, 64)
	s := ring(b, testSecret).ForCluster("a/worker")
	now := time.Now()
	value := s.AppendCookieValue(nil, w, 1, 7, now)
	b.Run("Open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.OpenCookie(w, 1, value)
		}
	})
	b.Run("Seal", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.AppendCookieValue(buf, w, 1, 7, now)
		}
	})
	b.Run("Key", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.SessionKey(w, 1, value[:32])
		}
	})
	b.Run("Tag", func(b *testing.B) {
		for b.Loop() {
			s.CookieNameSuffix(w, 1)
		}
	})
}
