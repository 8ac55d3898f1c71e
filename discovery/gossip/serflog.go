package gossip

import (
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/discovery"
)

const logLineMax = 512 // bytes kept of one log line of Serf

// serfLog forwards the log lines of Serf and memberlist. Other nodes choose the
// names in these lines and how often they appear, so length and rate are
// limited.
type serfLog struct {
	log       zerolog.Logger
	onWarning func(text string) // called for every warning; Serf may hold its locks meanwhile
	// beforeKeyList is called before this node lists its keys, by which it confirms a change. Serf has no other hook there.
	beforeKeyList func()
	// beforeKeyChange is called before this node changes its keys for a query.
	beforeKeyChange func()
	limiter         discovery.LogLimiter
}

// Write takes one line such as "[WARN] memberlist: ...".
func (w *serfLog) Write(line []byte) (int, error) {
	level, text, ok := strings.Cut(strings.TrimSpace(string(line)), "] ")
	if !ok {
		level, text = "", level
	}
	switch text {
	case "serf: Received list-keys query":
		w.beforeKeyList()
	case "serf: Received install-key query", "serf: Received use-key query", "serf: Received remove-key query":
		w.beforeKeyChange()
	}
	to := zerolog.WarnLevel
	switch strings.TrimPrefix(level, "[") {
	case "DEBUG", "INFO":
		to = zerolog.DebugLevel
	}
	switch {
	case strings.HasSuffix(text, "Shutdown without a Leave"), // intended: leave does this if no other node is alive
		strings.Contains(text, "Push/Pull with"),           // failed; the next exchange follows soon, see pushPullInterval
		strings.Contains(text, "stream label header: EOF"), // another node checked that this one accepts connections, see checkReachable
		// Before this restart the node had another name. The others ping that name
		// until they notice.
		strings.Contains(text, "Got ping for unexpected node"),
		strings.Contains(text, "Refuting an alive message"): // the others still know this node from before its restart
		to = zerolog.DebugLevel
	}
	if to == zerolog.WarnLevel {
		w.onWarning(text)
	}
	e := w.log.WithLevel(to)
	if !e.Enabled() {
		return len(line), nil
	}
	if ok, dropped := w.limiter.Allow(time.Now()); ok {
		if dropped > 0 {
			e.Int("suppressed_lines", dropped)
		}
		e.Str("serf", strings.ToValidUTF8(text[:min(len(text), logLineMax)], "?")).Msg("message from the gossip library")
	}
	return len(line), nil
}
