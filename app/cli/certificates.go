package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/certificate"
)

func (a api) certificatesCommand() *cobra.Command {
	print := func(w io.Writer, v *admin.CertificateList) error {
		return printCertificates(w, v.Certificates, time.Now())
	}
	change := func(verb, short, long string) *cobra.Command {
		c := &cobra.Command{Use: verb + " HOST", Short: short, Long: long,
			Example: "  jetway certificates " + verb + " shop.example.com"}
		return a.generate(c, call[admin.CertificateList]{
			Route: "POST /certificates/{host}/" + verb, Args: []string{"host"}, Print: print})
	}
	c := a.generate(&cobra.Command{Use: "certificates",
		Short: "Show the certificates for clients, renew or revoke them",
		Long: `Shows all certificates that clients get: those from files, and those that Jetway
orders by itself (section acme).

  valid    it has not expired; "jetway status" warns if it has not begun
  missing  the authority has not issued it yet; clients get a self-signed one
  overdue  should have been renewed long ago; LAST ERROR says why it was not
  expired  clients refuse it
  revoked  a new one is being ordered
  removed  no tenant had the host when its renewal was due

If Jetway has refused a renewed file, "jetway status" says why.`,
		Example: "  jetway certificates\n  jetway certificates renew shop.example.com",
	}, call[admin.CertificateList]{Route: "GET /certificates", Print: print})
	c.AddCommand(change("renew", "Order a new certificate for a host now",
		`Orders a new certificate for a host now. Clients get the old one until the new one
is there. After a start without peers, Jetway orders nothing for 10 minutes.`),
		change("revoke", "Revoke the certificate of a host and order a new one",
			`Tells the authority that others could have the private key of a host. Browsers then
refuse the certificate. Jetway orders a new one, with a new key. That waits while
the leading peer cannot save, and up to 10 minutes after a start without peers.

It revokes only the certificate in use, not earlier ones. Repeat it after an error.
A peer that is cut off can have another certificate, so run it there too, or else
repeat it when that is back, which revokes only the later of the two. The key of
the account at the authority stays. Jetway also revokes what an unfinished order
has issued, but after two failures it only logs an error.`))
	return c
}

func printCertificates(w io.Writer, list []certificate.Status, now time.Time) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(w, "Jetway has no certificates for clients")
		return err
	}
	t := newTable(w, "HOST", "STATE", "DAYS LEFT", "RENEWAL", "SOURCE", "LAST ERROR")
	for _, c := range list {
		left, renewal, problem := "-", "-", cmp.Or(c.Error, "-")
		if c.NotAfter != nil {
			left = fmt.Sprint((c.NotAfter.Unix() - now.Unix()) / (24 * 60 * 60))
		}
		if c.RenewAt != nil {
			renewal = c.RenewAt.Local().Format(time.DateOnly)
		}
		if c.RetryAt != nil {
			problem += "; next attempt at " + c.RetryAt.Local().Format(time.DateTime)
		}
		t.row(strings.Join(c.Hosts, " "), c.State, left, renewal, c.Source, problem)
	}
	return t.flush()
}
