package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"jetway/app/webhook"
	"jetway/discovery/gossip"
	"jetway/internal/files"
)

func keygenCommand() *cobra.Command {
	c := commandGroup("keygen", "Make keys", keygenGossipCommand(), keygenCookieCommand(), keygenDomainCommand(), keygenTicketCommand(), keygenPeerCommand(), keygenSiteCommand(), keygenAdminCommand(), keygenWebhookCommand())
	c.Example = "  jetway keygen gossip --out gossip.key\n  jetway keygen admin --out admin.tokens"
	return c
}

func keygenPeerCommand() *cobra.Command {
	return sharedKeyCommand("peer", "Make the shared secret of peers", `Makes the shared secret of the load balancers of an installation: 32 random
bytes in base64. All of them need the same standby.key_file. A load balancer
with this key can join the installation, so keep the file secret.

To rotate the key, run "jetway upgrade" everywhere after each step, as a reload
is not enough: add the new key below the old one, then move it to the first
line, then remove the old key.
Sessions can depend on it, so wait 1.25 times affinity.timeout before that.`, `  jetway keygen peer --out peer.key`)
}

func keygenSiteCommand() *cobra.Command {
	return sharedKeyCommand("site", "Make the shared secret of sites", `Makes the shared secret of the data centres of an installation: 32 random bytes
in base64. All load balancers of all sites need the same site_link.key_file. A
load balancer with this key can send requests to all sites in the name of any
client, so keep the file secret.

To rotate the key, reload all load balancers after each step: add the new key
below the old one, then move it to the first line, then remove the old key.
Sessions can depend on it, so wait 1.25 times affinity.timeout before that.`, `  jetway keygen site --out site.key`)
}

func keygenAdminCommand() *cobra.Command {
	return sharedKeyCommand("admin", "Make a token for the admin API", `Makes a random token for the admin API: 32 bytes in base64, one line of
admin.token_file. Put a name in front of the token to see it in the audit log.
Put the word "read" behind it to allow no changes. Commands use the token of
that file, of --token-file or of JETWAY_ADMIN_TOKEN.`, `  jetway keygen admin --out admin.tokens`)
}

func keygenWebhookCommand() *cobra.Command {
	return prefixedKeyCommand(webhook.SecretPrefix, &cobra.Command{Use: "webhook", Short: "Make the secret of a webhook", Long: `Makes the secret with which Jetway signs the events for a webhook: whsec_ and 32
random bytes in base64, one line of its secret_file. The receiver needs it too.

To rotate the secret, add the new one as another line, give it to the receiver,
and remove the old line. Jetway reads the file again when it changes.`, Example: `  jetway keygen webhook --out webhook.secret`})
}

func keygenTicketCommand() *cobra.Command {
	return sharedKeyCommand("ticket", "Make a key for TLS session tickets", `Makes a key for TLS session tickets: 32 random bytes in base64, one line of the
ticket_key_file of a listener. With the same file, load balancers can resume
each other's TLS sessions.

To rotate the key, put a new key above the old one on all load balancers, and
remove the old key a day later. Jetway reads the file again when it changes.`, `  jetway keygen ticket --out tls/tickets.key`)
}

func keygenCookieCommand() *cobra.Command {
	return sharedKeyCommand("cookie", "Make a key for session cookies", `Makes a key for session cookies: 32 random bytes in base64, one line of
affinity.key_file. It protects the cookies of affinity mode cookie and the
session IDs of mode learn. With the same file, load balancers keep each other's
sessions.

To rotate the key, finish each step on all load balancers: add the new key below
the old one, then move it to the first line, then remove the old key after 1.25
times affinity.timeout. Jetway reads the file again when it changes.`, `  jetway keygen cookie --out cookie.key`)
}

func keygenGossipCommand() *cobra.Command {
	return sharedKeyCommand("gossip", "Make a key that encrypts gossip", `Makes a key that encrypts gossip: 32 random bytes in base64. All nodes of a
gossip pool need the same key: Jetway (membership.gossip.key_file), "jetway
member --key-file" and "serf agent -encrypt".`, `  jetway keygen gossip --out gossip.key
  serf agent -encrypt "$(cat gossip.key)" -tag domain=as.shared.domain -tag http=9763`)
}

// sharedKeyCommand returns a command that makes a shared key: 32 random bytes in
// base64.
func sharedKeyCommand(use, short, long, example string) *cobra.Command {
	return prefixedKeyCommand("", &cobra.Command{Use: use, Short: short, Long: long, Example: example})
}

// prefixedKeyCommand lets c make a shared key with a text in front.
func prefixedKeyCommand(prefix string, c *cobra.Command) *cobra.Command {
	var out string
	c.Args = noArguments
	c.RunE = func(c *cobra.Command, _ []string) error {
		key := prefix + gossip.NewSharedKey()
		if out == "" {
			_, err := fmt.Fprintln(c.OutOrStdout(), key)
			return err
		}
		return files.Create(out, key+"\n")
	}
	c.Flags().StringVar(&out, "out", "", "write the key to a new `file` that only you can read, instead of printing it")
	return c
}
