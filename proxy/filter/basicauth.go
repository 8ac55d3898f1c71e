package filter

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"jetway/internal/htpasswd"
	"jetway/internal/problem"
	"jetway/tenant/proof"
)

// BasicAuth asks for a user and a password (RFC 7617).
type BasicAuth struct {
	// users and the hashes of their passwords, as `htpasswd -B` writes them
	File string `key:"file,optional" is:"file" check:"passwords"`
	// lines of such a file, in place of `file` or beside it
	Users []string `key:"users,optional" is:"secret"`
	// browsers remember a password under this name
	Realm string `key:"realm" default:"Restricted"`
	// header in which members get the user; empty: none
	UserHeader string `key:"user_header" is:"header field" default:"X-User"`
}

const (
	passwordsKept    = 1 << 12
	passwordsKeptFor = time.Hour
)

type basicAuth struct {
	*BasicAuth
	users          htpasswd.Users
	gate           *proof.Gate
	known          *proof.Memo[string] // the user
	missing, wrong *Reply
}

// New implements Settings.
func (s *BasicAuth) New(env *Env) (f Filter, err error) {
	ask := "Basic realm=" + quoted(s.Realm) + `, charset="UTF-8"`
	b := &basicAuth{BasicAuth: s, gate: env.set.passwordGate, known: proof.NewMemo[string](passwordsKept),
		missing: challenge(credentialRequired, "This needs a user and a password.", ask), wrong: challenge(invalidCredential, "The user or the password is wrong.", ask)}
	if s.File == "" && len(s.Users) == 0 {
		return f, problem.New("it has no users", "file or users")
	}
	if err := b.users.Add(strings.Join(s.Users, "\n")); err != nil {
		return f, fmt.Errorf("users %w", err)
	}
	if s.File != "" {
		data, err := env.ReadFile(s.File)
		if err != nil {
			return f, err
		}
		usable, _, err := htpasswd.Usable(string(data)) // package config warns of the rest
		if err := cmp.Or(err, b.users.Add(usable)); err != nil {
			return f, fmt.Errorf("%q %w", s.File, err)
		}
	}
	if b.users.Len() == 0 { // no error, or the last user could not be removed
		env.Log.Warn().Str("file", s.File).Msg("the file of basic_auth has no users, so nobody can log in")
	}
	f = Filter{About: fmt.Sprintf("asks for the password of one of %d users", b.users.Len()), Routed: b.check, isLogin: true}
	if s.UserHeader != "" {
		f.identity = []string{s.UserHeader}
	}
	return f, checkIdentityHeaders(f.identity)
}

func (b *basicAuth) check(x *Exchange) *Reply {
	value, next := x.Request.Field("authorization", 0)
	encoded, ok := afterScheme(value, "basic")
	if !ok {
		x.Note("the request has no password")
		return b.missing
	}
	if _, next = x.Request.Field("authorization", next); next >= 0 {
		x.Note("the request has Authorization twice")
		return b.wrong
	}
	// The memo is only for the same address. Otherwise others could guess a password there, without a limit.
	client, digest := b.gate.Client(x.Client), b.known.Digest(encoded)
	digest[0] ^= client
	user := b.known.Get(digest, x.Now.UnixNano())
	if user == nil {
		var err error
		if user, err = b.checkNew(x, encoded, digest, client); err != nil {
			return undecided(err)
		} else if user == nil {
			x.Note("the user or the password is wrong")
			return b.wrong
		}
	}
	x.Note("the password is right")
	x.login.passed, x.login.user = true, *user
	if b.UserHeader != "" {
		x.dropOtherClaims(b.UserHeader, *user)
		x.SetHeader(b.UserHeader, *user)
	}
	return nil
}

// checkNew returns the user; nil: the password is wrong.
func (b *basicAuth) checkNew(x *Exchange, encoded []byte, digest proof.Digest, client uint64) (*string, error) {
	plain, err := base64.StdEncoding.AppendDecode(nil, encoded)
	name, password, ok := bytes.Cut(plain, []byte(":"))
	if err != nil || !ok {
		return nil, nil
	}
	user, now, check := string(name), x.Now, b.gate.Check
	if x.DryRun {
		check = b.gate.Predict
	}
	ok, err = check(client, func() bool {
		if b.known.Get(digest, now.UnixNano()) != nil { // browsers send several requests at once
			return true
		}
		ok := b.users.Check(user, password)
		if ok && !x.DryRun {
			b.known.Put(digest, user, len(user), now.Add(passwordsKeptFor).UnixNano())
		}
		return ok
	})
	if !ok {
		return nil, err
	}
	return &user, nil
}
