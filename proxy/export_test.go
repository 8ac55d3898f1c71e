package proxy

import (
	"crypto/tls"
	"reflect"
	"sync"
)

// IsIdle reports whether all requests have ended, and given their exchange back.
func (s *Server) IsIdle() bool { return s.stats.inFlight.Load() == 0 }

// UseOneExchange gives all requests from now on the same new exchange. They must come one after the other, while s is idle.
func (s *Server) UseOneExchange() {
	x := new(exchange)
	s.exchanges = sync.Pool{New: func() any { return x }}
	s.stats.inFlight.Add(0) // orders this before the next request
}

// Panics returns how many there were.
func (s *Server) Panics() uint64 { return s.stats.panics.Load() }

// ForgetPanics is Panics for a test that expects them.
func (s *Server) ForgetPanics() uint64 { return s.stats.panics.Swap(0) }

// HasChangedNoFilters reports whether a request has written to what all requests without filters share.
func (s *Server) HasChangedNoFilters() bool { return !reflect.ValueOf(&s.noFilters).Elem().IsZero() }

// FaultCodes returns the reason code of each fault.
func FaultCodes() (codes []string) {
	for f := noFault + 1; f < faultCount; f++ {
		codes = append(codes, f.code())
	}
	return codes
}

// FillMemory makes s act as if it had no memory left. The lock keeps checkMemory from finding out, until undo is called.
func (s *Server) FillMemory() (undo func()) {
	s.memory.mu.Lock()
	s.memory.full.Store(true)
	return s.memory.mu.Unlock
}

// Refreshes returns how many requests run in the background.
func (s *Server) Refreshes() int { return int(s.refreshes.Load()) }

// ClientMemory returns the estimate for all client connections and requests.
func (s *Server) ClientMemory() int64 { return s.clientMemory() }

// PanicInHTTP3Handshakes makes the choice of the TLS settings panic. Call it while s has no handshake.
func (s *Server) PanicInHTTP3Handshakes() {
	for _, l := range s.listeners {
		if st := *l.state.Load(); st.HTTP3 {
			st.tls = st.tls.Clone()
			st.tls.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { panic("test") }
			l.state.Store(&st)
		}
	}
}

func (s *Server) LeavesClients() bool { return s.leavesClients.Load() }
