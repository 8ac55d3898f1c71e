package tenant

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/test/harness"
)

func hashOf(key any) KeyHash { return sha256.Sum256(fmt.Append(nil, key)) }

func resolverWithKeys(keys *Aliases) *Resolver {
	list, _ := NewList([]Entry{{Name: "acme", ID: 1}}, nil)
	r, _ := NewResolver(Config{}, list)
	r.SetCredentials(Credentials{Keys: keys})
	return r
}

func TestRevokedKeyStaysOutWhenASpreadsheetQuotesItsLine(t *testing.T) {
	keys, err := ReadKeys(fmt.Sprintf("note,tenant,sha256\n\"#removed a\",acme,%s\n\"#2\",acme,%s\n\"#removed\",acme,%s\n", hashOf(1), hashOf(2), hashOf(3)))
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range []error{ErrNotFound, ErrNotFound, nil, ErrNotFound} {
		if _, err := resolverWithKeys(keys).TenantOfKey(hashOf(key), 0, 0); err != want {
			t.Errorf("key %d: %v, want %v", key, err, want)
		}
	}
}

func TestKeysFile(t *testing.T) {
	f, err := ParseKeysFile(fmt.Sprintf("# keys\r\nSHA256;Tenant;note\r\n%X;Acme;a\r\n%s;gone;b\r\n", [32]byte(hashOf(1)), hashOf(2)))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(f.Add(Key{Tenant: "acme", Hash: hashOf(3), Name: `a;"b"`}), f.Add(Key{Tenant: "acme", Hash: hashOf(4)}))
	f.Remove(hashOf(4))
	text, failed := f.Text()
	keys, _ := ReadKeys(text)
	if err != nil || failed != nil || f.Add(Key{Name: "=1+1"}) == nil {
		t.Fatal(err, failed, text)
	}
	r := resolverWithKeys(keys)
	for key, want := range []error{ErrNotFound, nil, ErrNotFound, nil, ErrNotFound} {
		if name, err := r.TenantOfKey(hashOf(key), 0, 0); err != want || err == nil && name != "acme" {
			t.Errorf("key %d: %q, %v in\n%s", key, name, err, text)
		}
	}
	for _, line := range []string{"acme,s3cret", "s3cret!," + hashOf(2).String(), "beta," + hashOf(1).String(), "acme," + hashOf("").String(), "acme"} {
		if _, err := ReadKeys(fmt.Sprintf("%sacme,%s\n%s\n", EmptyKeysFile, hashOf(1), line)); !strings.HasPrefix(fmt.Sprint(err), "line 3") || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", line, err)
		}
	}
	for content, want := range map[string]string{"name,id\nacme,1\n": `no column "org"`, "acme,1\n": `no column "org"`, "name,org\na,x\nb,x\n": "line 3", "name,org\na,x/y\n": "line 2"} {
		if _, err := ReadIssuerIDs(content, "org", nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v", content, err)
		}
	}
}

// TestKeyCache: keys outlast a failure of the directory, but not their removal, even if it was the only one.
func TestKeyCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failure atomic.Pointer[error]
		var lookups atomic.Int64
		good := hashOf("good")
		keys := NewAliasCache(CacheConfig{TTL: time.Minute, NegativeTTL: time.Second, Timeout: time.Second, Entries: 1000, Concurrency: 4, Rate: 100}, func(_ context.Context, hash string) (string, error) {
			if lookups.Add(1); failure.Load() != nil {
				return "", *failure.Load()
			} else if hash != string(good[:]) {
				return "", ErrNotFound
			}
			return "acme", nil
		}, nil)
		go keys.Cache().Run(t.Context())
		r := resolverWithKeys(keys)
		want := func(key string, want error) {
			t.Helper()
			r.TenantOfKey(hashOf(key), 1, time.Now().UnixNano())
			synctest.Wait()
			if _, err := r.TenantOfKey(hashOf(key), 1, time.Now().UnixNano()); err != want {
				t.Errorf("%s: got %v, want %v", key, err, want)
			}
		}
		for i := range 1000 {
			r.TenantOfKey(hashOf(i), 2, time.Now().UnixNano())
		}
		if want("good", nil); lookups.Load() > 100 {
			t.Errorf("%d lookups", lookups.Load())
		}
		failure.Store(new(errors.New("down")))
		time.Sleep(time.Hour)
		want("good", nil)
		want("new", ErrLookupFailed)
		failure.Store(new(ErrNotFound))
		time.Sleep(time.Minute)
		want("good", ErrNotFound)
	})
}

