package certificate

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"jetway/internal/store"
)

// hostNameMax is the length of the longest host name.
const hostNameMax = 253

// Imported is a certificate that comes from outside the store.
type Imported struct {
	Directory string   // of the authority that has issued it
	Key       []byte   // PKCS #8
	Chain     [][]byte // DER, that of the host first
	RenewAt   time.Time
	Revoked   bool
	Version   int
}

// ImportAccount merges an account, given as the JSON that the store has for one.
func (m *Manager) ImportAccount(text []byte) error {
	a, err := decodeAccount(string(text))
	if err == nil {
		m.store.addAccount(a)
	}
	return err
}

// ImportHost merges what was known of a host at some time: its state, given as the JSON that the store has for one, and
// its certificate, which can be nil. What the store has from a later time stays.
func (m *Manager) ImportHost(state []byte, c *Imported, at time.Time) (err error) {
	var r record
	if err := json.Unmarshal(state, &r.progress); err != nil {
		return err
	}
	if r.Host == "" || len(r.Host) > hostNameMax || strings.ContainsAny(r.Host, "/\x00") {
		return fmt.Errorf("it has the wrong name %.100q", r.Host)
	}
	if c != nil {
		if r.Issued, err = newIssued(r.Host, c.Chain, c.Key); err != nil {
			return err
		}
		r.Issued.Directory, r.Issued.RenewAt = c.Directory, c.RenewAt
		r.Issued.Revoked, r.Issued.Version = c.Revoked, max(c.Version, 0)
	}
	m.store.all.Take(func(b *store.Batch) { m.store.merge(b, r, max(at.UnixMilli(), 1)) })
	return nil
}

// merge adds what an imported record has that is better than ours. number is its time, in Unix milliseconds.
func (s *records) merge(b *store.Batch, r record, number int64) {
	key, ours := keyOf(r.Host), s.get(r.Host)
	stored, end := s.progress.Get(key), s.certificates.Get(key)
	isLater := number > stored.Number
	switch i := r.Issued; {
	case i == nil, stored.Ended && !isLater, end.Ended && i.notAfter.UnixMilli() < end.Number && !isLater:
	case i.replaces(ours.Issued):
		s.putCertificate(b, r.Host, i, ours.Issued)
	case i.der != ours.Issued.der:
	case i.Revoked && !ours.Issued.Revoked, isLater && i.RenewAt.UnixMilli() != ours.Issued.RenewAt.UnixMilli():
		i.Revoked, i.firstAt = i.Revoked || ours.Issued.Revoked, ours.Issued.firstAt
		s.putCertificate(b, r.Host, i, ours.Issued)
	}
	if r.Who.ID == 0 && r.Tenant == ours.Tenant {
		r.Who, r.TakenBy, r.IsInDoubt = ours.Who, ours.TakenBy, ours.IsInDoubt
	}
	if isLater {
		b.Add(s.progress, store.Record{Key: key, Version: store.Version{Number: number}, Value: toJSON(r.progress)})
	}
}
