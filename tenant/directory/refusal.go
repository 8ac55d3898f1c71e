package directory

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"modernc.org/sqlite"
	sqlitecodes "modernc.org/sqlite/lib"

	"jetway/internal/sqlconn"
	"jetway/tenant"
)

// This file finds the errors that can be due to a value. Any client can choose the value of a lookup, and none may stop
// the lookups of other clients.

// refusal is such an error, with its own message. The lookup of a known value shows whether it is an outage.
type refusal struct{ error }

// Unwrap makes it a tenant.ErrRefusedName.
func (r refusal) Unwrap() []error { return []error{r.error, tenant.ErrRefusedName} }

// forValue returns the error of a query with a value that a client has chosen.
func forValue(err error, value string) error {
	if isWrongValue(err, value) {
		return tenant.ErrNotFound
	} else if isOfStatement(err) {
		return refusal{err}
	}
	return sqlconn.Explain(err)
}

// isOfStatement reports whether a database has responded with an error that is not about the connection, the login, its
// resources or a missing table.
func isOfStatement(err error) bool {
	if errors.Is(err, sqlconn.ErrNoConnection) {
		return false
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return !slices.Contains([]string{"08", "28", "3D", "42", "53", "57", "58"}, classOf(e))
	}
	if e, ok := errors.AsType[*sqlite.Error](err); ok { // a missing table has the same code
		return e.Code() == sqlitecodes.SQLITE_ERROR
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && !slices.Contains([]uint16{1040, 1044, 1045, 1049, 1053, 1054, 1064, 1129, 1130, 1142, 1146, 1203, 1226, 1927}, e.Number)
}

// classOf returns the first two characters of the code of an error, which name its kind.
func classOf(e *pgconn.PgError) string { return e.Code[:min(len(e.Code), 2)] }

// isWrongValue reports whether a database has refused a value that its column cannot have, such as "common" for a UUID.
// Any client can put such a value into a token. The message must quote it: other errors are of the query or the data.
func isWrongValue(err error, value string) bool {
	message := ""
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && classOf(e) == "22" { // data exception
		message = e.Message
	} else if e, ok := errors.AsType[*mysql.MySQLError](err); ok && slices.Contains([]uint16{1292, 1366, 1411, 1525}, e.Number) {
		message = e.Message
	}
	const quotedMax = 32 // MySQL cuts off long values
	return slices.ContainsFunc(strings.FieldsFunc(message, func(r rune) bool { return strings.ContainsRune("\"'«»“”", r) }), func(part string) bool {
		part = strings.TrimSpace(part)
		return part == value || len(value) > quotedMax && strings.HasPrefix(part, value[:quotedMax])
	})
}

// statusError is the status of a response that is neither 200 nor 404.
type statusError int

func (s statusError) Error() string {
	return fmt.Sprintf("the directory responded with status %d, expected 200 or 404", int(s))
}

// forAlias is like forName, but an ID of the wrong form is an unknown one, and so is a key that is gone.
func (s statusError) forAlias() error {
	if s == http.StatusBadRequest || s == http.StatusUnprocessableEntity || s == http.StatusNoContent {
		return tenant.ErrNotFound
	}
	return s.forName()
}

// forName returns the error of a lookup whose value a client has chosen. Services refuse a value of the wrong form in
// many ways, and a gateway turns their crash into 502 or 503.
func (s statusError) forName() error {
	switch s {
	case http.StatusUnauthorized, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return refusal{s}
	}
	return fmt.Errorf("%w: %v", tenant.ErrRefusedName, s)
}
