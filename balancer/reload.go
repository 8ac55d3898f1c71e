package balancer

// This file lets a request go by one configuration while a reload puts the parts of another one into effect.

// Origin returns that of the table's configuration.
func (t *Table) Origin() *Origin { return t.origin }

// ListenerName returns what this table calls a listener. A connection can know it by the name of another
// configuration: during a reload, and until the last request after its removal. That name can now be another one's.
func (t *Table) ListenerName(name, address string) string {
	at, isTaken := t.addresses[name]
	if t.addresses == nil || at == address {
		return name
	}
	found := 0
	for now, at := range t.addresses {
		if at == address {
			name, found = now, found+1
		}
	}
	if found > 1 || found == 0 && isTaken { // several can have port 0
		return "(removed)"
	}
	return name
}
