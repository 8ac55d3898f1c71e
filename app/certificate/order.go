package certificate

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/tenant"
)

const (
	orderTimeout = 10 * time.Minute
	// syncTimeout is how long an order waits for the peers at a time.
	syncTimeout = 10 * time.Second
	syncPoll    = 100 * time.Millisecond

	retryPauseMin   = time.Minute
	retryPauseMax   = 24 * time.Hour
	networkPauseMax = 10 * time.Minute // if the authority has not refused anything
	// checkPauseMin keeps the failed checks of a host within the 5 in an hour of Let's Encrypt.
	checkPauseMin = 12 * time.Minute
	// orderFailuresMax is after how many failures Jetway begins a new order. An authority can leave one unfinished for months.
	orderFailuresMax = 10
	// wildcardFailuresMax is after how many failures Jetway forgets a wildcard for hosts of
	// tenants. They could have left. If not, the next client orders it again.
	wildcardFailuresMax = 10
)

// errPeersBehind means that a connected peer does not have the same account and records
// yet.
var errPeersBehind = errors.New("the other load balancers have not received all certificates yet")

// errDoneElsewhere means that another load balancer has got the certificate, has begun its own order, or has removed the host.
var errDoneElsewhere = errors.New("the order is no longer needed")

// errNotSaved means that an order goes on when whyWaiting allows it, or in the next process.
var errNotSaved = errors.New("the order cannot be saved")

// AwaitPeers waits until all connected peers have our account and all records, for 10
// seconds at most. Then it returns an error.
func (m *Manager) AwaitPeers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	for !m.peers.Exchange(ctx) {
		select {
		case <-ctx.Done():
			return errPeersBehind
		case <-time.After(syncPoll):
		}
	}
	return nil
}

// attempt tries to get a certificate, and notes why it failed.
func (m *Manager) attempt(ctx context.Context, s *settings, host string) {
	if r := m.store.get(host); r.OnDemand && !s.hosts[host] && !m.isStillNeeded(ctx, r) {
		return
	} else if r.Refusals.IsStopped && !s.hosts[host] { // it is here only to notice the removal of the host
		m.store.update(host, func(r *record) { r.RetryAt = time.Now().Add(retryPauseMax).UTC() })
		return
	} else if r.Order != nil && r.distrusts(r.Order) {
		m.endDistrustedOrder(ctx, s, &r)
		return
	}
	var retryAfter time.Duration
	within, cancel := context.WithTimeout(context.WithValue(ctx, retryAfterKey{}, &retryAfter), orderTimeout)
	defer cancel()
	err := m.obtain(within, s.authority, host)
	switch {
	case err == nil:
		m.issuedCount.Add(1)
		return
	case ctx.Err() != nil: // Jetway stops
		return
	case errors.Is(err, errDoneElsewhere), errors.Is(err, errNotSaved):
		return
	case errors.Is(err, errPeersBehind): // the next attempt comes soon
		m.explainDelay(host, err.Error())
		return
	case isProblem(err, "accountDoesNotExist"):
		s.authority.forgetAccount()
	}
	m.failedCount.Add(1)
	var retryAt time.Time
	isStopped := false
	m.store.update(host, func(r *record) {
		now := time.Now().UTC()
		pause := r.pauseAfter(err, now)
		if c, is := errors.AsType[*checkError](err); is && isProblem(err) {
			r.Refusals.add(c, now)
			r.Order, r.Refusals.IsStopped = nil, r.Refusals.lastedLong() && r.OnDemand && !s.hosts[host] && !strings.HasPrefix(host, "*")
			if c.before != nil && !r.OnDemand { // the better challenge can work again soon
				pause = min(pause, networkPauseMax)
			}
			pause = max(pause, min(r.Refusals.allowNext().Sub(now), retryPauseMax)) // the clock can have been ahead
		} else {
			r.Refusals.Detail = ""
		}
		if r.Failures++; r.Failures%orderFailuresMax == 0 || isProblem(err, "badCSR", "badPublicKey") { // a new order has a new key
			r.Order = nil
		}
		if e, is := errors.AsType[*timesError](err); is {
			if pause = e.wait; !e.isSoon {
				r.Order = nil
			}
		}
		r.IsRejected = isRejectedName(err, host)
		retryAt, isStopped = now.Add(max(pause, retryAfter)), r.Refusals.IsStopped
		r.LastError, r.RetryAt, r.RetryFrom = describe(err), retryAt, s.Directory
	})
	if isStopped {
		m.log.Warn().Str("host", host).Str("error", describe(err)).Msg("the authority has not reached a tenant's host for 7 days; ordering no certificate until it leads here again")
		return
	}
	m.log.Warn().Str("host", host).Str("error", describe(err)).Time("retry_at", retryAt).Msg("cannot get a certificate; trying again later")
}

