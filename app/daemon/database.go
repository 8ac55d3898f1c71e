package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync/atomic"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/database"
	"jetway/app/usage"
	"jetway/internal/loop"
	"jetway/internal/metrics"
	"jetway/internal/problem"
)

// databaseComponent connects the store and the usage with the database of the configuration.
type databaseComponent struct {
	lb      *loadBalancer
	current atomic.Pointer[openDatabase] // nil: there is none
}

type openDatabase struct {
	*database.DB
	options *database.Options
}

// prepare opens no connection, so a configuration is taken while its database is down.
func (c *databaseComponent) prepare(cfg *config.Config) (commit, abort func(), err error) {
	o, err := cfg.Database()
	old := cmp.Or(c.current.Load(), &openDatabase{})
	if err != nil || reflect.DeepEqual(o, old.options) {
		return func() {}, nil, err
	}
	if o == nil {
		return func() {
			c.current.Store(nil)
			c.lb.orders.Store.UseDatabase(nil)
			c.lb.usage.UseDatabase(nil)
			go old.Close()
		}, nil, nil
	}
	db, err := database.Open(*o)
	if err != nil {
		return nil, nil, err
	}
	return func() {
		c.current.Store(&openDatabase{db, o})
		c.lb.orders.Store.UseDatabase(db)
		c.lb.usage.UseDatabase(db)
		go old.Close()
	}, db.Close, nil
}

func (c *databaseComponent) prepareChange(next *change) (commit, abort func(), err error) {
	k := c.lb.orders
	old, sites := k.sites(), next.next.SitesOfStore()
	if next.next.Store != nil && (c.current.Load() == nil || sites.NameOf(sites.Own) != old.NameOf(old.Own)) {
		if err := k.Store.CheckSites(sites); err != nil {
			return nil, nil, err
		}
	}
	use, abort, err := c.prepare(next.next)
	return func() { k.siteNames.Store(&sites); use() }, abort, err
}

// run removes expired records now and then, and closes the database at the end.
func (c *databaseComponent) run(ctx context.Context) error {
	for loop.Pause(ctx, time.Minute+rand.N(time.Hour)) {
		if db := c.current.Load(); db != nil && c.problem() == "" {
			removing, cancel := context.WithTimeout(ctx, time.Minute)
			if err := db.RemoveExpired(removing); err != nil && ctx.Err() == nil {
				c.lb.log.Warn().Err(err).Msg("cannot tidy the database; nothing is lost")
			}
			cancel()
		}
	}
	if db := c.current.Load(); db != nil {
		db.Close()
	}
	return nil
}

// problem says why the database lacks something; empty: it does not, or there is none.
func (c *databaseComponent) problem() string {
	v, _ := c.lb.orders.Store.DatabaseState()
	return cmp.Or(v.Problem, c.lb.usage.UploadFailure())
}

func (c *databaseComponent) warnings() []problem.Problem {
	if db := c.current.Load(); db != nil && db.Unreadable() > 0 {
		return []problem.Problem{problem.DatabaseKey.Sayf("%d records of certificates in the database are encrypted with another key, so Jetway writes none there; add that key to store.key_file, or see docs/database.md#certificates", db.Unreadable())}
	}
	return nil
}

func (c *databaseComponent) metrics() metrics.Collector {
	return metrics.New(c.problem, metrics.Gauge("database_failing", "1 while the database of the store cannot be used, or lacks usage.",
		func(problem string) float64 { return metrics.Bool(problem != "") }))
}

// fetchUsage copies the usage of load balancers that are gone from a database, and returns their number.
func (c *databaseComponent) fetchUsage(ctx context.Context, dsn string) (int, error) {
	db, err := database.Open(database.Options{DSN: dsn, Installation: c.lb.reloader.current.Load().Installation, OnlyReads: true})
	if err != nil {
		return 0, err
	}
	defer db.Close()
	if err := db.Check(ctx); err != nil {
		return 0, fmt.Errorf("cannot use the database: %w", err)
	}
	if err := c.lb.orders.Store.CheckSites(c.lb.orders.sites()); err != nil {
		return 0, err
	}
	return c.lb.usage.Fetch(ctx, db)
}

// ErrNoDatabase means that a configuration has no section store, or cannot be read.
var ErrNoDatabase = errors.New("the configuration has no database")

// ReadUsage makes a bill from the database of a configuration, without any load balancer.
func ReadUsage(ctx context.Context, file string, q usage.Query) (r usage.Result, err error) {
	cfg, err := config.Load(file)
	if err != nil || cfg.Store == nil {
		return r, ErrNoDatabase
	}
	o, err := cfg.Database()
	if err != nil {
		return r, err
	}
	o.OnlyReads = true
	db, err := database.Open(*o)
	if err != nil {
		return r, err
	}
	defer db.Close()
	lb, err := newOffline(cfg)
	if err != nil {
		return r, err
	}
	defer lb.tenants.current().close()
	lb.orders.book.UseStore(cfg.Tenants.Directory.Store)
	if err := lb.orders.Store.ReadDatabase(ctx, db); err != nil {
		return r, fmt.Errorf("cannot read the database of the store: %w", err)
	}
	q.FindWho(lb.router.Table().Tenants())
	read := func(q usage.Query) (usage.Result, error) { return lb.usage.ReadDatabase(ctx, db, q) }
	if r, err = read(q); err == nil {
		r.Notes = append(r.Notes, admin.UnusedTenantWarnings(&r, q, read)...)
	}
	return r, err
}
