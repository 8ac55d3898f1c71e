package certificate

import (
	"bytes"
	"context"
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
