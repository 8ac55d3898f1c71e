package directory

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"math"
	"time"
)

// The time limit of a lookup counts from when it has a connection. In a burst, lookups wait for one. If that used up their
// time, each would end a working connection, and together they would look like an outage. Their requests have given up by
// then, but the next ones find the tenants in the cache.

const (
	// withWaitingMin is the least time for a lookup together with its wait for a connection.
	withWaitingMin = time.Second
	// closedRetries is how often a query is repeated if the server has closed its connection, as package sql does.
	closedRetries = 2
)

// forWaiting returns a context for the whole of a lookup, and the limit for its part on a connection.
func forWaiting(ctx context.Context) (whole context.Context, limit time.Duration, cancel func()) {
	limit = math.MaxInt64
	if deadline, has := ctx.Deadline(); has {
		limit = time.Until(deadline)
	}
	if limit >= withWaitingMin || ctx.Err() != nil {
		return ctx, limit, func() {}
	}
	whole, end := context.WithTimeout(context.WithoutCancel(ctx), withWaitingMin)
	stop := context.AfterFunc(ctx, func() {
		if ctx.Err() == context.Canceled {
			end()
		}
	})
	return whole, limit, func() { stop(); end() }
}

// ask runs a query, and calls read with its rows.
func (d *sqlSource) ask(ctx context.Context, query, value string, read func(*sql.Rows) error) error {
	ctx, limit, cancel := forWaiting(ctx)
	defer cancel()
	once := func() error {
		conn, err := d.db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		rows, err := conn.QueryContext(ctx, query, value)
		if err != nil {
			return err
		}
		defer rows.Close()
		if err = read(rows); err != nil && ctx.Err() != nil { // that closes the rows, which is not the fault of their content
			return ctx.Err()
		}
		return err
	}
	err := once()
	for try := 0; try < closedRetries && errors.Is(err, driver.ErrBadConn); try++ {
		err = once()
	}
	return err
}
