package standby

// Copied reports whether a connected peer has sent all that it has of one state, which can be nothing in an older version.
func (m *Mesh) Copied(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.conn != nil && p.conn.link.hasReceived(name) {
			return true
		}
	}
	return false
}

func (l *link) hasReceived(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kinds {
		for i := range k.incoming {
			if k.name == name && !k.incoming[i].wasComplete {
				return false
			}
		}
	}
	return true
}

// Connected returns the names of the connected peers, by node ID.
func (m *Mesh) Connected() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	names := map[string]string{}
	for node, p := range m.peers {
		if p.conn != nil {
			names[node] = p.name
		}
	}
	return names
}
