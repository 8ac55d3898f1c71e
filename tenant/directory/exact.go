package directory

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"jetway/tenant"
)

// This file keeps a database from finding a tenant by a value that only resembles its own: "14-sales" for
// the number 14, and "org_aB2" for "org_Ab2". The query is the operator's and does not return the stored value. So after
// a match, Jetway runs it with other spellings, which show how it compares.

// extraTimeoutMin is the least time that such an extra query may take.
const extraTimeoutMin = 2 * time.Second

// forExtraQuery gives an extra query its own time limit. The limit of the lookup is meant for one query: with a distant
// database, a lookup with several would never succeed.
func (d *sqlSource) forExtraQuery(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), max(d.timeout, extraTimeoutMin))
}

func (d *sqlSource) isMySQL() bool {
	_, ok := d.db.Driver().(*mysql.MySQLDriver)
	return ok
}

func isPlainInteger(s string) bool { return regexp.MustCompile(`^(0|-?[1-9][0-9]*)$`).MatchString(s) }

// isPaddedInteger also accepts leading zeros, as in a ZEROFILL column.
func isPaddedInteger(s string) bool { return regexp.MustCompile(`^-?[0-9]+$`).MatchString(s) }

func isUUID(s string) bool {
	return len(s) == 36 && regexp.MustCompile(`^(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`).MatchString(s)
}

// issuerIDSource returns the lookup of issuer_id_query; nil: there is none.
func (d *sqlSource) issuerIDSource(cfg *SQL) tenant.AliasSource {
	query, err := cfg.withPlaceholder(cfg.IssuerIDQuery)
	if err != nil { // it is empty, see CheckAliases
		return nil
	}
	exact := strings.ReplaceAll(query, "?", "(CONVERT(? USING utf8mb4) COLLATE utf8mb4_bin)")
	switch cfg.Driver {
	case Postgres:
		exact = strings.ReplaceAll(query, "$1", `($1::text COLLATE "C")`)
	case SQLite:
		exact = strings.ReplaceAll(query, "?", "(? COLLATE BINARY)")
	}
	return func(ctx context.Context, id string) (string, error) {
		name, err := d.queryName(ctx, query, id)
		if err != nil {
			return name, forValue(err, id)
		}
		matches := func(other string) (bool, error) {
			ctx, cancel := d.forExtraQuery(ctx)
			defer cancel()
			found, err := d.queryName(ctx, query, other)
			return found == name, err
		}
		if err := d.refuseOtherID(ctx, query, id, matches); err != nil {
			return "", err
		}
		if other := inOtherCase(id); other == id || isUUID(id) { // the case of a UUID means nothing
			return name, nil
		} else if !d.isMySQL() { // there, the other case can be another letter, as "I" is in Turkish
			if ignoresCase, err := alsoMatches(other, matches); !ignoresCase {
				return name, err
			}
		}
		ctx, cancel := d.forExtraQuery(ctx)
		defer cancel()
		found, err := d.queryName(ctx, exact, id)
		if refusesCollation(err) {
			return name, nil
		}
		return found, forValue(err, id)
	}
}

// refusesCollation reports whether a query cannot compare exactly: it names a collation itself, or its column is no text.
func refusesCollation(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return classOf(e) == "42"
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains([]uint16{1253, 1267, 1270, 1271}, e.Number)
}

// refuseOtherID returns tenant.ErrNotFound if MySQL has read an ID as the number that it begins with, or as 0. PostgreSQL
// reads only a whole number.
func (d *sqlSource) refuseOtherID(ctx context.Context, query, id string, matches func(other string) (bool, error)) error {
	if !d.isMySQL() || isPaddedInteger(id) {
		return nil
	}
	if ignoresEnd, err := alsoMatches(id+"x", matches); !ignoresEnd {
		return err
	}
	isNumber, err := d.refuseOtherNumber(ctx, query, id, isPaddedInteger, matches)
	if isNumber || err != nil {
		return err
	}
	matchesAny, err := alsoMatches(strings.Map(nextOfKind, id)+"x", matches)
	if matchesAny {
		return tenant.ErrNotFound
	}
	return err
}

