package sqlconn

import (
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// ErrNoConnection is in the error of a call for which no host has taken a connection.
var ErrNoConnection = errors.New("no connection to the database")

const otherProtocol = "wrong port or driver: the server speaks another protocol"

// explained is an error in other words.
type explained struct {
	text  string
	cause error
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.cause }

// Explain returns an error that says what is wrong: the address, the password, the database or a right. It wraps err,
// and never contains the password. Other errors, and nil, stay as they are.
func Explain(err error) error {
	if _, isDone := errors.AsType[*explained](err); isDone || err == nil {
		return err
	}
	if cause := causeOf(err); cause != "" {
		return &explained{cause + ": " + err.Error(), err}
	}
	return err
}

func causeOf(err error) string {
	const (
		login    = "wrong user or password"
		database = "wrong name of the database"
		right    = "the user lacks a right"
	)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		switch has := func(s string) bool { return strings.Contains(e.Message, s) }; { // PgBouncer has one code for all
		case e.Code == "28P01", has("authentication failed"), has("no such user"):
			return login
		case e.Code == "3D000", has("no such database"):
			return database
		case e.Code == "28000":
			return "the server does not let this user in"
		case e.Code == "42501":
			return right
		}
	}
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		switch e.Number {
		case 1045:
			return login + ", or the server requires TLS"
		case 1698:
			return login
		case 1049:
			return database
		case 1044:
			return database + ", or " + right
		case 1130, 1142, 1143, 1227, 1370:
			return right
		}
	}
	_, isHuge := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err)
	switch e, isDNS := errors.AsType[*net.DNSError](err); {
	case isDNS && e.IsNotFound:
		return "wrong name of the host"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "wrong address, or the server is down"
	case isHuge || errors.Is(err, mysql.ErrMalformPkt):
		return otherProtocol
	case isReadOnly(err):
		return "the server only reads, as a standby does"
	}
	return ""
}

func isReadOnly(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code == "25006"
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && (e.Number == 1290 || e.Number == 1792 || e.Number == 1836)
}

// isOfServer reports whether an error is a response.
func isOfServer(err error) bool {
	_, ofPostgres := errors.AsType[*pgconn.PgError](err)
	_, ofMySQL := errors.AsType[*mysql.MySQLError](err)
	return ofPostgres || ofMySQL
}

// isNotReady reports whether a node of Galera refuses all queries, as it does while it is cut off from its cluster.
func isNotReady(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == 1047
}

// lastsForSession reports whether MySQL repeats an error until the next login, also if the operator has renewed the password or given the right.
func lastsForSession(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains([]uint16{1142, 1143, 1370, 1820}, e.Number)
}

// isFull reports whether the server has refused a login because it, or the user, has too many connections.
func isFull(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code == "53300" || e.Code == "08P01" && strings.HasPrefix(e.Message, "no more connections allowed") // the second is from PgBouncer
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains([]uint16{1040, 1203, 1226}, e.Number)
}