func TestMemoryOfKeys(t *testing.T) {
	harness.Thorough(t)
	n := 30_000
	if os.Getenv("JETWAY_LONG") == "1" {
		n = 1_000_000
	}
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	for name, fill := range map[string]func() *Aliases{
		"file": func() *Aliases {
			var b strings.Builder
			for i := range n {
				fmt.Fprintf(&b, "tenant%d.example.com,%s\n", i, hashOf(i))
			}
			keys, _ := ReadKeys(b.String())
			return keys
		},
		"cache": func() *Aliases {
			keys := NewAliasCache(CacheConfig{Entries: 2 * n, Rate: 1}, func(context.Context, string) (string, error) { return "", nil }, nil)
			for i := range n {
				hash := hashOf(i)
				name := fmt.Sprintf("tenant%d.example.com", i/100)
				id := keys.tenants.number(name, name, Who{})
				keys.cache.save(string(hash[:]), Entry{ID: id}, nil, false)
			}
			return keys
		}} {
		before := heap()
		keys := fill()
		each := (heap() - before) / n
		if t.Logf("%s: %d bytes for each of %d keys", name, each, n); each > 100 || keys.Len() != n && keys.cache.Len() != n {
			t.Error("too many, or keys are missing")
		}
	}
}

// A spreadsheet puts a comment in quotes. The issuer's IDs in it must not lead to the next tenant with the name.
func TestCommentHasNoIssuerIDs(t *testing.T) {
	columns := &Columns{Domain: "cell"}
	for _, content := range []string{
		"name,id,org\n\"#removed acme\",1,old\nacme,2,new\n",
		"id,name,org\n\"#removed 1\",acme,old\n\"#deleted acme/1/2026-01-01T00:00:00.000Z\",,\n2,acme,new\n",
		"id,name,org\n\"#1\",acme,old\n2,acme,new\n",
		"cell,name,id,org\n\"#removed c\",acme,1,old\nc,acme,2,new\n",
	} {
		if f, err := ReadCSV(content, columns); err != nil || len(f.Entries) != 1 {
			t.Fatalf("%q: %v, %v", content, f, err)
		}
		if all, err := IssuerIDsByTenant(content, "org", columns); fmt.Sprint(all) != "map[acme:[new]]" {
			t.Errorf("%q: %v, %v", content, all, err)
		}
	}
}

func TestKeysWarnings(t *testing.T) {
	f := func(content, want string) {
		t.Helper()
		got := KeysWarnings(strings.ReplaceAll(content, "HASH", hashOf("a").String()))
		if said := fmt.Sprint(got); len(got) != min(len(want), 1) || !strings.Contains(said, want) || strings.Contains(said, "jw_") {
			t.Errorf("%q: %s", content, said)
		}
	}
	f("tenant,sha256,note\n# a comment\n#removed acme,HASH\nacme,HASH,x\n", "")
	f("acme,HASH,active\n", "")
	f("tenant,sha256,name\nacme,HASH,NULL\n", "")
	f("tenant,sha256\nNULL,HASH\nNULL,HASH\n", "line 2: NULL in column tenant")
	f("tenant;sha256;Expires At\nacme;HASH;2020\n", "the column expires_at is ignored")
	f("name,tenant,sha256\n#1 billing,acme,HASH\n", "line 2: the row is ignored")
	f("tenant,sha256\n#N/A,jw_secret\n", "line 2: the row is ignored")
}
