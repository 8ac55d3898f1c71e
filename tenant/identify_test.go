package tenant

import (
	"bytes"
	"net/url"
	"runtime"
	"strings"
	"testing"
)

// fields has headers as name and value in turn.
type fields []string

func (f fields) Field(name string, from int) ([]byte, int) {
	for i := from; i < len(f); i += 2 {
		if strings.EqualFold(f[i], name) {
			return []byte(f[i+1]), i + 2
		}
	}
	return nil, -1
}

func mustIdentifier(t testing.TB, rules ...Rule) *Identifier {
	t.Helper()
	id, err := NewIdentifier(rules)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestFind: want is the name. "-" means that there is none, "" that it is
// invalid, and "?" that members could read different ones.
func TestFind(t *testing.T) {
	f := func(rule Rule, req Request, want string) {
		t.Helper()
		var found Found
		got := "-"
		if mustIdentifier(t, rule).Find(&found, &req) {
			if got = string(found.Name()); found.ambiguous {
				got += "?"
			}
		}
		if got != want {
			t.Fatalf("%+v in %+v: %q, want %q", rule, req, got, want)
		}
	}
	host := func(pattern, h, want string) {
		t.Helper()
		f(Rule{Host: pattern}, Request{Host: []byte(h)}, want)
	}
	host("{tenant}.apps.example.com", "acme.apps.example.com", "acme")
	host("{Tenant}.apps.example.com", "acme.apps.example.com", "acme")
	host("{tenant}.Apps.example.com", "acme.com.apps.example.com", "acme.com") // several labels
	host("{tenant}.apps.example.com", "apps.example.com", "-")
	host("{tenant}.apps.example.com", "acme.xapps.example.com", "-")
	host("{tenant}.apps.example.com", "acme.apps.example.com.evil.org", "-")
	host("{tenant}.apps.example.com", "_x.apps.example.com", "")
	host("www.{tenant}.example.com", "www.acme.example.com", "acme")
	host("www.{tenant}.example.com", "www.example.com", "-")
	host("www.{tenant}.example.com", "acme.example.com", "-")

	header := func(trusted bool, want string, list ...string) {
		t.Helper()
		f(Rule{Header: "X-Tenant"}, Request{Fields: fields(list), Trusted: trusted}, want)
	}
	header(true, "acme", "Host", "a", "x-tenant", "ACME")
	header(false, "-", "x-tenant", "acme")
	header(true, "-", "x-tenants", "acme")
	header(true, "", "x-tenant", "a b")
	header(true, "", "x-tenant", "")
	header(true, "acme", "X-Tenant", "acme", "X-Tenant", "acme")
	header(true, "acme", "X-Tenant", "acme", "X-Tenant", "ACME")
	header(true, "?", "X-Tenant", "acme", "X-Tenant", "t2") // members could use either of them
	f(Rule{Header: "X-Tenant"}, Request{Trusted: true}, "-")

	for target, want := range map[string]string{"/a;org=t2": "?", "/a;b=c&org=t2?org=t1": "?", "/a;org=t1?org=t1": "t1", "/a;jsessionid=1?org=t1": "t1", "/a&org=t2": "-"} {
		path, query, _ := strings.Cut(target, "?")
		f(Rule{Query: "org"}, Request{Path: []byte(path), Query: []byte(query)}, want)
	}

	cookie := func(trusted bool, want string, list ...string) {
		t.Helper()
		f(Rule{Cookie: "tenant"}, Request{Fields: fields(list), Trusted: trusted}, want)
	}
	cookie(true, "acme", "Cookie", "tenant=acme")
	cookie(true, "acme", "Cookie", `a=b; tenant="acme"; c`)
	cookie(true, "acme", "Cookie", "a=b", "Cookie", "xtenant=t2;tenant=acme")
	cookie(true, "acme", "Cookie", "tenant=acme; tenant=acme")
	cookie(true, "?", "Cookie", "tenant=acme; tenant=t2")
	cookie(true, "?", "Cookie", "tenant=acme", "Cookie", "tenant=t2")
	cookie(true, "", "Cookie", "tenant=")
	cookie(true, "-", "Cookie", "Tenant=acme")            // cookie names have a case
	cookie(true, "?", "Cookie", "Tenant=t2; tenant=acme") // but not for ASP.NET
	for _, other := range []string{"%74enant=t2", "tenant =t2", "tenant[]=t2", `TENANT[0]="t2"`, "a=b tenant=t2", "a=b,tenant=t2"} {
		cookie(true, "?", "Cookie", other) // none for some
		cookie(true, "?", "Cookie", other+"; tenant=acme")
		cookie(true, "?", "Cookie", "tenant=acme", "Cookie", other)
		cookie(true, "t2", "Cookie", other+"; tenant=t2")
	}
	for _, header := range []string{"Tenant=t2%20; tenant=acme", "Tenant=acme,t2; tenant=acme", `tenant="\164"`, "tenant= t2", "[ ?tenant[]=t2",
		"tenant =t2\xa0", "tenant =t2 a=b", "tenant=acme; a=1 tenant=" + strings.Repeat(" ", 800) + "t2", `tenant=acme; a=1 tenant="\1642"`, "tenant=acme; a=b,tenant=t2,c=d", "tenant=acme tenant=t2"} {
		cookie(true, "?", "Cookie", header)
	}
	for _, invalid := range []string{"Acme Inc", "José", "acme,t2"} {
		cookie(true, "", "Cookie", "tenant="+invalid)
	}
	cookie(true, "acme", "Cookie", `last=/a?tenant=t2; prefs="tenant=t2&b=c"; tenants=t2; tenant=acme`)
	for _, other := range []string{"org.id", "org id", "org[id"} { // PHP
		f(Rule{Cookie: "org_id"}, Request{Fields: fields{"Cookie", other + "=t2; org_id=acme"}, Trusted: true}, "?")
	}
	cookie(true, "-", "Cookie", ";;tenant;")
	cookie(false, "-", "Cookie", "tenant=acme")
}

// TestFindInQuery: a name is found in every spelling. If frameworks could read
// different names, it is ambiguous.
func TestFindInQuery(t *testing.T) {
	f := func(query, want string) {
		t.Helper()
		var found Found
		got := "-"
		if mustIdentifier(t, Rule{Query: "tenant_id"}).Find(&found, &Request{Query: []byte(query)}) {
			if got = string(found.Name()); found.ambiguous {
				got += "?"
			}
		}
		if got != want {
			t.Errorf("%q: %q, want %q", query, got, want)
		}
	}
	f("tenant_id=t1", "t1")
	f("a=b&tenant_id=T1&c", "t1")
	f("%74enant%5fid=t1", "t1")
	f("tenant_id=t1&tenant_id=%541", "t1")
	f("tenant_id=t1&tenant_id[]=t1", "t1")
	f("&&=&;&a;b=c&tenant_id=t1", "t1")
	f("tenant_id=", "")
	f("tenant_id=a b", "")
	f("", "-")
	f("tenant_id", "-")
	f("xtenant_id=t1&tenant_idx=t1&tenant_i=t1&tenant_id[name]=t1&a[tenant_id]=t1&a?tenant_id=t1&tenant[id]=t1&tenant%5Bid%5D=t1", "-")
	f("TENANT_ID=&tenant_id[]", "-")
	for _, other := range []string{"tenant_id", "%74enant_id", "tenant%5Fid", "TENANT_ID", "tenant.id", "tenant+id", "tenant%20id", "+tenant_id", "%20tenant_id", "tenant_id[]",
		"tenant_id%5b%5D", "tenant_id[0]", "tenant_id[]x", "tenant_id%00x", "%u0074enant_id", "tenant[id", "[tenant_id]", "tenant_id]", "?tenant_id", "?tenant[id", "?tenant_id[]", "tenant_id[+]", "tenant[id%00]", "tenant_id%00;", "tenant_id[];a;b"} {
		f("tenant_id=t1&"+other+"=t2", "?")
		f(other+"=t2&tenant_id=t1", "?")
		f("tenant_id=t1&a=b;"+other+"=t2", "?")
		f("tenant_id=t1;"+other+"=t2", "?")
		f("tenant_id=t1&"+other, "?") // empty for some
		if !strings.EqualFold(strings.NewReplacer("%74", "t", "%5F", "_").Replace(other), "tenant_id") || other == "TENANT_ID" {
			f(other+"=t2", "?") // none for some
		}
	}
	f("tenant_id=t1;a=b", "?")
	f("a=b;tenant_id=t1", "?")
}

func TestSimilarNestedName(t *testing.T) {
	for sent, want := range map[string]bool{"user[role]": true, "user%5Brole%5D": true, "user[role]x": true, "user[role][": true, "user[role": true, "[user][role]": true,
		"user]role": true, "User[[role]]": true, "user[roles]": false, "user[name]": false, "users[role]": false, "user": false, "user[": false, "userrole": false, "": false} {
		if got := SimilarName([]byte(sent), "user[role]"); got != want {
			t.Errorf("%q: %v", sent, got)
		}
	}
}

// TestCookieIsReadOnce: what members ignore before a name would otherwise be read again for each of its words.
func TestCookieIsReadOnce(t *testing.T) {
	for _, word := range []string{"? ", "[ ", "+ ", "%20 "} {
		var names []string
		ReadCookieLeniently([]byte(strings.Repeat(word, 1000)+"a b=1"), func(sent, _ []byte) bool {
			names = append(names, string(sent))
			return true
		})
		if got := strings.Join(names, "|"); got != "a b|b" {
			t.Errorf("after %q, %d names: %.40q", word, len(names), got)
		}
	}
}

// TestOrder: the first rule that finds a name counts, but a query rule always
// comes last.
func TestOrder(t *testing.T) {
	id := mustIdentifier(t, Rule{Query: "tenantDomain"}, Rule{Host: "{tenant}.example.com"}, Rule{Path: "**/t/{tenant}/"})
	f := func(host, path, query, want string) {
		t.Helper()
		var found Found
		id.Find(&found, &Request{Host: []byte(host), Path: []byte(path), Query: []byte(query)})
		if got := string(found.Name()); got != want {
			t.Fatalf("%s%s?%s: %q, want %q", host, path, query, got, want)
		}
	}
	f("a.example.com", "/t/b/", "tenantDomain=c", "a")
	f("example.com", "/t/b/", "tenantDomain=c", "b")
	f("example.com", "/", "tenantDomain=c", "c")
	f("_.example.com", "/t/b/", "", "") // invalid, but not missing
}

func TestServicesHaveTheirOwnRules(t *testing.T) {
	r, err := NewResolver(Config{Identify: []Rule{{Path: "**/t/{tenant}/"}},
		Services: map[string][]Rule{"own": {{Query: "who"}}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var found Found
	if r.Identifier("own").Find(&found, &Request{Path: []byte("/t/acme/")}) {
		t.Fatal("the global rule counts where the service has its own")
	}
	if !r.Identifier("other").Find(&found, &Request{Path: []byte("/t/acme/")}) {
		t.Fatal("the global rule does not count for other services")
	}
	// An encoded slash that does not change the tenant is allowed.
	if p := []byte("/a/t%2facme/x"); r.Identifier("own").EncodedSlashesAmbiguous(p) || !r.Identifier("other").EncodedSlashesAmbiguous(p) {
		t.Fatal("the encoded slash is not judged by the rules of its service")
	}
}

func TestCompileRuleRefuses(t *testing.T) {
	for _, c := range []Rule{{}, {Path: "/t/{tenant}", Query: "x"}, {Path: "/t/"}, {Path: "**/{tenant}"},
		{Path: "/{tenant}/x"}, {Path: "/a*/{tenant}"}, {Query: "a=b"}, {Path: "//{tenant}"}, {Path: "**"},
		{Header: "a b"}, {Header: "X:"}, {Cookie: "a=b"}, {Host: "example.com"}, {Host: "{tenant}"}, {Host: "{tenant}."},
		{Host: "x{tenant}.example.com"}, {Host: "{tenant}.*.com"}, {Host: "{tenant}.a..b"}, {Host: "{tenant}example.com"}, {Host: "{tenant}.{tenant}.com"}} {
		if _, err := compileRule(c); err == nil {
			t.Fatalf("%+v was accepted", c)
		}
	}
}

func TestResolveAllocatesNothing(t *testing.T) {
	r := newResolver(t, Rule{Header: "X-Tenant"}, Rule{Cookie: "tenant"}, Rule{Host: "{tenant}.example.com"}, Rule{Path: "**/t/{tenant}/"})
	var found Found
	req := &Request{Host: []byte("www.example.org"), Path: []byte("/services/t/acme/echo"), Query: []byte("a=1"), Trusted: true, Fields: noFields{}}
	if n := testing.AllocsPerRun(100, func() { r.Resolve(&found, r.defaultIdentifier, req) }); n != 0 || found.ID != 42 {
		t.Fatalf("%v allocations, id %d", n, found.ID)
	}
	cookies := []byte("a=b c=d; Tenant=acme")
	if n := testing.AllocsPerRun(100, func() { r.defaultIdentifier.rules[1].findSimilarCookies(&found, cookies, true) }); n != 0 {
		t.Fatalf("%v allocations for cookies", n)
	}
	byQuery := mustIdentifier(t, Rule{Query: "tenant"})
	req = &Request{Path: []byte("/"), Query: []byte("a=1&tenant=acme&tenant=ACME;b")}
	if n := testing.AllocsPerRun(100, func() { r.Resolve(&found, byQuery, req) }); n != 0 || found.Outcome != Ambiguous {
		t.Fatalf("%v allocations, outcome %v", n, found.Outcome)
	}
}

// TestPeekAllocatesLittle: the review of orders peeks at every tenant that has one, again and again.
func TestPeekAllocatesLittle(t *testing.T) {
	r := newResolver(t)
	const times = 10_000
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range times {
		if f := r.Peek("acme"); f.ID != 42 {
			t.Fatalf("acme has the ID %d", f.ID)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / times; each > 100 {
		t.Fatalf("%d bytes each", each)
	}
}

type noFields struct{}

func (noFields) Field(string, int) ([]byte, int) { return nil, -1 }

// FuzzFind: the name is always valid or empty, only the parts that the rules
// name have an influence, and clients that are not trusted cannot name a tenant
// in a header.
func FuzzFind(f *testing.F) {
	f.Add([]byte("a.example.com"), []byte("/t/b/"), []byte("d=c"), []byte("tenant=x"))
	f.Add([]byte("x"), []byte("/t/%00"), []byte("%64=%2e"), []byte("tenant=\"x\"; tenant=y"))
	f.Add([]byte("x"), []byte("/t/t/a/t/"), []byte(""), []byte(""))
	f.Add([]byte("x"), []byte("/t/"), []byte(""), []byte(""))
	id := mustIdentifier(f, Rule{Header: "X-Tenant"}, Rule{Cookie: "tenant"}, Rule{Host: "{tenant}.example.com"},
		Rule{Path: "**/t/{tenant}/"}, Rule{Query: "d"})
	f.Fuzz(func(t *testing.T, host, path, query, cookie []byte) {
		if len(path) == 0 || path[0] != '/' {
			return
		}
		req := Request{Host: host, Path: path, Query: query, Fields: fields{"Cookie", string(cookie), "X-Tenant", string(host)}}
		var untrusted, bare Found
		named := id.Find(&untrusted, &req)
		if n := untrusted.Name(); len(n) > 0 && !ValidName(n) || !named && len(n) > 0 {
			t.Fatalf("found %q", n)
		}
		req.Fields = nil
		if id.Find(&bare, &req) != named || !bytes.Equal(bare.Name(), untrusted.Name()) {
			t.Fatalf("fields of an untrusted client name %q", untrusted.Name())
		}
		req.Trusted, req.Fields = true, fields{"Cookie", string(cookie), "X-Tenant", string(host)}
		id.Find(&bare, &req)
		if n := bare.Name(); len(n) > 0 && !ValidName(n) {
			t.Fatalf("found %q", n)
		}
		// The fast search in plain paths has the same result as the full one.
		for _, pattern := range []string{"**/t/{tenant}/", "/{tenant}/", "/t/{tenant}", "**/a/t/{tenant}"} {
			r, err := compileRule(Rule{Path: pattern})
			if err != nil {
				t.Fatal(err)
			}
			got, found := r.pathValue(path)
			if want, there := r.segmentValue(path); found != there || found && !bytes.Equal(got, want) {
				t.Fatalf("%s in %q: %q %v, by segment %q %v", pattern, path, got, found, want, there)
			}
		}
		// The name in the query is the one that net/url finds.
		if values, err := url.ParseQuery(string(query)); err == nil && len(query) > 0 {
			var q Found
			only := mustIdentifier(t, Rule{Query: "d"})
			if only.Find(&q, &Request{Path: []byte("/"), Query: query}) && q.nameLength > 0 && strings.ToLower(values.Get("d")) != string(q.Name()) {
				t.Fatalf("%q: found %q, a member finds %q", query, q.Name(), values.Get("d"))
			}
		}
	})
}
