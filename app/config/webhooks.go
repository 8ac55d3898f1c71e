package config

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"jetway/app/webhook"
	"jetway/internal/outbound"
	"jetway/internal/problem"
)

const webhooksMax = 16

func (d *decoder) checkWebhooks(c *Config) {
	if len(c.Webhooks) > webhooksMax {
		d.problem(d.at(&c.Webhooks), fmt.Sprintf("there are %d webhooks", len(c.Webhooks)), fmt.Sprint("at most ", webhooksMax))
	}
	seen := map[string]bool{}
	for i := range c.Webhooks {
		w := &c.Webhooks[i]
		switch u, err := url.Parse(w.URL); {
		case d.at(&w.URL) == nil:
		case err != nil || u.Hostname() == "" || !outbound.HasValidPort(u):
			d.problem(d.at(&w.URL), "the url of the webhook is invalid", "an address such as https://app.example.com/hooks/jetway")
		case u.User != nil:
			d.problem(d.at(&w.URL), "the url of the webhook has a user or password", "none; the signature says who has sent an event")
		case seen[w.URL]:
			d.problem(d.at(&w.URL), "two webhooks have this url", "one with all its types")
		}
		seen[w.URL] = true
		if at := d.at(&w.Types); at != nil && len(at.Content) == 0 {
			d.problem(at, `the list "types" is empty`, "the types that the webhook gets; without this key, it gets all")
		}
		if c.Usage.Keep == 0 && slices.Contains(w.Types, webhook.UsageRecorded) {
			d.warn(d.at(&w.Types), "usage.keep is 0s, so there is no usage to send", "a time such as 35d")
		}
		switch _, err := webhook.ParseSecrets([]byte(w.Secret)); {
		case w.Secret != "" && w.SecretFile != "":
			d.problem(d.at(&w.SecretFile), "secret and secret_file are both given", "one of them")
		case w.Secret == "" && w.SecretFile == "":
			d.problem(cmp.Or(d.at(&w.Secret), d.at(w)), "the webhook has no secret", `secret or secret_file; "jetway keygen webhook" makes one`)
		case w.Secret != "" && err != nil:
			d.problem(d.at(&w.Secret), "the webhook "+problem.Of(err).What, problem.Of(err).Want)
		}
	}
}
