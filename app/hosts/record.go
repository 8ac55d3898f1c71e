package hosts

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"jetway/tenant"
)

// Claim is a host as the directory has it.
type Claim struct {
	Host   string     `json:"host"`
	Tenant string     `json:"tenant"`
	Who    tenant.Who `json:"who"`
	Target string     `json:"target"` // with its path
	// NamesTenant says that the host name of Target is only this tenant's. IsNameReused says that another has had its name.
	NamesTenant  bool `json:"names_tenant,omitempty"`
	IsNameReused bool `json:"name_reused,omitempty"`
	// See unproved.go for these. No record has the claim of a rival.
	IsUnproved bool `json:"unproved,omitempty"`
	IsRival    bool `json:"-"`
}

// Finding is the result of a check.
type Finding struct {
	// Problem is WaitingForDNS, PointsElsewhere, StaleAAAA or BehindCDN; empty: the host leads here.
	Problem  State  `json:"problem,omitempty"`
	Detail   string `json:"detail,omitempty"` // a sentence about Problem
	IsUnsure bool   `json:"unsure,omitempty"` // its DNS has not answered
	Proxy    string `json:"proxy,omitempty"`  // the address of one that passes requests on to here
	// OtherSite is the site to which it leads, if that is not this one. The authority would ask there.
	OtherSite string `json:"other_site,omitempty"`

	Forbidder   string `json:"forbidder,omitempty"` // the name whose CAA records forbid a certificate
	Issuer      string `json:"issuer,omitempty"`    // that they lack
	IsDelegated bool   `json:"delegated,omitempty"` // its _acme-challenge leads to Question.Delegation
	IsProof     bool   `json:"proof,omitempty"`
	IsApex      bool   `json:"apex,omitempty"`      // so it can have no CNAME record
	Addresses   string `json:"addresses,omitempty"` // with IsApex: those that it needs, with spaces between them
}

// record is what all load balancers know of a host that Jetway looks after. It changes only if something is different.
type record struct {
	Claim
	Finding   Finding `json:"finding"`
	IsChecked bool    `json:"checked,omitempty"`
	IsDue     bool    `json:"due,omitempty"` // the leader is to check it
	WasActive bool    `json:"was_active,omitempty"`

	// These are as the last event has them.
	State          State     `json:"state,omitempty"`
	HasCertificate bool      `json:"has_certificate,omitempty"`
	Since          time.Time `json:"since"`
	Began          int64     `json:"began"` // Unix milliseconds
	Changes        int       `json:"changes"`
}

const keySize = 16

// keyOf is a hash, because the end of a record stays for ever.
func keyOf(host string) string {
	sum := sha256.Sum256([]byte(host))
	return string(sum[:keySize])
}

func (r *record) encode() string {
	text, err := json.Marshal(r)
	if err != nil {
		panic("BUG: cannot encode a host: " + err.Error())
	}
	return string(text)
}

// token returns a DNS label that only this tenant has for this host. It is no secret: the proof is to put it into the zone.
func (c *Claim) token(installation string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%d\n%s", installation, c.Who.Key(), c.Host))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:15]))
}

// cname returns the name to which the host must lead, and whether a CNAME record with it proves whose the host is.
func (c *Claim) cname(cfg *Config) (name string, isProof bool) {
	if cfg.CNAME != "" {
		return strings.ReplaceAll(cfg.CNAME, "{tenant}", c.Tenant), strings.Contains(cfg.CNAME, "{tenant}") && !c.IsNameReused
	}
	name, _, _ = strings.Cut(c.Target, "/")
	return name, c.NamesTenant && !c.IsNameReused
}
