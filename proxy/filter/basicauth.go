package filter

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"jetway/internal/htpasswd"
	"jetway/internal/problem"
	"jetway/tenant/proof"
)

// BasicAuth asks for a user and a password (RFC 7617).
type BasicAuth struct {
	// users and the hashes of their passwords, as `htpasswd -B` writes them. A request that waits 5 s for the checks of others gets 503, so keep the cost at 12 or less.
	// A comment is one line that begins with `#`, `;`, `//`, `/*`, `--` or `REM`. Blanks and a byte order mark before a name are dropped, and a CR in one with an unusable hash ends its line, so check names that users choose. One that members would read as a name in `users` is dropped without a warning. A login needs Base64 with its padding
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
	passwords      atomic.Pointer[passwords]
	first          string // the usable lines of File, as New has read them
	gate           *proof.Gate
	missing, wrong *Reply
}

// passwords are those that count at one time.
type passwords struct {
	users  htpasswd.Users
	ofFile string              // the lines that are from the file
	known  *proof.Memo[string] // the user
}

// New implements Settings.
func (s *BasicAuth) New(env *Env) (f Filter, err error) {
	ask := "Basic realm=" + quoted(s.Realm) + `, charset="UTF-8"`
	b := &basicAuth{BasicAuth: s, gate: env.set.passwordGate,
		missing: challenge(credentialRequired, "This needs a user and a password.", ask), wrong: challenge(invalidCredential, "The user or the password is wrong.", ask)}
	if s.File == "" && len(s.Users) == 0 {
		return f, problem.New("it has no users", "file or users")
	}
	if s.File != "" {
		data, err := env.ReadFile(s.File)
		if err != nil {
			return f, err
		}
		if b.first, _, err = htpasswd.Usable(string(data)); err != nil { // package config warns of the rest
			return f, fmt.Errorf("%q %w", s.File, err)
		}
	}
	if err := b.use(b.first); err != nil {
		return f, err
	}
	count := b.passwords.Load().users.Len()
	if count == 0 { // no error, or the last user could not be removed
		env.Log.Warn().Str("file", s.File).Msg("the file of basic_auth has no users, so nobody can log in")
	}
	f = Filter{About: fmt.Sprintf("asks for the password of one of %d users", count), Routed: b.check, isLogin: true}
	if s.File != "" {
		f.followUsers = b.followUsers
	}
	if s.UserHeader != "" {
		f.identity = []string{s.UserHeader}
	}
	return f, checkIdentityHeaders(f.identity)
}

// use lets the users of the settings log in, and those of these lines of the file.
func (b *basicAuth) use(ofFile string) error {
	p := &passwords{ofFile: ofFile, known: proof.NewMemo[string](passwordsKept)}
	if err := p.users.Add(strings.Join(b.Users, "\n")); err != nil {
		return fmt.Errorf("users %w", err)
	}
	if err := p.users.Add(ofFile); err != nil {
		return fmt.Errorf("%q %w", b.File, err)
	}
	p.users.DropLookAlikes()
	b.passwords.Store(p)
	return nil
}

// followUsers changes nothing if the file is missing or of another kind. The reload reports that.
func (b *basicAuth) followUsers(readFile func(path string) ([]byte, error)) {
	data, err := readFile(b.File)
	if err != nil {
		return
	}
	lines, _, err := htpasswd.Usable(string(data))
	if err != nil {
		return
	}
	if lines != b.first {
		lines = htpasswd.Remaining(lines, b.first)
	}
	if lines != b.passwords.Load().ofFile {
		b.use(lines) // New has accepted these names
	}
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
	p := b.passwords.Load()
	client, digest := b.gate.Client(x.Client), p.known.Digest(encoded)
	digest[0] ^= client
	user := p.known.Get(digest, x.Now.UnixNano())
	if user == nil {
		var err error
		if user, err = b.checkNew(x, p, encoded, digest, client); err != nil {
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
func (b *basicAuth) checkNew(x *Exchange, p *passwords, encoded []byte, digest proof.Digest, client uint64) (*string, error) {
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
		if p.known.Get(digest, now.UnixNano()) != nil { // browsers send several requests at once
			return true
		}
		ok := p.users.Check(user, password)
		if ok && !x.DryRun {
			p.known.Put(digest, user, len(user), now, now.Add(passwordsKeptFor))
		}
		return ok
	})
	if !ok {
		return nil, err
	}
	return &user, nil
}
