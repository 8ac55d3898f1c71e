package tenant

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// A database or service can have texts as IDs, such as UUIDs. Such a tenant gets a number from the hash of its text, which is
// above all ranges and the same on all load balancers. Orders, sessions, deletions and usage know it by that number, as they
// know every other tenant. Members and operators also get the text.

// textIDMax is the length of the longest text.
const textIDMax = 255

// IsOfText reports whether the ID is the number for a text.
func (id ID) IsOfText() bool { return id > maxID }

func idOfText(text string) ID {
	sum := sha256.Sum256([]byte(text))
	return ID(binary.BigEndian.Uint64(sum[:])>>2 | (maxID + 1))
}

// SetID sets the ID that a source has for the tenant: a number, another text, or none if it is empty.
func (e *Entry) SetID(text string) error {
	switch n, err := strconv.ParseInt(text, 10, 64); {
	case err == nil && n < 1:
		return fmt.Errorf("the id is %d, expected a number from 1 to %d", n, int64(maxID))
	case err == nil && n <= maxID:
		e.ID = ID(n)
	case !ValidTextID(text):
		return fmt.Errorf("the id is %.60q, expected at most %d bytes of text without control characters", text, textIDMax)
	default:
		e.TextID = text
	}
	return nil
}

// ValidTextID reports whether a header can have the text.
func ValidTextID(text string) bool {
	return len(text) <= textIDMax && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// Key returns Facts.ID for the tenant.
func (e *Entry) Key() ID {
	if e.TextID != "" {
		return idOfText(e.TextID)
	}
	return KeyOf(e.Name, int64(e.ID))
}

// checkID returns ErrInvalidResponse if the ID is invalid.
func (c *Cache) checkID(e *Entry) error {
	const forRanges = "; tenant_range needs a number for each tenant"
	switch {
	case e.ID < 0 || e.ID > maxID || !ValidTextID(e.TextID):
		return fmt.Errorf("%w: the id is %d, expected a number from 1 to %d", ErrInvalidResponse, e.ID, int64(maxID))
	case e.ID != 0 || c.allowsAnyID.Load():
		return nil
	case e.TextID == "":
		return fmt.Errorf("%w: it has no id"+forRanges, ErrInvalidResponse)
	}
	return fmt.Errorf("%w: the id is %q"+forRanges, ErrInvalidResponse, e.TextID)
}

// AllowAnyID says whether tenants can have a text as their ID, or none. It changes no entry.
func (c *Cache) AllowAnyID(allow bool) { c.allowsAnyID.Store(allow) }

// textIDs has the text for each number that a source has given. It never removes one.
type textIDs struct{ texts sync.Map }

// TextID returns the text for an ID; empty: it is a number, or its tenant has not been looked up. It takes no lock, and
// allocates nothing.
func (p *PlanNumbers) TextID(id ID) string {
	if !id.IsOfText() || p == nil {
		return ""
	}
	found, _ := p.ids.texts.Load(id)
	text, _ := found.(string)
	return text
}

// HasID reports whether members get an ID for the tenant.
func (f *Facts) HasID() bool { return f.ID > 0 }

// AppendID appends the ID that members get, if there is one.
func (f *Facts) AppendID(b []byte) []byte {
	if f.TextID != "" || !f.HasID() {
		return append(b, f.TextID...)
	}
	return strconv.AppendInt(b, int64(f.ID), 10)
}
