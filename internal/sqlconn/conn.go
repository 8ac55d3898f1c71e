package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// This file decides, from the error of each call, whether its connection and its host stay in use.

// driverConn is what the connections of both drivers can do. Their calls return when the context ends.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

// conn is a connection of a pool.
type conn struct {
	driverConn
	host      *host
	madeAt    time.Time
	loginTime time.Duration
	isSpoiled atomic.Bool

	pool      *pool
	expiry    *time.Timer // guarded by pool.mu
	offeredAt time.Time   // when it last came into the pool
}

// failure returns the error of a call.
func (c *conn) failure(ctx context.Context, err error) error {
	switch {
	case err == nil || err == io.EOF || err == driver.ErrSkip:
		return err
	case ctx.Err() != nil:
		c.isSpoiled.Store(true)
		return fmt.Errorf("the database at %s has not responded in time: %w", c.host.address, ctx.Err())
	case errors.Is(err, driver.ErrBadConn) || !c.IsValid():
		if time.Since(c.madeAt) < loginTimeout { // PgBouncer takes logins while its server is down
			c.host.avoid()
		}
		c.isSpoiled.Store(true)
		return &explained{"the database at " + c.host.address + " has closed the connection", errors.Join(err, driver.ErrBadConn)}
	case isNotReady(err): // it takes logins, so only this leads to the next host
		c.host.avoid()
		c.isSpoiled.Store(true)
		return &explained{"the database at " + c.host.address + " is not ready: " + err.Error(), driver.ErrBadConn}
	case isReadOnly(err): // the address may lead to another server by now, and PgBouncer tells a login what its server once was
		c.host.avoid()
		c.isSpoiled.Store(true)
	case lastsForSession(err): // the host stays, because its other queries work
		c.isSpoiled.Store(true)
	}
	return err
}

func (c *conn) works() bool { return !c.isSpoiled.Load() && c.IsValid() }

// responds asks the server whether the connection works.
func (c *conn) responds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, max(c.loginTime, checkTimeMin))
	defer cancel()
	return c.Ping(ctx) == nil && c.works()
}

// end closes the connection, and waits for nothing.
func (c *conn) end() { go c.driverConn.Close() }

// Close implements driver.Conn.
func (c *conn) Close() error {
	c.pool.giveBack(c)
	return nil
}

// Ping implements driver.Pinger.
func (c *conn) Ping(ctx context.Context) error { return c.failure(ctx, c.driverConn.Ping(ctx)) }

// ExecContext implements driver.ExecerContext.
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.driverConn.ExecContext(ctx, query, args)
	return result, c.failure(ctx, err)
}

// QueryContext implements driver.QueryerContext.
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	inner, err := c.driverConn.QueryContext(ctx, query, args)
	return &rows{inner, c, ctx}, c.failure(ctx, err)
}

// PrepareContext implements driver.ConnPrepareContext. Each query of MySQL with a parameter is prepared.
func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	inner, err := c.driverConn.PrepareContext(ctx, query)
	return &statement{inner, c}, c.failure(ctx, err)
}

type rows struct {
	driver.Rows
	conn *conn
	ctx  context.Context
}

func (r *rows) Next(values []driver.Value) error { return r.conn.failure(r.ctx, r.Rows.Next(values)) }
func (r *rows) Close() error                     { return r.conn.failure(r.ctx, r.Rows.Close()) }

type statement struct {
	driver.Stmt
	conn *conn
}

// ExecContext implements driver.StmtExecContext.
func (s *statement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	result, err := s.Stmt.(driver.StmtExecContext).ExecContext(ctx, args)
	return result, s.conn.failure(ctx, err)
}

// QueryContext implements driver.StmtQueryContext.
func (s *statement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	inner, err := s.Stmt.(driver.StmtQueryContext).QueryContext(ctx, args)
	return &rows{inner, s.conn, ctx}, s.conn.failure(ctx, err)
}