// isRejectedName reports whether the authority refuses the name itself. Some call that a malformed request.
func isRejectedName(err error, host string) bool {
	_, isCheck := errors.AsType[*checkError](err)
	return !isCheck && (isProblem(err, "rejectedIdentifier", "unsupportedIdentifier") || isProblem(err, "malformed") && strings.Contains(host, "_"))
}

// checkError means that the authority's check of a host has not succeeded.
type checkError struct {
	challenge string
	before    error // why a better challenge could not be prepared; nil: there was none
	err       error
}

// Error implements error.
func (e *checkError) Error() string {
	return "the authority could not check the host: " + e.err.Error()
}

// Unwrap returns what the authority has said.
func (e *checkError) Unwrap() error { return e.err }

// add notes a failed check.
func (f *refusals) add(e *checkError, now time.Time) {
	if f.Last = now; f.First.IsZero() {
		f.First = now
	}
	if f.Forgiven.Before(now) {
		f.Forgiven = now
	}
	f.Forgiven = f.Forgiven.Add(checkPauseMin)
	f.IsCAA, f.Detail = isProblem(e, "caa"), describeWith("", e.err)
	if !f.IsCAA && (e.challenge == challengeDNS || !isProblem(e, "dns")) { // otherwise all challenges would fail
		f.Skip++
	}
}

// pauseAfter returns the pause after one more failed order. It doubles each time, but it gets
// shorter as the end of the certificate comes closer, so that there are always further attempts
// before it.
func (r *record) pauseAfter(err error, now time.Time) time.Duration {
	pause, shortest := min(retryPauseMin<<min(r.Failures, 20), retryPauseMax), checkPauseMin
	if !isProblem(err) { // the authority has not refused anything; it may be the network
		pause, shortest = min(pause, networkPauseMax), retryPauseMin
	}
	if i := r.Issued; i != nil {
		shortest = max(min(shortest, i.life()/100), checkEvery)
		pause = min(pause, max(i.notAfter.Sub(now).Abs()/8, shortest))
	}
	return pause
}

// endDistrustedOrder revokes what it has issued. It has only two short tries, because clients get a revoked certificate meanwhile.
func (m *Manager) endDistrustedOrder(ctx context.Context, s *settings, before *record) {
	const failed = "cannot revoke the certificate of an earlier order: "
	within, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch err := m.obtain(within, s.authority, before.Host); {
	case err == nil, ctx.Err() != nil, errors.Is(err, errDoneElsewhere), errors.Is(err, errPeersBehind):
	case !strings.HasPrefix(before.LastError, failed):
		m.store.update(before.Host, func(r *record) {
			r.LastError, r.RetryAt, r.RetryFrom = failed+describe(err), time.Now().Add(retryPauseMin).UTC(), s.Directory
		})
	default:
		m.log.Error().Err(err).Str("host", before.Host).Msg("cannot revoke the certificate of an earlier order; others can have its key; ask the authority to revoke it")
		m.store.update(before.Host, func(r *record) { r.Order, r.LastError = nil, "" })
	}
}

// isStillNeeded reports whether to order a certificate for a host of a tenant. It forgets hosts
// that have left the tenant directory.
func (m *Manager) isStillNeeded(ctx context.Context, r record) bool {
	if strings.HasPrefix(r.Host, "*") { // the directory does not have it
		if r.Issued != nil || r.Failures < wildcardFailuresMax {
			return true
		}
		m.store.remove(r.Host)
		return false
	}
	switch owner, who, known := m.ownHost(r.Host, netip.Addr{}); {
	case owner != "":
		if who.ID != 0 && who != r.Who {
			m.store.update(r.Host, func(r *record) { r.Tenant, r.Who, r.TakenBy = owner, who, tenant.Who{} })
		}
		if r.IsRemoved {
			m.store.update(r.Host, func(r *record) { r.IsRemoved = false })
		}
		return true
	case !known: // the next attempt comes soon
	case r.Issued == nil: // one that still copies the records can be the leader, and lack only the certificate
		if m.AwaitPeers(ctx) == nil && m.store.get(r.Host).Issued == nil {
			m.store.remove(r.Host)
		}
	default: // the certificate expires, unless the host comes back
		m.store.update(r.Host, func(r *record) { r.RetryAt, r.RetryFrom, r.IsRemoved = time.Now().Add(adviceEvery).UTC(), "", true })
	}
	return false
}

