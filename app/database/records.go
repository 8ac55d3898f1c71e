package database

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"jetway/internal/store"
)

// This file is the store.Database.

const (
	allSites = "*"
	// keySizeMax is the length from which a key is hashed, because an index cannot take any.
	keySizeMax = 256
	// holdFor is longer than any order takes.
	holdFor       = 15 * time.Second
	runCheckEvery = 3 * time.Second
)

func keyOf(key string) []byte {
	if len(key) < keySizeMax {
		return []byte(key)
	}
	sum := sha256.Sum256([]byte(key))
	return append([]byte(key[:keySizeMax-len(sum)]), sum[:]...)
}

// List implements store.Database.
func (db *DB) List(ctx context.Context) (records [][]byte, err error) {
	if _, err := db.readHead(ctx); err != nil {
		return nil, err
	}
	err = each(ctx, db.orders, func(rows *sql.Rows) error {
		records = append(records, nil)
		return rows.Scan(&records[len(records)-1])
	}, `SELECT record FROM jetway_records WHERE kind = $1`, store.ListKind)
	return records, err
}

// pageBytes ends a page of large records, so that it arrives within the time of one call.
const pageBytes = 2 << 20

// Read implements store.Database. At rest, it reads one number. Another run can have the same one, so that is noticed
// at the next Write, when somebody waits, or after runCheckEvery.
func (db *DB) Read(ctx context.Context, site string, after store.Position, isAwaited bool) (page store.Page, err error) {
	if change := int64(-1); !isAwaited && after.Run != "" && time.Since(db.headReadAt) < runCheckEvery {
		if db.orders.QueryRowContext(ctx, `SELECT change FROM jetway_head`).Scan(&change); change == after.Change { // readHead explains an error
			return store.Page{Position: after}, nil
		}
	}
	db.headReadAt = time.Time{}
	h, err := db.readHead(ctx)
	if err != nil {
		return page, err
	}
	page.Position = store.Position{Run: h.run, Change: h.change}
	if page.IsFirst = h.run != after.Run || h.change < after.Change; page.IsFirst {
		after.Change = 0
		db.secrets.forget()
	}
	if after.Change == h.change {
		db.headReadAt = time.Now()
		return page, nil
	}
	var last int64
	size := 0
	read := func(query string, args ...any) (n int, err error) { // the row without a kind proves the run
		isInRun := false
		err = each(ctx, db.orders, func(rows *sql.Rows) error {
			var r store.Row
			var key []byte
			var change int64
			if err := rows.Scan(&r.Kind, &key, &r.Site, &r.Record, &change); err != nil || r.Kind == "" {
				isInRun = true
				return err
			}
			if n, last, size = n+1, max(last, change), size+len(r.Record); !db.isSecret(r.Kind) || db.secrets.open(&r, key) {
				page.Rows = append(page.Rows, r)
			}
			return nil
		}, `SELECT '', ''::bytea, '', ''::bytea, 0::bigint FROM jetway_schema s WHERE `+runSQL+` = $1
			UNION ALL (SELECT kind, key, site, record, change FROM `+query+`)`, append([]any{h.run, site}, args...)...)
		if err == nil && !isInRun {
			err = errOtherRun
		}
		return n, err
	}
	const ofSite = `jetway_records WHERE reach IN ($2, '` + allSites + `')`
	n, err := read(`(SELECT *, sum(octet_length(record)) OVER (ORDER BY change) - octet_length(record) AS before FROM `+ofSite+`
		AND change > $3 AND change <= $4 ORDER BY change LIMIT $5) page WHERE before < $6`, after.Change, h.change, store.RowsMax, pageBytes)
	if page.HasMore = n == store.RowsMax || size >= pageBytes; err == nil && page.HasMore {
		page.Change = last
		_, err = read(ofSite + ` AND goes_first`)
	}
	return page, err
}

func (db *DB) isSecret(kind string) bool { return strings.HasPrefix(kind, db.opts.SecretKinds) }

