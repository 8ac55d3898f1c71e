// Package htpasswd reads files of users and the hashes of their passwords, as Apache's htpasswd and
// "openssl passwd" write them.
package htpasswd

import (
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/GehirnInc/crypt"
	"github.com/GehirnInc/crypt/apr1_crypt"
	"github.com/GehirnInc/crypt/md5_crypt"
	"github.com/GehirnInc/crypt/sha256_crypt"
	"github.com/GehirnInc/crypt/sha512_crypt"
	"golang.org/x/crypto/bcrypt"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// Users are users with their passwords. The zero value has none.
type Users struct {
	checks map[string]check
	decoy  check // that of the first user
}

// check reports whether a password is the right one.
type check func(password []byte) bool

// The limits of the time for one check.
const (
	passwordMax   = 256
	bcryptCostMax = 15
	roundsMax     = 1_000_000
)

// Add adds the users of a file, in which all lines must be usable. Its error has no hash, and continues a sentence that
// begins with the file.
func (u *Users) Add(content string) error {
	for l := range parse(content) {
		switch {
		case l.check == nil:
			return problem.New(fmt.Sprintf("has no user with a usable hash in line %d", l.number), usableLine())
		case u.checks[l.name] != nil:
			return problem.New(fmt.Sprintf("has the user %s again in line %d", text.Quote(l.name), l.number), "each user once")
		case u.checks == nil:
			u.checks, u.decoy = map[string]check{}, l.check
		}
		u.checks[l.name] = l.check
	}
	return nil
}

// Usable returns a file for Add. It lacks the users that have an unusable line, or two lines, because the other one can be
// an old password. ignored says which, like the error of Add. err says that it is another kind of file.
func Usable(content string) (usable string, ignored []error, err error) {
	if !strings.HasPrefix(content, "\xff\xfe") && !strings.HasPrefix(content, "\xfe\xff") {
		content = strings.ReplaceAll(content, "\x00", "\x01") // outside UTF-16, it spoils only its line
	}
	normal, err := text.Normalize([]byte(HideReturnsInNames(content))) // a caller leaves a file with a NUL as it is
	if err != nil {
		return "", nil, err
	}
	lines, hasUsers := slices.Collect(parse(string(normal))), false
	seen, locked := map[string]bool{}, map[string]bool{}
	for _, l := range lines {
		switch {
		case l.name == "":
			ignored = append(ignored, problem.New(fmt.Sprintf("has no user with a usable hash in line %d", l.number), usableLine()))
			continue
		case l.check == nil:
			ignored = append(ignored, problem.New(fmt.Sprintf("has no usable hash in line %d, so %s cannot log in", l.number, text.Quote(l.name)), usableLine()))
		case seen[l.name]:
			ignored = append(ignored, problem.New(fmt.Sprintf("has the user %s again in line %d, who therefore cannot log in", text.Quote(l.name), l.number), "each user once"))
		}
		hasUsers, seen[l.name], locked[l.name] = true, true, l.check == nil || seen[l.name]
	}
	if !hasUsers && ignored != nil {
		return "", nil, ignored[0]
	}
	for _, l := range lines {
		if plain := inHeader(l.name); plain != l.name && seen[plain] {
			locked[l.name] = true
			ignored = append(ignored, problem.New(fmt.Sprintf("has the user %s in line %d, who cannot log in, because members would read %s", text.Quote(l.name), l.number, text.Quote(plain)), "another name"))
		}
	}
	var b strings.Builder
	number := 1
	for _, l := range lines {
		if l.check != nil && !locked[l.name] {
			b.WriteString(strings.Repeat("\n", l.number-number) + l.text) // it keeps its number
			number = l.number
		}
	}
	return b.String(), ignored, nil
}

// HideReturnsInNames puts another control character in place of a CR that htpasswd has taken as a part of a name. As a
// line end, it would make "x\radmin" the user admin. Only lines with a hash change, so it can come before text.Normalize for any file.
func HideReturnsInNames(content string) string {
	if !strings.Contains(content, "\n") || !strings.Contains(content, "\r") || strings.Contains(content, "\x00") { // UTF-16 is not from htpasswd
		return content
	}
	lines := strings.Split(content, "\n")
	for i, l := range lines {
		if name, rest, has := strings.Cut(l, ":"); has && strings.Contains(name, "\r") && isHash(rest) {
			lines[i] = strings.ReplaceAll(name, "\r", "\x01") + ":" + rest
		}
	}
	return strings.Join(lines, "\n")
}

func isHash(s string) bool {
	for l := range parse("user:" + s) {
		return l.check != nil
	}
	return false
}

// inHeader returns a name as a member reads it.
func inHeader(name string) string {
	b := []byte(name)
	for i, c := range b {
		if c < ' ' || c == 0x7f {
			b[i] = ' '
		}
	}
	return strings.TrimSpace(string(b))
}

// Remaining returns the lines of a usable file whose users an earlier one has too.
func Remaining(usable, earlier string) string {
	known := map[string]bool{}
	for l := range parse(earlier) {
		known[l.name] = true
	}
	var b strings.Builder
	for l := range parse(usable) {
		if known[l.name] {
			b.WriteString(l.text + "\n")
		}
	}
	return b.String()
}

// OtherEncodings returns a note, like the error of Add, for each name that is not UTF-8. Such a user counts, because
// some clients send the same bytes, but browsers do not.
func OtherEncodings(usable string) (notes []error) {
	if utf8.ValidString(usable) {
		return nil
	}
	for l := range parse(usable) {
		if !utf8.ValidString(l.name) {
			notes = append(notes, problem.New(fmt.Sprintf("has a name that is not UTF-8 in line %d, so %s cannot log in with a browser", l.number, text.Quote(l.name)), "a file that is saved as UTF-8"))
		}
	}
	return notes
}

func usableLine() string {
	return fmt.Sprintf(`USER:HASH, as "htpasswd -B" writes it: bcrypt up to cost %d, or apr1, SHA-1, SHA-256 or SHA-512`, bcryptCostMax)
}

// line is a line that is no comment.
type line struct {
	number int
	text   string
	name   string // empty: it has none; then its text can be a password
	check  check  // nil: it is unusable
}

func parse(content string) iter.Seq[line] {
	form := regexp.MustCompile(`^(?:\$(1|apr1|5|6)\$(?:rounds=(\d{4,7})\$)?[^$]{0,16}\$([./\w]{22,86})|` +
		`\{SHA\}[+/\w]{27}=|\$2[aby]\$\d\d\$[./\w]{53})$`)
	return func(yield func(line) bool) {
		for i, s := range strings.Split(content, "\n") {
			l := line{number: i + 1, text: strings.TrimLeft(strings.TrimRightFunc(s, unicode.IsSpace), " \t")}
			if l.text == "" || text.IsComment(l.text) {
				continue
			}
			if name, rest, ok := strings.Cut(l.text, ":"); ok && name != "" {
				hash, _, _ := strings.Cut(rest, ":") // a comment can follow
				l.name, l.check = name, newCheck(form.FindStringSubmatch(hash))
			}
			if !yield(l) {
				return
			}
		}
	}
}

// newCheck returns the check for the parts of a hash; nil: there is none.
func newCheck(parts []string) check {
	if parts == nil {
		return nil
	}
	hash, kind, sum := parts[0], parts[1], parts[3]
	rounds, _ := strconv.Atoi(parts[2])
	var c crypt.Crypter
	switch {
	case hash[0] == '{':
		return func(p []byte) bool {
			s := sha1.Sum(p)
			return isSame("{SHA}"+base64.StdEncoding.EncodeToString(s[:]), hash)
		}
	case kind == "":
		if cost, err := bcrypt.Cost([]byte(hash)); err != nil || cost > bcryptCostMax {
			return nil
		}
		return func(p []byte) bool { return bcrypt.CompareHashAndPassword([]byte(hash), p) == nil }
	case rounds > roundsMax:
		return nil
	case kind == "5" && len(sum) == 43:
		c = sha256_crypt.New()
	case kind == "6" && len(sum) == 86:
		c = sha512_crypt.New()
	case kind == "1" && len(sum) == 22:
		c = md5_crypt.New()
	case kind == "apr1" && len(sum) == 22:
		c = apr1_crypt.New()
	default:
		return nil
	}
	return func(p []byte) bool { // c.Verify misreads a short salt after rounds=
		again, err := c.Generate(p, []byte(strings.TrimSuffix(hash, "$"+sum)))
		return err == nil && isSame(again, hash)
	}
}

func isSame(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// DropLookAlikes removes the users whom members would take for another one. Usable has done so within a file.
func (u *Users) DropLookAlikes() {
	for name := range u.checks {
		if plain := inHeader(name); plain != name && u.checks[plain] != nil {
			delete(u.checks, name)
		}
	}
}

// Len returns the number of users.
func (u *Users) Len() int { return len(u.checks) }

// Check reports whether a user has this password. It takes as long for a user who does not exist.
func (u *Users) Check(name string, password []byte) bool {
	c := u.checks[name]
	switch {
	case len(password) > passwordMax, u.decoy == nil:
		return false
	case c == nil:
		u.decoy(password)
		return false
	}
	return c(password)
}