// obtain orders a certificate for a host, or continues its order. All peers know the
// order and its private key before anything depends on them.
func (m *Manager) obtain(ctx context.Context, a *authority, host string) error {
	before := m.store.get(host)
	if err := m.AwaitPeers(ctx); err != nil {
		return err
	}
	account, err := a.register(ctx, m.store.currentAccount())
	if now := m.store.get(host); now.overtakes(&before) {
		return errDoneElsewhere
	} else if err != nil {
		return err
	}
	o, err := m.openOrder(ctx, a, account, host)
	if err != nil {
		return fmt.Errorf("cannot order a certificate: %w", err)
	}
	for _, authorization := range o.Authorizations {
		if o.Status != acme.StatusPending {
			break
		}
		if err := m.prove(ctx, a, account, host, authorization); err != nil {
			return err
		}
	}
	pending := m.store.get(host).Order
	if o.Status != acme.StatusValid {
		if err := m.AwaitPeers(ctx); err != nil {
			return err
		}
	}
	now := m.store.get(host)
	pending = cmp.Or(now.Order, pending)
	if now.overtakes(&before) || pending != nil && (pending.URL != o.Location || now.distrusts(pending) && !hasGotKey(&o)) { // of two leaders, only one completes its order
		return errDoneElsewhere
	} else if pending == nil { // a peer has changed the record
		return errors.New("the order was removed while the authority checked the host")
	}
	key, wasComplete := pending.Key, o.Status == acme.StatusValid
	if !wasComplete {
		request, err := signingRequest(host, key)
		if err != nil {
			return err
		}
		if o, err = a.client.FinalizeOrder(ctx, account, o, request); err != nil {
			return fmt.Errorf("cannot complete the order: %w", err)
		}
	}
	chains, err := a.client.GetCertificateChain(ctx, account, o.Certificate)
	if err != nil {
		return fmt.Errorf("cannot download the certificate: %w", err)
	}
	next, err := issuedFromPEM(host, chains[0].ChainPEM, key)
	if err != nil {
		return fmt.Errorf("cannot use the certificate of the authority: %w", err)
	}
	next.Directory, next.firstAt = a.cfg.Directory, time.Now()
	if now.distrusts(pending) {
		if err := a.cfg.revoke(ctx, next); err != nil {
			return err
		}
	}
	if i := now.Issued; now.distrusts(pending) || wasComplete && i != nil && !next.notBefore.After(i.notBefore) {
		// A peer that was cut off has brought back an old order. Its certificate can be revoked. Some authorities let all
		// certificates of a day begin at midnight, so in doubt Jetway orders another one.
		m.store.update(host, func(r *record) { r.Order = nil })
		return errDoneElsewhere
	}
	if err := checkTimes(now.Issued, next, time.Now()); err != nil {
		return err
	}
	if advice := chains[0].RenewalInfo; advice != nil {
		next.RenewAt = advice.SelectedTime
		m.planAdvice(host, advice.RetryAfter)
	}
	isDropped := false
	m.store.update(host, func(r *record) {
		// After a pause of this process, another leader can have finished this order, and replaced its certificate as revoked.
		if isDropped = r.overtakes(&before) || r.distrusts(pending) || r.Order != nil && r.distrusts(r.Order); isDropped {
			return
		}
		if r.Issued != nil && r.Issued.Directory == next.Directory {
			next.firstAt = r.Issued.firstAt
		}
		if r.Issued != nil {
			if next.Version = r.Issued.Version; !next.replaces(r.Issued) {
				next.Version++
			}
		}
		*r = record{progress{Host: host, OnDemand: r.OnDemand, Tenant: r.Tenant, Who: r.Who, TakenBy: r.TakenBy, Delegation: r.Delegation, IsElsewhere: r.IsElsewhere}, next}
		if now := time.Now(); !now.Before(next.renewAt()) { // a wrong clock or wrong advice; do not order one each second
			pause := time.Hour
			if left := next.notAfter.Sub(now); left > 0 {
				pause = min(pause, max(left/2, checkEvery))
			}
			r.RetryAt = now.Add(pause).UTC()
		}
	})
	if isDropped {
		return errDoneElsewhere // the next attempt revokes a distrusted one
	}
	if err := m.save(); err != nil {
		m.log.Warn().Err(err).Str("host", host).Msg("cannot save the new certificate; trying again")
	}
	m.log.Info().Str("host", host).Time("not_after", next.notAfter).Msg("new certificate in use")
	return nil
}