// Takes implements store.Database. A key that does not open all secrets may be the wrong one, so it replaces none.
func (db *DB) Takes(kind string) bool {
	return !db.isSecret(kind) || len(db.opts.Keys) > 0 && db.Unreadable() == 0
}

// Write implements store.Database.
func (db *DB) Write(ctx context.Context, site string, known store.Position, rows []store.Row) error {
	db.headReadAt = time.Time{}
	var kinds, reaches []string
	var keys, records [][]byte
	var first []bool
	var expires []int64
	for _, r := range rows {
		key, reach := keyOf(r.Key), allSites
		if r.IsOneSite {
			reach = site
		}
		if db.isSecret(r.Kind) {
			r.Record = db.secrets.seal(&r, key)
		}
		kinds, keys, reaches, records = append(kinds, r.Kind), append(keys, key), append(reaches, reach), append(records, r.Record)
		first, expires = append(first, r.GoesFirst), append(expires, min(max(r.Expires.Unix(), 0), 1<<37))
	}
	return again(ctx, func() error {
		_, err := db.orders.ExecContext(ctx, `WITH `+inRunSQL+`,
			head AS (UPDATE jetway_head SET change = change + $2 FROM in_run RETURNING change - $2 AS before)
			INSERT INTO jetway_records AS old (kind, key, reach, site, record, goes_first, expires, change)
			SELECT kind, key, reach, $3, record, goes_first, to_timestamp(nullif(expires, 0)), before + n
			FROM head, unnest($4::text[], $5::bytea[], $6::text[], $7::bytea[], $8::bool[], $9::bigint[])
				WITH ORDINALITY AS r (kind, key, reach, record, goes_first, expires, n)
			ON CONFLICT (kind, key, reach) DO UPDATE SET site = excluded.site, record = excluded.record,
				goes_first = excluded.goes_first, expires = excluded.expires, change = excluded.change
			WHERE old.change <= $10`,
			known.Run, len(rows), site, kinds, keys, reaches, records, first, expires, known.Change)
		return err
	})
}

// Hold implements store.Database. The caller releases a part that it has got.
func (db *DB) Hold(ctx context.Context, holder uint64, keys []string) (bool, error) {
	var list [][]byte
	for _, key := range keys {
		list = append(list, keyOf(key))
	}
	n, err := db.change(ctx, db.orders, `INSERT INTO jetway_holds AS old SELECT unnest($1::bytea[]), $2, clock_timestamp() + make_interval(secs => $3)
		ON CONFLICT (key) DO UPDATE SET holder = excluded.holder, until = excluded.until WHERE old.until < clock_timestamp()`, list, int64(holder), holdFor.Seconds())
	return n == int64(len(keys)), err
}

// Release implements store.Database.
func (db *DB) Release(ctx context.Context, holder uint64, keys int) (bool, error) {
	n, err := db.change(ctx, db.orders, `DELETE FROM jetway_holds WHERE holder = $1`, int64(holder))
	return n == int64(keys), err
}

// change returns the number of rows that a statement has changed.
func (db *DB) change(ctx context.Context, in *sql.DB, statement string, args ...any) (n int64, err error) {
	err = again(ctx, func() error {
		result, err := in.ExecContext(ctx, statement, args...)
		if err == nil {
			n, err = result.RowsAffected()
		}
		return err
	})
	return n, err
}

// RemoveExpired removes the records whose lifetime is over by both clocks, and what dead load balancers have held.
func (db *DB) RemoveExpired(ctx context.Context) error {
	_, err := db.change(ctx, db.usage, `DELETE FROM jetway_holds WHERE until < now() - interval '1 hour'`)
	for n := int64(store.RowsMax); err == nil && n == store.RowsMax; {
		n, err = db.change(ctx, db.usage, `DELETE FROM jetway_records WHERE ctid = ANY (ARRAY (
			SELECT ctid FROM jetway_records WHERE expires < least(now(), $1) LIMIT $2 FOR UPDATE SKIP LOCKED))`, time.Now(), store.RowsMax)
	}
	if err != nil {
		return fmt.Errorf("cannot remove expired records: %w", err)
	}
	return nil
}
