package order

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/internal/store"
)

// This file has the logins to the dashboard at admin.host. That name can lead to any load balancer, so all must know them.
//
// The key is the number of one of LoginsMax places, which limits the records. The value has a hash of the secret, and the hash of
// the token, which only the secret makes readable.

const (
	loginKind = "admin_login"
	// LoginAge is how long a login lasts, and LoginsMax how many there can be. One more ends the oldest.
	LoginAge  = 12 * time.Hour
	LoginsMax = 100
)

func logins() Kind {
	return Kind{Records: func(*Env) store.Kind { return store.Kind{Name: loginKind, Lifetime: LoginAge} }}
}

func loginEnd(r store.Record) time.Time { return time.UnixMilli(r.Number).Add(LoginAge) }

// maskToken hides the hash of a token, or shows it again.
func maskToken(token []byte, secret string) [sha256.Size]byte {
	mask := sha256.Sum256([]byte("token of " + secret))
	subtle.XORBytes(mask[:], mask[:], token)
	return mask
}

// LogIn returns the secret of a new login with the token that has this hash. All load balancers that answer know it then.
func (e *Env) LogIn(ctx context.Context, token [sha256.Size]byte) (secret string, end time.Time) {
	t := e.Table(loginKind)
	t.Order(ctx, store.Order{Plan: func() ([]store.Record, error) { // nothing refuses it
		key := freeLogin(t)
		secret = key + "." + rand.Text()
		hash, masked := sha256.Sum256([]byte(secret)), maskToken(token[:], secret)
		return []store.Record{{Key: key, Value: string(hash[:]) + string(masked[:])}}, nil
	}})
	_, end, _ = e.FindLogin(secret)
	return secret, end
}

// freeLogin returns a key without a login, or else that of the oldest one. It chooses by chance, because a peer can do the same.
func freeLogin(t *store.Table) string {
	all := make([]store.Record, LoginsMax)
	for i := range all {
		key := strconv.Itoa(i)
		if all[i] = t.Get(key); !all[i].IsOn() || time.Now().After(loginEnd(all[i])) {
			all[i] = store.Record{Key: key}
		}
	}
	mathrand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return slices.MinFunc(all, func(a, b store.Record) int { return cmp.Compare(a.Number, b.Number) }).Key
}

// FindLogin returns the hash of the token with which a login was made. The caller must check that this token still counts.
func (e *Env) FindLogin(secret string) (token [sha256.Size]byte, end time.Time, ok bool) {
	key, _, _ := strings.Cut(secret, ".")
	r, hash := e.Table(loginKind).Get(key), sha256.Sum256([]byte(secret))
	masked, ok := strings.CutPrefix(r.Value, string(hash[:]))
	if !ok || !r.IsOn() || !time.Now().Before(loginEnd(r)) {
		return token, end, false
	}
	return maskToken([]byte(masked), secret), loginEnd(r), true
}

// LogOut ends a login at all load balancers. After an error, it can count again after a restart.
func (e *Env) LogOut(ctx context.Context, secret string) error {
	key, _, _ := strings.Cut(secret, ".")
	t := e.Table(loginKind)
	r := t.Get(key)
	if _, _, ok := e.FindLogin(secret); ok && t.Follow(key, r, store.Record{Version: store.Version{Step: lastStep}, Ended: true}) {
		t.Confirm(ctx, key)
	}
	if !e.Store.PassOn(ctx, &store.Round{}) {
		return upgradeBetweenError()
	}
	return nil
}
