package tenants

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"slices"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestLongWork: while one tenant has 24 clients that ask for long work at 8 workers, at most 6 % of the others' requests take over 1 s.
func TestLongWork(t *testing.T) {
	harness.LongOnly(t)
	for name, start := range map[string]servers{"test members": testMembers, "Tomcat": tomcats, "PHP-FPM": phpPools} {
		t.Run(name, func(t *testing.T) {
			for _, page := range []string{"8000ms", "stream8000ms", "20000ms"} {
				t.Run(page, func(t *testing.T) {
					t.Parallel()
					r, _ := startScene(t, floodScene{keys: "member_capacity: 8", page: page, connections: 24, light: true}, start(t, 1, 8))
					time.Sleep(5 * time.Second)
					began := time.Now()
					r.startFlood(t)
					time.Sleep(45 * time.Second)
					quiet, failed := r.since(began, &r.quiet)
					flood, refused := r.since(began, &r.flood)
					quick, _ := slices.BinarySearch(quiet, time.Second)
					t.Logf("| %s | quiet: %d, %d failed, %d over 1 s | work: %d served, %d refused |", t.Name(), len(quiet), failed, len(quiet)-quick, len(flood)-refused, refused)
					if failed > 0 || len(quiet) < 100 || 100*quick < 94*len(quiet) || len(flood) == refused {
						t.Error("the quiet tenants are not protected, or no work is done")
					}
				})
			}
		})
	}
}

// TestCrawler: a crawler with 60 addresses is refused, and a user of the same tenant who has a token is not.
func TestCrawler(t *testing.T) {
	harness.LongOnly(t)
	public, private, _ := ed25519.GenerateKey(nil)
	b64 := base64.RawURLEncoding.EncodeToString
	signed := b64([]byte(`{"alg":"EdDSA"}`)) + "." + b64(fmt.Appendf(nil, `{"iss":"app","aud":"api","org":"t100","sub":"ann","exp":%d}`, time.Now().Add(time.Hour).Unix()))
	r, _ := startScene(t, floodScene{keys: "member_capacity: 8\n    credential: optional", identify: "{jwt: {issuer: app, audience: api, claim: org, keys_file: keys.json}}", light: true},
		testMembers(t, 1, 8), harness.WithFile("keys.json", `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"`+b64(public)+`"}]}`))
	time.Sleep(3 * time.Second)
	began := time.Now()
	for address := range 60 {
		crawler := r.newUser(t, 1+address, false)
		r.atRate(2, func() { r.get(crawler, "t100", "200ms", &r.flood) })
	}
	var own []timedRequest
	ann := r.newUser(t, 100, false)
	ann.token = signed + "." + b64(ed25519.Sign(private, []byte(signed)))
	r.atRate(3, func() { r.get(ann, "t100", "200ms", &own) })
	time.Sleep(30 * time.Second)
	crawled, refused := r.since(began, &r.flood)
	times, failed := r.since(began, &own)
	_, others := r.since(began, &r.quiet)
	t.Logf("| crawler: %d served, %d refused | user: %d, %d failed, p99 %.2f s |", len(crawled)-refused, refused, len(times), failed, percentile(times, 99))
	if refused == 0 || len(times) < 50 || failed > 0 || others > 0 {
		t.Errorf("only the crawler must be refused; %d requests of other tenants have failed", others)
	}
}
