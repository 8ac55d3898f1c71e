package certificate

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// With a certificate, the library follows all links to issuers and to other chains. It does so without an end if they
// lead in a circle, and fails if an issuer is not in PEM. So it sees only the links that a chain needs.

const (
	// issuersMax is how many links to issuers a download follows.
	issuersMax = 4
	// adviceWait is how long a complete chain waits while the library asks when to renew it. The library would try for minutes.
	adviceWait = 3 * time.Second
)

// download has the URLs that were asked for one certificate. It is in the context of their requests.
type download struct {
	asked []string
	end   context.CancelFunc
}

type downloadKey struct{}

// realClient is the client of the library, with downloads that end.
type realClient struct{ *acme.Client }

// GetCertificateChain implements client.
func (c realClient) GetCertificateChain(ctx context.Context, a acme.Account, url string) ([]acme.Certificate, error) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	return c.Client.GetCertificateChain(context.WithValue(ctx, downloadKey{}, &download{[]string{url}, end}), a, url)
}

// receive reads a response with certificates. It removes its links, except for that to a new issuer of a single
// certificate (RFC 8555, 7.4.2).
func (d *download) receive(resp *http.Response) error {
	body, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	if err != nil {
		return err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	up := regexp.MustCompile(`<([^<>]+)>;\s*rel="up"`).FindStringSubmatch(strings.Join(resp.Header.Values("Link"), ","))
	resp.Header.Del("Link")
	if up == nil || len(d.asked) > issuersMax || slices.Contains(d.asked, up[1]) || bytes.Count(body, []byte("-----BEGIN CERTIFICATE-----")) != 1 {
		time.AfterFunc(adviceWait, d.end)
		return nil
	}
	d.asked = append(d.asked, up[1])
	resp.Header.Set("Link", up[0])
	return nil
}

// issuedFromPEM checks what the authority has sent. Clients fail on a chain that has anything but certificates (RFC 8555, 11.4).
func issuedFromPEM(host string, text, privateKey []byte) (*issued, error) {
	var chain [][]byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		// Clients take more than package x509 does.
		if _, err := x509.ParseCertificate(block.Bytes); err != nil && !strings.Contains(err.Error(), "negative serial") && !strings.Contains(err.Error(), "unsupported") {
			return nil, fmt.Errorf("part %d of the chain, %q, is no certificate: %w", len(chain)+1, block.Type, err)
		}
		chain = append(chain, block.Bytes)
	}
	if len(chain) < max(bytes.Count(text, []byte("--BEGIN")), bytes.Count(text, []byte("--END"))) { // Decode skips it
		return nil, errors.New("a part of the chain is damaged")
	}
	return newIssued(host, chain, privateKey)
}

// clockSkewMax is how much later than now a new certificate may begin, because our clock can be a little behind.
const clockSkewMax = time.Minute

const timesErrorStart = "the new certificate is only valid from "

// timesError means that a new certificate is not valid now, while the one in use is.
type timesError struct {
	next   *issued
	isSoon bool          // it will be valid at the next attempt
	wait   time.Duration // until then
}

// Error implements error.
func (e *timesError) Error() string {
	return fmt.Sprintf(timesErrorStart+"%s to %s, so the old one stays; check the clocks here and at the authority",
		e.next.notBefore.UTC().Format(time.RFC3339), e.next.notAfter.UTC().Format(time.RFC3339))
}

// checkTimes keeps a certificate that works. If neither does, our own clock is probably wrong.
func checkTimes(old, next *issued, now time.Time) error {
	worksNow := func(i *issued) bool { return i.notBefore.Before(now.Add(clockSkewMax)) && now.Before(i.notAfter) }
	if old == nil || old.Revoked || !worksNow(old) || worksNow(next) {
		return nil
	}
	e := &timesError{next: next, wait: min(max(old.notAfter.Sub(now)/8, checkEvery), retryPauseMax)}
	if until := next.notBefore.Sub(now); until > 0 && until <= e.wait {
		e.isSoon, e.wait = true, until
	}
	return e
}
