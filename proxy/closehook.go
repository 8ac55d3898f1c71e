package proxy

import "sync"

// closeHook ends a request that does not read from its client, and so cannot notice that Jetway has closed the connection.
// Otherwise a member that hangs would hold up a stop.
type closeHook struct {
	mu  sync.Mutex // guards end, and is held while it runs
	end func()
}

// whenClosed sets what ends the request; nil: nothing. When it returns, the earlier function does not run any more.
func (c *clientConn) whenClosed(end func()) {
	c.hook.mu.Lock()
	c.hook.end = end
	c.hook.mu.Unlock()
	if c.closedFor.Load() != 0 {
		c.runCloseHook()
	}
}

func (c *clientConn) runCloseHook() {
	c.hook.mu.Lock()
	defer c.hook.mu.Unlock()
	if end := c.hook.end; end != nil {
		c.hook.end = nil
		c.left.Store(true)
		end()
	}
}

// endOnCancel closes mc if a client with HTTP/2 cancels its request, or Jetway closes that of another one, until stopEndOnCancel.
// Whoever waits for the member to read the body could not notice this.
func (u *upload) endOnCancel(mc *memberConn) {
	c := u.request.conn
	s, isStream := c.socket.(requestStream)
	end := func() {
		switch c.left.Store(true); {
		case (!isStream || u.request.watch.wantsTrailer.Load()) && u.ending.Load(): // the watch decides
		case u.confirmed.Load():
			go mc.Close() // the kernel still sends the end of the body
		default:
			go mc.abandon()
		}
	}
	if isStream {
		s.WhenCancelled(end)
	} else {
		c.whenClosed(end)
	}
}

func (c *clientConn) stopEndOnCancel() {
	if s, ok := c.socket.(requestStream); ok {
		s.WhenCancelled(nil)
	} else {
		c.whenClosed(nil)
	}
}
