package mixed

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"jetway/test/harness"
)

// visit sends requests until ctx ends. Clients differ by their number: HTTP/1.1 or HTTP/2, and kept or new connections.
func (s *site) visit(ctx context.Context, r *rand.Rand, number int) {
	isSecure := number%2 == 1
	transport := &http.Transport{DisableKeepAlives: number%4 == 0, ForceAttemptHTTP2: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // the host differs from request to request
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: harness.ClientTimeout}
	for ctx.Err() == nil && !s.t.Failed() {
		b := s.balancers[r.IntN(2)]
		url := map[bool]string{false: "http://" + b.HTTP, true: "https://" + b.https}[isSecure]
		if err := s.request(client, r, url, s.slots[r.IntN(len(s.slots))]); err != nil {
			s.t.Errorf("%s, client %d at %s: %v", time.Now().Format(time.TimeOnly+".000"), number, b.Name, err)
		}
		s.requests.Add(1)
		time.Sleep(time.Duration(r.IntN(40)) * time.Millisecond)
	}
}

// request sends one request for a tenant, and checks the whole response.
func (s *site) request(client *http.Client, r *rand.Rand, url string, at *slot) error {
	method, target, body := "GET", fmt.Sprintf("/%s?rows=%d&n=%d", []string{"page", "stream"}[r.IntN(2)], r.IntN(1000), r.Uint64()), ""
	switch r.IntN(5) {
	case 0:
		target = fmt.Sprint("/static?rows=", r.IntN(3))
	case 1:
		method, body = "POST", strings.Repeat(target, 1<<r.IntN(12))
	}
	at.RLock()
	defer at.RUnlock()
	var current string
	var before, after int
	s.change(func() { current, before = s.current, s.releases })
	req, _ := http.NewRequest(method, url+target, strings.NewReader(body))
	req.Host = at.name + []string{".web.test", ".api.test"}[r.IntN(2)]
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	s.change(func() { after = s.releases })
	s.account(at.id).requests.Add(1)

	domain, rest, _ := strings.Cut(string(text), " ")
	isCached := strings.HasPrefix(target, "/static")
	switch {
	case err != nil:
	case at.suspended && res.StatusCode == http.StatusForbidden:
		s.account(at.id).refused.Add(1)
		return nil
	case at.suspended, res.StatusCode != http.StatusOK, rest != strings.Join([]string{at.id, at.name, target, body}, " "):
	case res.Header.Get("Jetway-Amounts")+res.Trailer.Get("Jetway-Amounts") != "":
	case isCached, at.isPrivate && domain == "private", !at.isPrivate && domain == current,
		!at.isPrivate && domain == other(current) && (before%2 == 1 || after != before):
		return nil
	}
	return fmt.Errorf("%s %s%s of tenant %s (private: %v, suspended: %v, in %s): %s %v %v %.200q", method, req.Host, target, at.id, at.isPrivate, at.suspended,
		current, res.Status, err, res.Header, text)
}
