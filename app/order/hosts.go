package order

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"jetway/app/hosts"
	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/tenant"
)

// This file shows and checks the own hosts of tenants, with any directory. Package hosts has their records.

// HostResult is one host of a tenant.
type HostResult struct {
	Head
	Tenant string `json:"tenant"`
	hosts.Status
}

type hostPath struct {
	Tenant string `path:"tenant"`
	Host   string `path:"host"`
}

func ownHosts() Kind {
	const one = "/tenants/{tenant}/hosts/{host}"
	check := Post(one+"/check", "check the DNS records of a tenant's host now, and order its certificate if they are right", checkHost).ForTenants()
	return Kind{
		Ops: []*Op{check, Get(one, "the state of a tenant's host, its reason, and the DNS records to set", func(c *Call, in *hostPath) (*HostResult, error) {
			claim, err := in.claim(c)
			if err != nil {
				return nil, err
			}
			return &HostResult{Tenant: claim.Tenant, Status: c.Hosts.Status(claim)}, nil
		}).ForTenants()},
		Commands: []Command{{Below: "tenants", Use: "check NAME HOST", Op: check, Args: []string{"tenant", "host"},
			Short: "Check the DNS records of a tenant's own host now",
			Long: `Looks up the host, says what is wrong, and shows the records to set. If they are
right, Jetway orders the certificate. From then on, it checks the host by itself.

If a new tenant in a database or service has the name of a deleted one, run
"jetway tenants refresh" first. While the directory is down, the command tries
again for 15 minutes. A peer whose own lookup fails keeps its cached owner until ttl.`,
			Example: "  jetway tenants check acme shop.acme.com",
			Print:   func(r Response) []string { return HostLines(&r.(*HostResult).Status) }}},
	}
}

// HostLines describes a host, with the records to set unless it is active.
func HostLines(s *hosts.Status) []string {
	lines := []string{fmt.Sprintf("%s  %s: %s", s.Host, strings.ReplaceAll(string(s.State), "_", " "), s.Reason)}
	for i := 0; i < len(s.Records) && s.State != hosts.Active; i++ {
		r := s.Records[i]
		line := fmt.Sprintf("  %s  %s  %s", r.Name, r.Type, r.Value)
		if r.Optional {
			line += "  (optional, for the " + r.For + ")"
		}
		lines = append(lines, line)
	}
	return lines
}

func (in *hostPath) name() string { return strings.ToLower(strings.TrimSuffix(in.Host, ".")) }

// claim returns the host, if the tenant has it.
func (in *hostPath) claim(c *Call) (*hosts.Claim, error) {
	name, _ := tenant.CleanName(in.Tenant)
	switch claim, isKnown := c.Hosts.ClaimOf(in.name(), name); {
	case !isKnown:
		return nil, Busy("the tenant directory is not available;")
	case claim == nil && c.Router.Table().NamesHost([]byte(in.name())):
		return nil, &Refusal{http.StatusNotFound, fmt.Errorf("tenant %s has no host %s: the configuration has that, and comes first", text.Quote(in.Tenant), text.Quote(in.Host))}
	case claim == nil:
		return nil, &Refusal{http.StatusNotFound, fmt.Errorf("tenant %s has no host %s", text.Quote(in.Tenant), text.Quote(in.Host))}
	default:
		return claim, nil
	}
}

// HostTopic is that of the question which makes a load balancer look a host up in the directory again. The body is the host.
const HostTopic = "host"

// refreshHostTimeout is how long a check waits for the other load balancers and their lookups.
const refreshHostTimeout = 2 * time.Second

// refreshHost takes the records of the others, and brings the host up to date in all that cache it. After an error, what they know counts.
// It returns who may be outdated, and why; empty: nobody.
func refreshHost(c *Call, host string) string {
	if c.Hosts.Directory.Hosts() != nil {
		c.Hosts.Table.CatchUp(c)
		c.Hosts.Directory.Refresh(c, host)
	} else if tenant.ValidName(host) {
		ctx, cancel := context.WithTimeout(c, refreshHostTimeout)
		defer cancel()
		return c.Store.Ask(ctx, store.Question{Topic: HostTopic, Body: []byte(host), Reach: c.Hosts.Table.Reach}).Silence()
	}
	return ""
}

func checkHost(c *Call, in *hostPath) (*HostResult, error) {
	outdated := refreshHost(c, in.name())
	claim, err := in.claim(c)
	if refusal, is := errors.AsType[*Refusal](err); outdated != "" {
		outdated = "these load balancers could not look the host up, and go by their cache: " + outdated
		if c.Note(outdated); is {
			refusal.Err = fmt.Errorf("%w; but %s", refusal.Err, outdated)
		}
	}
	if err == nil {
		err = c.Hosts.CheckNow(c, claim)
	}
	if err == nil && claim.IsUnproved {
		claim, err = in.claim(c) // the check can have proved it
	}
	if errors.Is(err, hosts.ErrBusy) {
		c.SetHeader("Retry-After", "2")
		err = &Refusal{http.StatusTooManyRequests, err}
	}
	if err != nil {
		return nil, err
	}
	c.round = c.Hosts.Table.Confirm(c, "")
	return &HostResult{Tenant: claim.Tenant, Status: c.Hosts.Status(claim)}, nil
}
