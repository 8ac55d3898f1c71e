package config

import (
	"slices"
	"time"

	"jetway/internal/value"
	"jetway/tenant"
)

// checkUsage checks the section usage, and what quotas need of it.
func (d *decoder) checkUsage(c *Config) {
	u := &c.Usage
	if at := d.at(&u.Period); at != nil && u.Period > 0 && (u.Period%time.Minute != 0 || (24*time.Hour)%u.Period != 0) {
		d.problem(at, "a day cannot be divided into periods of "+value.FormatDuration(u.Period), "whole minutes, such as 15m, 1h or 1d")
	}
	if at := d.at(&u.Keep); at != nil && u.Keep == 0 && slices.ContainsFunc(c.Tenants.Plans, func(p tenant.Plan) bool { return p.HasQuota() }) {
		d.warn(at, "without usage records, each restart and upgrade gives tenants their whole quota again", "a time such as 35d")
	}
}
