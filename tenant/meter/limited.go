package meter

// TakeLimited returns the tenants of which a limit has refused a request since the last call.
func (m *Meter) TakeLimited() (list []Tenant) {
	m.eachShard(func(sh *shard) {
		if !sh.hasLimited {
			return
		}
		sh.hasLimited = false
		for _, e := range sh.tenants {
			if e.isLimited && e.Name != "" && !m.isPast(e) {
				list, e.isLimited = append(list, e.Tenant), false
			}
		}
	})
	return list
}
