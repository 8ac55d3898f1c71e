package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/certificate"
)

func certificatesCommand() *cobra.Command {
	c := certificateCommand("certificates", "Show the certificates for clients, renew or revoke them", "")
	c.Long = `Shows all certificates that clients get: those from files, and those that Jetway
orders by itself (section acme).

  valid    it has not expired; "jetway status" warns if it has not begun
  missing  the authority has not issued it yet; clients get a self-signed one
  overdue  should have been renewed long ago; LAST ERROR says why it was not
  expired  clients refuse it
  revoked  a new one is being ordered
  removed  no tenant had the host when its renewal was due

If Jetway has refused a renewed file, "jetway status" says why.` + c.Long
	c.Example = "  jetway certificates\n  jetway certificates renew shop.example.com"
	c.Args = noArguments
	renew := certificateCommand("renew HOST", "Order a new certificate for a host now", "/renew")
	renew.Long = "Orders a new certificate for a host now. Clients get the old one until the new one\nis there. After a start without peers, Jetway orders nothing for 10 minutes." + renew.Long
	renew.Example = "  jetway certificates renew shop.example.com"
	revoke := certificateCommand("revoke HOST", "Revoke the certificate of a host and order a new one", "/revoke")
	revoke.Long = "Tells the authority that others could have the private key of a host. Browsers then\nrefuse the certificate. Jetway orders a new one, with a new key. That waits while\nthe leading peer cannot save, and up to 10 minutes after a start without peers.\n\nIt revokes only the certificate in use, not earlier ones. Repeat it after an error.\nA peer that is cut off can have another certificate, so run it there too, or else\nrepeat it when that is back, which revokes only the later of the two. The key of\nthe account at the authority stays. Jetway also revokes what an unfinished order\nhas issued, but after two failures it only logs an error." + revoke.Long
	revoke.Example = "  jetway certificates revoke shop.example.com"
	c.AddCommand(renew, revoke)
	return c
}

// certificateCommand returns a command that prints certificates. With an action, it
// needs a host.
func certificateCommand(use, short, action string) *cobra.Command {
	var output outputFormat
	c := &cobra.Command{Use: use, Short: short, Args: func(_ *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] == "" {
			return errors.New("expected one host")
		}
		return nil
	}}
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, args []string) error {
		method, path := http.MethodGet, "/api/v1/certificates"
		if action != "" {
			method, path = http.MethodPost, path+"/"+escapePathSegment(args[0])+action
		}
		var v admin.CertificateList
		return cl.callAndPrint(c, output, method, path, &v, func() error {
			return printCertificates(c.OutOrStdout(), v.Certificates, time.Now())
		})
	}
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
