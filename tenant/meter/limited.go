package meter

// TakeLimited returns the tenants of which a limit has refused a request since the last call.
func (m *Meter) TakeLimited() (names []string) {
	m.eachShard(func(sh *shard) {
		if !sh.hasLimited {
			return
		}
		sh.hasLimited = false
		for name, e := range sh.tenants {
			if e.isLimited && name != "" {
				names, e.isLimited = append(names, name), false
			}
		}
	})
	return names
}
