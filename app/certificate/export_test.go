package certificate

// UseClient makes a Manager with a configuration talk to a simulated authority.
func (m *Manager) UseClient(c client) { m.settings.Load().authority.client = c }

// MemoryDisk saves nothing.
type MemoryDisk = memoryDisk