// refuseOtherName returns tenant.ErrNotFound if a name is another spelling of a number. Leading zeros count as one: any
// client can choose a name, and a tenant must have only one.
func (d *sqlSource) refuseOtherName(ctx context.Context, name string, matches func(other string) (bool, error)) error {
	if strings.IndexAny(name, "0123456789") != 0 || isPlainInteger(name) {
		return nil
	}
	if d.isMySQL() {
		if ignoresEnd, err := alsoMatches(name+"x", matches); !ignoresEnd {
			return err
		}
	} else if !regexp.MustCompile(`^(?i)(0[xob][0-9a-f_]+|[0-9._]+(e-?[0-9]+)?)$`).MatchString(name) {
		return nil
	}
	_, err := d.refuseOtherNumber(ctx, d.query, name, isPlainInteger, matches)
	return err
}

// nextOfKind replaces a letter by another letter, and a digit by another digit.
func nextOfKind(c rune) rune {
	switch {
	case c >= '0' && c <= '9':
		return '0' + (c-'0'+1)%10
	case c|0x20 >= 'a' && c|0x20 <= 'z':
		return 'a' + (c|0x20-'a'+1)%26
	}
	return c
}

// refuseOtherNumber returns tenant.ErrNotFound if a value has matched only because the database reads some of its digits
// as a number. Only then does a 0 before them make no difference, although a 1 does. isExact says which digits are right.
func (d *sqlSource) refuseOtherNumber(ctx context.Context, query, value string, isExact func(digits string) bool, matches func(other string) (bool, error)) (isNumber bool, err error) {
	runs := regexp.MustCompile(`^0[xXoObB][0-9a-fA-F]+$|[0-9]+`).FindAllStringIndex(value, -1)
	for _, run := range runs {
		before, digits, after := value[:run[0]], value[run[0]:run[1]], value[run[1]:]
		if len(digits) > 2 && digits[1] > '9' { // PostgreSQL knows other bases
			if ignoresZero, err := alsoMatches(before+digits[:2]+"0"+digits[2:], matches); err != nil {
				return false, err
			} else if ignoresZero {
				return true, tenant.ErrNotFound
			}
		}
		if ignoresZero, err := alsoMatches(before+"0"+digits+after, matches); err != nil {
			return false, err
		} else if !ignoresZero {
			continue
		}
		if isUnused, err := alsoMatches(before+"1"+digits+after, matches); err != nil {
			return false, err
		} else if isUnused {
			continue
		}
		if !isExact(digits) || regexp.MustCompile(`([+\s]|[0-9][._]|[0-9.][eE]-?)$`).MatchString(before) ||
			after != "" && !d.cutsOff(ctx, query, before+digits, after) {
			return true, tenant.ErrNotFound
		}
		return true, nil
	}
	return false, nil
}

// cutsOff reports whether the query itself removes what follows a number, as SUBSTRING_INDEX does. Then MySQL warns of a
// letter right after the number, but not of the value. In doubt the result is false.
func (d *sqlSource) cutsOff(ctx context.Context, query, number, after string) bool {
	if !d.isMySQL() || !regexp.MustCompile(`^([^.eE\s\x00]|\.[a-zA-Z]{2})`).MatchString(after) {
		return false
	}
	ctx, cancel := d.forExtraQuery(ctx)
	defer cancel()
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return false
	}
	defer conn.Close()
	warnings := func(value string) (n int) {
		rows, err := conn.QueryContext(ctx, query, value)
		if err != nil || rows.Close() != nil || conn.QueryRowContext(ctx, "SELECT @@warning_count").Scan(&n) != nil {
			return -1
		}
		return n
	}
	return warnings(number+after) == 0 && warnings(number+"x"+after) > 0
}

// alsoMatches reports whether another spelling finds the same tenant. The database may refuse it.
func alsoMatches(other string, matches func(other string) (bool, error)) (bool, error) {
	isSame, err := matches(other)
	if errors.Is(err, tenant.ErrNotFound) || isOfStatement(err) {
		return false, nil
	}
	return isSame && err == nil, err
}

// inOtherCase changes the case of the last letter. A query can depend on a prefix such as "org_".
func inOtherCase(s string) string {
	b := []byte(s)
	if at := strings.LastIndexFunc(s, func(c rune) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' }); at >= 0 {
		b[at] ^= 0x20
	}
	return string(b)
}
