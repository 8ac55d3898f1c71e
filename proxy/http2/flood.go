package http2

import "time"

// overheadMax is how many frames that carry nothing a client may send in a second.
// A request with invalid headers counts as invalidRequest of them.
const overheadMax, invalidRequest = 1000, 20

// honestWait is how long a client must have waited for a response if its cancel is no overhead. Clients
// with a time limit cancel all their requests while members are slow. It applies to streamsMax requests
// at a time, and is longer with more, so that such cancels have a limit, too.
const honestWait = 5 * time.Millisecond

// overhead limits frames that cost Jetway more than the client: PING, SETTINGS,
// WINDOW_UPDATE, RST_STREAM, empty DATA, and mistakes because of which Jetway must reset
// a stream. Normal clients send some of them with their requests, so each frame with a
// part of a response pays for two. So does each request to a member.
type overhead struct {
	frames int
	since  time.Time
}

// count counts n such frames. It returns an error if there are too many.
func (o *overhead) count(n int) error {
	if o.frames += n; o.frames <= overheadMax {
		return nil
	}
	now := time.Now()
	if now.Sub(o.since) < time.Second {
		return enhanceYourCalm
	}
	o.since, o.frames = now, 0
	return nil
}

// IsFlood reports whether Serve ended a connection because it had too many frames that
// carry nothing, or headers that are much too large.
func IsFlood(err error) bool { return err == enhanceYourCalm }

// waitedLocked reports whether a client that cancels a request now has waited for it.
func (c *Conn) waitedLocked(s *Stream) bool {
	return s.err == nil && !s.startedAt.IsZero() && time.Since(s.startedAt) >= honestWaitWith(len(c.streams))
}

func honestWaitWith(streams int) time.Duration {
	return honestWait * time.Duration(1+(streams-1)/streamsMax)
}

// pay counts a frame with a part of a response.
func (o *overhead) pay() { o.frames = max(o.frames-2, 0) }
