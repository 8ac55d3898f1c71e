package hosts

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"jetway/app/certificate"
)

// This file is the only place that says in which state a host is, and why.

// State is that of a host.
type State string

const (
	Unchecked       State = "unchecked"
	WaitingForDNS   State = "waiting_for_dns"
	PointsElsewhere State = "points_elsewhere"
	StaleAAAA       State = "stale_aaaa"
	BehindCDN       State = "behind_cdn"
	ForbiddenByCAA  State = "forbidden_by_caa"
	WaitingForProof State = "waiting_for_proof"
	Ordering        State = "ordering"
	Active          State = "active"
	MovedAway       State = "moved_away"
)

// Status is what an application can show to the customer who has a host.
type Status struct {
	Host   string `json:"host"`
	Target string `json:"target"`
	// State is unchecked, waiting_for_dns, points_elsewhere, stale_aaaa, behind_cdn, forbidden_by_caa, waiting_for_proof, ordering,
	// active or moved_away.
	State            State      `json:"state"`
	Reason           string     `json:"reason"`
	Since            *time.Time `json:"since,omitempty"`
	CertificateUntil *time.Time `json:"certificate_until,omitempty"` // missing: Jetway has no valid one from its authority
	Records          []Record   `json:"records"`                     // that the customer must or can set
}

// Record is a DNS record for a customer.
type Record struct {
	Type     string `json:"type"` // CNAME, A, AAAA, ALIAS, TXT or CAA
	Name     string `json:"name"`
	Value    string `json:"value"`
	For      string `json:"for"` // traffic, proof or certificate
	Optional bool   `json:"optional,omitempty"`
}

// facts are all that the state of a host depends on.
type facts struct {
	*record
	cert       certificate.OfHost
	lacksProof bool
}

func (w *Watcher) factsOf(cfg *Config, r *record) facts {
	f := facts{record: r, lacksProof: w.lacksProof(cfg, &r.Claim)}
	if w.NeedsCertificate(r.Host) && !r.IsRival {
		f.cert = w.Certificates.Of(r.Host)
	}
	return f
}

func (f *facts) hasCertificate() bool {
	return f.cert.State == certificate.Valid || f.cert.State == certificate.Overdue
}

// isReady reports whether the authority can issue a certificate, as far as Jetway sees.
func (f *facts) isReady() bool {
	return f.IsChecked && !f.lacksProof && f.Finding.Forbidder == "" && (f.Finding.Problem == "" && f.Finding.OtherSite == "" || f.Finding.IsDelegated)
}

// state returns the state, and the reason in words for the customer.
func (f *facts) state() (State, string) {
	found, isSecure := &f.Finding, f.hasCertificate() || f.cert.State == ""
	switch {
	case f.IsRival:
		return WaitingForProof, "Another account has entered this host too. The first that its DNS records name gets it."
	case f.cert.IsGivenUp && (f.WasActive || !f.cert.NotAfter.IsZero()):
		return MovedAway, "The certificate authority has not reached the host for 7 days, so its certificate is no longer renewed. " + sentence(f.cert.Refusal)
	case f.WasActive && (found.Problem == WaitingForDNS || found.Problem == PointsElsewhere):
		return MovedAway, "The host has worked before. " + found.Detail
	case found.Problem != "" && !(found.IsDelegated && found.Forbidder != ""):
		if found.IsDelegated && f.hasCertificate() && !f.WasActive {
			return found.Problem, "The certificate is ready, so the traffic can move. " + found.Detail
		}
		return found.Problem, found.Detail
	case found.Forbidder != "":
		return ForbiddenByCAA, fmt.Sprintf("The CAA records of %s do not let %s issue a certificate. Add one that does.", found.Forbidder, found.Issuer)
	case f.lacksProof && f.IsChecked:
		return WaitingForProof, "The host leads here, but nothing shows that it belongs to this account. Set the TXT record."
	case f.cert.IsCAA:
		return ForbiddenByCAA, "A CAA record forbids the certificate. " + sentence(f.cert.Refusal)
	case !f.IsChecked && (f.lacksProof || !f.hasCertificate() && !f.cert.IsWanted):
		return Unchecked, "The DNS records of the host have not been checked yet."
	case isSecure && found.Proxy != "":
		return Active, fmt.Sprintf("The host works, through a CDN or proxy at %s.", found.Proxy)
	case isSecure:
		return Active, "The host works."
	case found.OtherSite != "" && !found.IsDelegated && f.cert.Never == "":
		return Active, "The host leads to another site of this service, which looks after its certificate."
	case f.cert.Never != "":
		return Ordering, "The host cannot get a certificate, because " + f.cert.Never + "."
	case found.Proxy != "" && f.cert.Refusal != "":
		return BehindCDN, fmt.Sprintf("The CDN or proxy at %s keeps the certificate authority from checking the host. %s", found.Proxy, sentence(f.cert.Refusal))
	case f.cert.IsGivenUp:
		return PointsElsewhere, "The certificate authority has not reached the host for 7 days. " + sentence(f.cert.Refusal)
	case f.cert.Refusal != "":
		return Ordering, "The certificate authority could not check the host, and is asked again. " + sentence(f.cert.Refusal)
	case f.cert.IsDelayed: // the error is for the operator
		return Ordering, "The certificate takes longer than usual. You need not change anything."
	}
	return Ordering, "The certificate is being ordered."
}

func sentence(refusal string) string {
	if refusal == "" {
		return "It is asked again when the host leads here."
	}
	return "It says: " + refusal
}

// status returns all of that.
func (w *Watcher) status(cfg *Config, f facts) Status {
	v := Status{Host: f.Host, Target: f.Target}
	if v.State, v.Reason = f.state(); v.State == f.State {
		v.Since = new(f.Since)
	}
	if w.Serves != nil && !w.Serves(f.Target, f.Tenant) { // the state stays, because the customer can do nothing about it
		v.Reason = fmt.Sprintf("No service takes own hosts of this account at the target %s. The operator must change it.", f.Target)
	}
	if f.hasCertificate() {
		v.CertificateUntil = new(f.cert.NotAfter)
	}
	q := w.questionFor(cfg, &f.Claim)
	domain, _ := publicsuffix.EffectiveTLDPlusOne(f.Host)
	isApex := f.Finding.IsApex || domain == f.Host
	for address := range strings.FieldsSeq(f.Finding.Addresses) {
		r := Record{Type: "A", Name: f.Host, Value: address, For: "traffic"}
		if strings.Contains(address, ":") {
			r.Type, r.Optional = "AAAA", len(v.Records) > 0
		}
		v.Records = append(v.Records, r)
	}
	if !isApex {
		v.Records = []Record{{Type: "CNAME", Name: f.Host, Value: q.CNAME, For: "traffic"}}
	} else if v.Records == nil {
		v.Records = []Record{{Type: "ALIAS", Name: f.Host, Value: q.CNAME, For: "traffic"}}
	}
	if q.Text != "" {
		isCNAMEEnough := q.CNAMEProves && !isApex && (v.State != WaitingForProof || f.IsRival)
		isOptional := !f.lacksProof || isCNAMEEnough
		v.Records = append(v.Records, Record{"TXT", proofLabel + f.Host, q.Text, "proof", isOptional})
	}
	if f.Finding.Forbidder != "" {
		v.Records = append(v.Records, Record{"CAA", f.Finding.Forbidder, fmt.Sprintf("0 issue %q", f.Finding.Issuer), "certificate", false})
	}
	if q.Delegation != "" {
		v.Records = append(v.Records, Record{"CNAME", challengeLabel + f.Host, q.Delegation, "certificate", true})
	}
	return v
}
