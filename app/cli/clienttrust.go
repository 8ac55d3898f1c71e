package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/internal/outbound"
	"jetway/internal/pemfile"
	"jetway/internal/text"
)

// addAuthFlags adds the flags for authentication and for the certificate of the
// admin API.
func (cl *client) addAuthFlags(c *cobra.Command, when string) {
	c.Flags().StringVar(&cl.tokenFile, "token-file", "", when+"`file` with the token to send (default: JETWAY_ADMIN_TOKEN, else admin.token_file of the configuration file; with --admin, of -c)")
	c.Flags().StringVar(&cl.caFile, "ca", "", when+"PEM `file` of the authority that signed the certificate of the admin API")
	c.Flags().StringVar(&cl.certFile, "cert", "", when+"PEM `file` with a client certificate, and with its key unless --key is given")
	c.Flags().StringVar(&cl.keyFile, "key", "", when+"PEM `file` with the key of --cert")
}

// setUpAuth sets up TLS and authentication. own is the admin section of the
// configuration that the address comes from, or zero if the address has another
// origin.
func (cl *client) setUpAuth(own *config.Admin) error {
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	switch {
	case cl.caFile != "":
		roots, _, err := pemfile.ReadAuthorities(cl.caFile)
		if err != nil {
			return fmt.Errorf("cannot use --ca: %w", err)
		}
		t.RootCAs = roots
	case own.CertFile != "" && !isAdminHost(cl.baseURL, own):
		pinned, err := pemfile.ReadLeaves(own.CertFile)
		if err != nil {
			return fmt.Errorf("cannot use admin.tls.cert_file: %w", err)
		}
		// Accept exactly the certificate that the configuration names, for any
		// host name. No other process on this machine has its key.
		t.InsecureSkipVerify = true
		t.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !slices.ContainsFunc(pinned, s.PeerCertificates[0].Equal) {
				return errors.New("its certificate is not the one in the configuration")
			}
			return nil
		}
	}
	if cl.certFile != "" {
		key := cl.keyFile
		if key == "" {
			key = cl.certFile
		}
		pair, _, err := pemfile.ReadPair(cl.certFile, key)
		if err != nil {
			return fmt.Errorf("cannot use --cert: %w", err)
		}
		t.Certificates = []tls.Certificate{*pair}
	}
	// No proxies: they cannot reach loopback addresses of this machine.
	cl.tcp = &http.Transport{Proxy: nil, DialContext: outbound.Dial(clientTimeout), TLSClientConfig: t}
	cl.http.Transport = cl.tcp
	return cl.findToken(own.TokenFile)
}

// isAdminHost reports whether a URL leads to admin.host, which has the certificate of a listener.
func isAdminHost(base string, own *config.Admin) bool {
	u, err := url.Parse(base)
	_, port, _ := net.SplitHostPort(own.Address)
	return err == nil && own.Host != "" && strings.EqualFold(u.Hostname(), own.Host) && u.Port() != port
}

// findToken uses the first token of --token-file, then JETWAY_ADMIN_TOKEN, then
// the token file of the configuration if this user can read it.
func (cl *client) findToken(own string) error {
	file := cl.tokenFile
	if file == "" {
		if cl.token = os.Getenv("JETWAY_ADMIN_TOKEN"); cl.token != "" || own == "" {
			return nil
		}
		file = own
	}
	data, err := text.Read(file, text.SmallFile)
	if err != nil {
		if cl.tokenFile == "" {
			return nil // the API refuses the request if it needs a token
		}
		return fmt.Errorf("cannot read --token-file: %w", err)
	}
	if cl.token = admin.FirstToken(string(data)); cl.token != "" {
		return nil
	}
	if cl.tokenFile == "" {
		return nil // the admin socket needs none
	}
	return fmt.Errorf("cannot use token file %q: it contains no token", file)
}
