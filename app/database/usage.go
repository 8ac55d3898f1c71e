package database

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"

	"jetway/app/usage"
)

// This file is the usage.Database.

var errOtherRun = errors.New("it has restarted, or was restored")

const nodesTimeout = 20 * time.Second

// amounts are the columns of usage.Amounts.
const amounts = `requests, status_1xx, status_2xx, status_3xx, status_4xx, status_5xx, refused, bytes_in, bytes_out, member_seconds, queue_seconds`

// moreAmounts are those of version 2.
const moreAmounts = `whole_member_seconds, long_work_seconds, unknown_amounts, amounts`

// inRun runs statements that begin with a comma, and can use in_run.
func (db *DB) inRun(ctx context.Context, run, statements string, args ...any) error {
	var n int
	err := again(ctx, func() error {
		return db.usage.QueryRowContext(ctx, `WITH `+inRunSQL+statements+` SELECT count(*) FROM in_run`, append([]any{run}, args...)...).Scan(&n)
	})
	if err == nil && n == 0 {
		return errOtherRun
	}
	return err
}

// WriteFile implements usage.Database.
func (db *DB) WriteFile(ctx context.Context, run string, f usage.StoredFile, rows []usage.Row) error {
	encoded, _ := json.Marshal(append([]usage.Row{}, rows...)) // they have only plain values
	return db.inRun(ctx, run, `,
		f AS (INSERT INTO jetway_usage_files AS old SELECT $2, $3, $4, $5, $6, $7, $8, $9, $10 FROM in_run
			ON CONFLICT (folder, file) DO UPDATE SET node = excluded.node, total = excluded.total, is_closed = excluded.is_closed, problem = excluded.problem
			WHERE old.total <= excluded.total RETURNING *),
		r AS (SELECT f.period_from, f.period_to, f.site, load_balancer, tenant, tenant_id, tenant_text_id, after_deletion, service, plan, `+amounts+`, counted_at, f.folder, f.file,
			greatest(whole_member_seconds, member_seconds), coalesce(long_work_seconds, 0), coalesce(unknown_amounts, 0), coalesce(amounts, '{}')
			FROM f, json_populate_recordset(NULL::jetway_usage, $11::json)),
		gone AS (DELETE FROM jetway_usage u USING r WHERE r.counted_at = 0
			AND (u.folder, u.file, u.tenant, u.service, u.tenant_id, u.after_deletion) = (r.folder, r.file, r.tenant, r.service, r.tenant_id, r.after_deletion)),
		written AS (INSERT INTO jetway_usage SELECT * FROM r WHERE counted_at <> 0
			ON CONFLICT (folder, file, tenant, service, tenant_id, after_deletion) DO UPDATE
			SET (plan, counted_at, `+amounts+`, `+moreAmounts+`) = (SELECT plan, counted_at, `+amounts+`, `+moreAmounts+` FROM (SELECT excluded.*) e))`,
		f.Folder, f.Stem, f.Node, f.Site, f.From, f.To, f.Total, f.IsClosed, f.Problem, string(encoded))
}

// WriteNode implements usage.Database.
func (db *DB) WriteNode(ctx context.Context, run string, n usage.StoredNode) error {
	return db.inRun(ctx, run, `,
		written AS (INSERT INTO jetway_usage_nodes AS old SELECT $2, $3, $4, $5 FROM in_run
			ON CONFLICT (site, node) DO UPDATE SET until = excluded.until, has_left = excluded.has_left WHERE old.until <= excluded.until OR NOT $6)`,
		n.Site, n.Node, n.Until, n.HasLeft, n.OnlyIfLater)
}

// CheckRun implements usage.Database.
func (db *DB) CheckRun(ctx context.Context, run string) error {
	ctx, cancel := context.WithTimeout(ctx, nodesTimeout)
	defer cancel()
	return db.inRun(ctx, run, "")
}

// Nodes implements usage.Database. A bill begins with it, so its time limit keeps that from waiting for a silent server.
// It names the other tables, so that the limit also holds for a lock on these.
func (db *DB) Nodes(ctx context.Context) (list []usage.StoredNode, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodesTimeout)
	defer cancel()
	err = each(ctx, db.usage, func(rows *sql.Rows) error {
		var n usage.StoredNode
		err := rows.Scan(&n.Site, &n.Node, &n.Until, &n.HasLeft)
		list = append(list, n)
		return err
	}, `SELECT site, node, until, has_left FROM jetway_usage_nodes WHERE NOT EXISTS (SELECT FROM jetway_usage_files, jetway_usage WHERE false) ORDER BY until`)
	return list, err
}

// selectionSQL is a usage.Selection without its tenant, for both tables. No period is longer than a day.
const selectionSQL = `($1 = '' OR site = $1) AND ($2::text[] IS NULL OR folder = ANY ($2)) AND folder <> ALL ($3::text[]) AND ($4 = '' OR file = $4)
	AND period_to > $5 AND period_from > $5::timestamptz - interval '24 hours' AND period_from < $6`