// hasGotKey reports whether the authority issues a certificate for an order in any case.
func hasGotKey(o *acme.Order) bool {
	return o.Status == acme.StatusValid || o.Status == acme.StatusProcessing
}

// openOrder continues the order of a host, or begins a new one.
func (m *Manager) openOrder(ctx context.Context, a *authority, account acme.Account, host string) (acme.Order, error) {
	r := m.store.get(host)
	if r.Order != nil && r.Order.Directory == a.cfg.Directory {
		o, err := a.client.GetOrder(ctx, account, acme.Order{Location: r.Order.URL})
		if o.Location = r.Order.URL; err == nil && o.Status != acme.StatusInvalid && (!r.distrusts(r.Order) || hasGotKey(&o)) {
			return o, nil
		}
		if err != nil && (!isProblem(err) || isProblem(err, "rateLimited")) { // the order can still be good
			return o, err
		}
	}
	if r.Order != nil && r.distrusts(r.Order) {
		m.store.update(host, func(r *record) { r.Order = nil })
		return acme.Order{}, errDoneElsewhere
	}
	wanted := acme.Order{Profile: a.cfg.Profile, Identifiers: []acme.Identifier{{Type: "dns", Value: host}}}
	if i := r.Issued; i != nil && i.Directory == a.cfg.Directory {
		if dir, err := a.client.GetDirectory(ctx); err == nil && dir.RenewalInfo != "" {
			wanted.Replaces, _ = acme.ARIUniqueIdentifier(i.leaf()) // without it, the order only counts for the rate limits
		}
	} else {
		m.mu.Lock()
		m.newOrders = append(m.newOrders, newOrder{time.Now(), r.Tenant})
		m.mu.Unlock()
	}
	o, err := a.client.NewOrder(ctx, account, wanted)
	if wanted.Replaces != "" && isProblem(err) && !isProblem(err, "rateLimited") { // for example, another account has ordered the old one
		wanted.Replaces = ""
		o, err = a.client.NewOrder(ctx, account, wanted)
	}
	if err != nil {
		return o, err
	}
	if o.Location == "" {
		return o, errors.New("the authority did not say where the order is")
	}
	key, err := newKey(a.cfg.KeyType == "rsa")
	if err != nil {
		return o, err
	}
	m.store.update(host, func(now *record) {
		if !now.overtakes(&r) && (now.Order == nil || r.Order != nil && now.Order.URL == r.Order.URL) { // another leader can have been faster
			now.Order = &order{Directory: a.cfg.Directory, URL: o.Location, Key: key, AfterRevocation: now.revocation()}
		}
	})
	if now := m.store.get(host).Order; now == nil || now.URL != o.Location {
		return o, errDoneElsewhere
	}
	if m.save() != nil {
		return o, errNotSaved
	}
	return o, nil
}

// signingRequest returns a certificate signing request for a host.
func signingRequest(host string, key []byte) ([]byte, error) {
	signer, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, signer)
}

