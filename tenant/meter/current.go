package meter

// Current is the part of the quotas that is never saved, by account. Peers and the processes of an upgrade report it to each other.
type Current struct {
	Minute   int64
	Used     map[string]int64 `json:",omitempty"` // in that minute, of the quotas for a minute
	Reserved map[string]int64 `json:",omitempty"` // by running requests
}

// currentAccountsMax limits each map that a process reports.
const currentAccountsMax = 5000

func (m *Meter) noteCurrent() {
	if !m.hasCurrent.Load() {
		m.hasCurrent.Store(true)
	}
}

// Current returns that of this process.
func (m *Meter) Current() Current {
	if !m.hasCurrent.Load() {
		return Current{}
	}
	own := Current{m.minute.Load(), map[string]int64{}, map[string]int64{}}
	m.eachShard(func(sh *shard) {
		for _, e := range sh.tenants {
			for u := e.uses; u != nil; u = u.next {
				if u.perMinute && u.minute == own.Minute && len(own.Used) < currentAccountsMax {
					own.Used[u.account] = u.inMinute
				}
				if u.reserved > 0 && len(own.Reserved) < currentAccountsMax {
					own.Reserved[u.account] = u.reserved
				}
			}
		}
	})
	return own
}

// SumOf adds up the reports of other processes, for the minute that is being counted.
func (m *Meter) SumOf(reports []Current) Current {
	sum := Current{m.minute.Load(), map[string]int64{}, map[string]int64{}}
	for _, r := range reports {
		for account, n := range r.Used {
			if r.Minute == sum.Minute {
				sum.Used[account] += n
			}
		}
		for account, n := range r.Reserved {
			sum.Reserved[account] += n
		}
	}
	return sum
}

// SetPeersCurrent takes the sum of all other processes. Do not change it afterwards.
func (m *Meter) SetPeersCurrent(sum Current) { m.ofPeers.Store(&sum) }
