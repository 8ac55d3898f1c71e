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

// This file makes each call to a driver return when its context ends.

// cancelTime lets lib/pq begin to ask the server to cancel a query, which it does not do for one that has returned.
// Queries that wait for a lock would otherwise pile up there.
const cancelTime = 5 * time.Millisecond

// driverConn is what the connections of both drivers can do.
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
	inner     driverConn
	socket    *socket
	host      *host
	madeAt    time.Time
	loginTime time.Duration
	isSpoiled atomic.Bool

	pool      *pool
	expiry    *time.Timer // guarded by pool.mu
	offeredAt time.Time   // when it last came into the pool
}

// watch interrupts the connection if ctx ends before stop is called.
func (c *conn) watch(ctx context.Context) (stop func()) {
	stopped := context.AfterFunc(ctx, func() {
		time.Sleep(cancelTime)
		c.socket.interrupt(c.loginTime)
	})
	return func() {
		if !stopped() {
			c.isSpoiled.Store(true)
		}
	}
}

// failure returns the error of a call.
func (c *conn) failure(ctx context.Context, err error) error {
	switch {
	case err == nil || err == io.EOF || err == driver.ErrSkip:
		return err
	case ctx.Err() != nil:
		return fmt.Errorf("the database at %s has not responded in time: %w", c.host.address, ctx.Err())
	case isClosed(err):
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
	case !isOfServer(err): // after some, as of TLS, lib/pq calls the connection valid but refuses all further queries
		c.isSpoiled.Store(true)
	}
	return err
}

func (c *conn) works() bool { return !c.isSpoiled.Load() && c.inner.IsValid() }

// responds asks the server whether the connection works.
func (c *conn) responds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, max(c.loginTime, checkTimeMin))
	defer cancel()
	return c.Ping(ctx) == nil && c.works()
}

// end closes the connection, and waits for nothing.
func (c *conn) end() {
	go func() {
		defer time.AfterFunc(checkTimeMin, func() { c.socket.Conn.Close() }).Stop()
		c.inner.Close()
		c.socket.Close()
	}()
}

// Close implements driver.Conn.
func (c *conn) Close() error {
	c.pool.giveBack(c)
	return nil
}

// CheckNamedValue implements driver.NamedValueChecker.
func (c *conn) CheckNamedValue(v *driver.NamedValue) error { return c.inner.CheckNamedValue(v) }

// Ping implements driver.Pinger.
func (c *conn) Ping(ctx context.Context) error {
	defer c.watch(ctx)()
	return c.failure(ctx, c.inner.Ping(ctx))
}

// ExecContext implements driver.ExecerContext.
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	defer c.watch(ctx)()
	result, err := c.inner.ExecContext(ctx, query, args)
	return result, c.failure(ctx, err)
}

// QueryContext implements driver.QueryerContext.
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return c.query(ctx, func() (driver.Rows, error) { return c.inner.QueryContext(ctx, query, args) })
}

func (c *conn) query(ctx context.Context, run func() (driver.Rows, error)) (driver.Rows, error) {
	stop := c.watch(ctx)
	inner, err := run()
	if err != nil {
		stop()
		return nil, c.failure(ctx, err)
	}
	return &rows{inner, call{c, ctx, stop}}, nil
}

// Begin implements driver.Conn.
func (c *conn) Begin() (driver.Tx, error) { return c.BeginTx(context.Background(), driver.TxOptions{}) }

// BeginTx implements driver.ConnBeginTx.
func (c *conn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	stop := c.watch(ctx)
	inner, err := c.inner.BeginTx(ctx, o)
	if err != nil {
		stop()
		return nil, c.failure(ctx, err)
	}
	return &transaction{inner, call{c, ctx, stop}}, nil
}

// Prepare implements driver.Conn.
func (c *conn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

// PrepareContext implements driver.ConnPrepareContext.
func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	defer c.watch(ctx)()
	inner, err := c.inner.PrepareContext(ctx, query)
	if err != nil {
		return nil, c.failure(ctx, err)
	}
	return &statement{inner, c}, nil
}

// call is a use of a connection that goes on after its method has returned.
type call struct {
	conn *conn
	ctx  context.Context
	stop func()
}

func (c *call) finish(err error) error {
	c.stop()
	return c.conn.failure(c.ctx, err)
}

type rows struct {
	driver.Rows
	call
}

func (r *rows) Next(values []driver.Value) error { return r.conn.failure(r.ctx, r.Rows.Next(values)) }
func (r *rows) Close() error                     { return r.finish(r.Rows.Close()) }

type transaction struct {
	inner driver.Tx
	call
}

func (t *transaction) Commit() error   { return t.finish(t.inner.Commit()) }
func (t *transaction) Rollback() error { return t.finish(t.inner.Rollback()) }

type statement struct {
	driver.Stmt
	conn *conn
}

// ExecContext implements driver.StmtExecContext.
func (s *statement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	inner, ok := s.Stmt.(driver.StmtExecContext)
	if !ok {
		return nil, errors.New("COPY is not supported")
	}
	defer s.conn.watch(ctx)()
	result, err := inner.ExecContext(ctx, args)
	return result, s.conn.failure(ctx, err)
}

// QueryContext implements driver.StmtQueryContext.
func (s *statement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	inner, ok := s.Stmt.(driver.StmtQueryContext)
	if !ok {
		return nil, errors.New("COPY is not supported")
	}
	return s.conn.query(ctx, func() (driver.Rows, error) { return inner.QueryContext(ctx, args) })
}