// prove shows the authority that a host is ours.
func (m *Manager) prove(ctx context.Context, a *authority, account acme.Account, host, url string) error {
	authorization, err := a.client.GetAuthorization(ctx, account, url)
	if err != nil {
		return fmt.Errorf("cannot read the challenge: %w", err)
	}
	if authorization.Status != acme.StatusPending {
		return nil // if it is not valid, the authority refuses the order
	}
	challenge, cleanUp, skipped, err := m.presentBest(ctx, a.cfg, host, authorization.Challenges)
	if err != nil {
		return err
	}
	defer cleanUp()
	if challenge.Status == acme.StatusPending {
		if _, err := a.client.InitiateChallenge(ctx, account, challenge); err != nil {
			return fmt.Errorf("cannot start the check of the host: %w", err)
		}
	}
	if _, err := a.client.PollAuthorization(ctx, account, authorization); isProblem(err, "rateLimited") { // the check goes on
		return fmt.Errorf("cannot read the result of the check: %w", err)
	} else if err != nil {
		return &checkError{challenge.Type, skipped, err}
	}
	return nil
}

// presentBest prepares the first challenge for which this works. skipped is the error of the first one, if that is another.
func (m *Manager) presentBest(ctx context.Context, cfg *Config, host string, offered []acme.Challenge) (c acme.Challenge, cleanUp func(), skipped, err error) {
	r := m.store.get(host)
	kinds := cfg.challenges(&r.progress)
	if len(kinds) > 1 && kinds[0] == challengeDNS && !cfg.IsChallengeWritten && cfg.wouldHide(ctx, host) {
		kinds = append(kinds[1:], challengeDNS)
	}
	if r.Issued == nil && r.IsElsewhere && r.Delegation != "" && cfg.WritesDNS() {
		kinds = []string{challengeDNS}
	} else if n := r.Refusals.Skip % max(len(kinds), 1); n > 0 {
		kinds = slices.Concat(kinds[n:], kinds[:n])
	}
	if at := slices.IndexFunc(offered, func(c acme.Challenge) bool { return c.Status == acme.StatusProcessing }); at >= 0 { // another process has begun it
		kinds = []string{offered[at].Type}
	}
	for _, kind := range kinds {
		at := slices.IndexFunc(offered, func(c acme.Challenge) bool { return c.Type == kind })
		if at < 0 || kind == challengeDNS && !cfg.WritesDNS() {
			continue
		}
		if cleanUp, err = m.present(ctx, cfg, &r.progress, &offered[at]); err == nil {
			return offered[at], cleanUp, skipped, nil
		}
		if cleanUp(); kind != challengeDNS || ctx.Err() != nil {
			return c, nil, nil, err
		}
		skipped = err
	}
	if len(kinds) == 0 {
		return c, nil, nil, errors.New("the host is in none of your DNS zones, and no listener has port 80 or 443")
	}
	return c, nil, nil, cmp.Or(skipped, fmt.Errorf("the authority does not offer the challenge %s for this host", strings.Join(kinds, " or ")))
}

// updateAdvice asks the authority when to renew a certificate (RFC 9773). It can change
// its mind, for example if it must revoke many certificates.
func (m *Manager) updateAdvice(ctx context.Context, s *settings, host string) {
	i := m.store.get(host).Issued
	if i == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	advice, err := s.authority.client.GetRenewalInfo(ctx, i.leaf())
	if err != nil {
		m.log.Debug().Err(err).Str("host", host).Msg("the authority gives no advice when to renew")
		if !isProblem(err) && !errors.Is(err, acme.ErrUnsupported) { // it can work again soon
			m.planAdvice(host, new(time.Now().Add(min(adviceRetry, i.life()/10))))
		}
		return
	}
	m.planAdvice(host, advice.RetryAfter)
	window := advice.SuggestedWindow
	if !i.RenewAt.Before(window.Start) && !i.RenewAt.After(window.End) {
		return // the time chosen earlier is still good
	}
	m.store.update(host, func(r *record) {
		if r.Issued != nil && r.Issued.der == i.der && r.Issued.RenewAt.Equal(i.RenewAt) {
			r.changeIssued(func(i *issued) { i.RenewAt = advice.SelectedTime })
		}
	})
}

// planAdvice notes when the authority wants to be asked again (RFC 9773, 4.3); nil: it did not say.
func (m *Manager) planAdvice(host string, at *time.Time) {
	pause := adviceEvery
	if at != nil {
		pause = min(max(time.Until(*at), advicePauseMin), advicePauseMax)
	}
	m.planAdviceAt(host, time.Now().Add(pause))
}

// planAdviceAt is planAdvice with a time; zero: never.
func (m *Manager) planAdviceAt(host string, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.nextAdvice[host] = at; at.IsZero() {
		delete(m.nextAdvice, host)
	}
}
