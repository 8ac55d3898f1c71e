package certificate

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/mholt/acmez/v3/acme"
)

// With a certificate, the library follows all links to issuers and to other chains. It does so without an end if they
// lead in a circle, and fails if an issuer is not in PEM. So it sees only the links that a chain needs.

// issuersMax is how many links to issuers a download follows.
const issuersMax = 4

// download has the URLs that were asked for one certificate. It is in the context of their requests.
type download struct{ asked []string }

type downloadKey struct{}

// realClient is the client of the library, with downloads that end.
type realClient struct{ *acme.Client }

// GetCertificateChain implements client.
func (c realClient) GetCertificateChain(ctx context.Context, a acme.Account, url string) ([]acme.Certificate, error) {
	return c.Client.GetCertificateChain(context.WithValue(ctx, downloadKey{}, &download{[]string{url}}), a, url)
}

// dropLinks removes the links of a response, except for that to a new issuer of a single certificate (RFC 8555, 7.4.2).
func (d *download) dropLinks(resp *http.Response) error {
	up := regexp.MustCompile(`<([^<>]+)>;\s*rel="up"`).FindStringSubmatch(strings.Join(resp.Header.Values("Link"), ","))
	if resp.Header.Del("Link"); up == nil || len(d.asked) > issuersMax || slices.Contains(d.asked, up[1]) {
		return nil
	}
	body, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	if bytes.Count(body, []byte("-----BEGIN CERTIFICATE-----")) == 1 {
		d.asked = append(d.asked, up[1])
		resp.Header.Set("Link", up[0])
	}
	return err
}