func argumentsOf(s *usage.Selection) []any {
	to := s.To
	if to.IsZero() {
		to = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return []any{s.Site, s.Folders, append([]string{}, s.NotFolders...), s.Stem, time.Unix(max(s.From.Unix(), 0), 0),
		to}
}

// lacksRowsSQL is about the file f. Only the primary key has this order. With "=", statistics from the time of the first
// file lead the server to another index, in which it reads the whole table for each file.
const lacksRowsSQL = `total > 0 AND (SELECT (u.folder, u.file) = (f.folder, f.file) FROM jetway_usage u
	WHERE (u.folder, u.file) >= (f.folder, f.file) ORDER BY u.folder, u.file LIMIT 1) IS NOT TRUE`

// Files implements usage.Database. A file without its rows, as after a TRUNCATE of only jetway_usage, is not closed, so that
// a folder that has it writes it again.
func (db *DB) Files(ctx context.Context, s usage.Selection) (list []usage.StoredFile, err error) {
	err = each(ctx, db.usage, func(rows *sql.Rows) error {
		var f usage.StoredFile
		err := rows.Scan(&f.Folder, &f.Stem, &f.Node, &f.Site, &f.From, &f.To, &f.Total, &f.IsClosed, &f.Problem, &f.LacksRows)
		if f.LacksRows {
			f.IsClosed, f.Problem = false, "the table jetway_usage has lost the rows of the file "+f.Stem
		}
		f.From, f.To = f.From.UTC(), f.To.UTC()
		list = append(list, f)
		return err
	}, `SELECT folder, file, node, site, period_from, period_to, total, is_closed, problem, `+lacksRowsSQL+` FROM jetway_usage_files f
		WHERE `+selectionSQL+` ORDER BY period_from, node, file`, argumentsOf(&s)...)
	return list, err
}

// Rows implements usage.Database. The rest of a stream has the plan of its beginning, so rows with requests decide on the time.
func (db *DB) Rows(ctx context.Context, s usage.Selection, add func(*usage.Row)) error {
	which, args := selectionSQL, argumentsOf(&s)
	if s.Tenant != nil {
		which += ` AND (tenant = $7 OR $8::bigint > 0 AND (tenant_id IN (0, $8) OR tenant = ANY ($9::text[])))`
		args = append(args, *s.Tenant, s.TenantID, append([]string{}, s.Names...))
	}
	return each(ctx, db.usage, func(rows *sql.Rows) error {
		var r usage.Row
		var named []byte
		if err := rows.Scan(&r.Tenant, &r.Service, &r.TenantID, &r.AfterDeletion, &r.From, &r.To, &r.TenantTextID, &r.LoadBalancer, &r.CountedAt, &r.Plan, &r.Requests, &r.Status1xx, &r.Status2xx,
			&r.Status3xx, &r.Status4xx, &r.Status5xx, &r.Refused, &r.BytesIn, &r.BytesOut, &r.MemberSeconds, &r.QueueSeconds,
			&r.WholeMemberSeconds, &r.LongWorkSeconds, &r.Unknown, &named); err != nil {
			return err
		}
		var parts []map[string]uint64
		if named != nil {
			if err := json.Unmarshal(named, &parts); err != nil {
				return err
			}
			r.Named = map[string]uint64{}
		}
		for _, part := range parts {
			for name, n := range part {
				r.Named[name] += n
			}
		}
		add(&r)
		return nil
	}, `SELECT tenant, service, tenant_id, after_deletion, min(period_from), max(period_to), max(tenant_text_id COLLATE "C"), min(load_balancer COLLATE "C"),
			coalesce(max(counted_at) FILTER (WHERE requests > 0 OR tenant_id = 0), max(counted_at)),
			plan, sum(requests), sum(status_1xx), sum(status_2xx), sum(status_3xx),
			sum(status_4xx), sum(status_5xx), sum(refused), sum(bytes_in), sum(bytes_out), sum(member_seconds), sum(queue_seconds),
			sum(whole_member_seconds), sum(long_work_seconds), sum(unknown_amounts), json_agg(amounts) FILTER (WHERE amounts <> '{}')
		FROM jetway_usage WHERE `+which+` GROUP BY 1, 2, 3, 4, plan, CASE WHEN tenant_id = 0 THEN period_from END`, args...)
}

// RemoveUsage implements usage.Database. The usage must be that old by both clocks, because the database can have the only copy.
func (db *DB) RemoveUsage(ctx context.Context, site string, before, now time.Time) error {
	for {
		n, err := db.change(ctx, db.usage, `WITH
			f AS (DELETE FROM jetway_usage_files WHERE (folder, file) =
				(SELECT folder, file FROM jetway_usage_files WHERE site = $1 AND period_to < least($2, now() - make_interval(secs => $3))
					LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING *),
			u AS (DELETE FROM jetway_usage u USING f WHERE (u.folder, u.file) = (f.folder, f.file))
			INSERT INTO jetway_usage_nodes AS old SELECT site, '', period_to, false FROM f
			ON CONFLICT (site, node) DO UPDATE SET until = greatest(old.until, excluded.until)`, site, before, now.Sub(before).Seconds())
		if err != nil || n == 0 {
			return err
		}
	}
}
