package gossip

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/hashicorp/serf/serf"

	"jetway/discovery/announce"
)

// This file finds the nodes that cannot store their keys. Serf's own responses have no room for that.

const (
	unsavedQuery = "jetway-unsaved-keys"
	// unsavedMark begins a response, and the error follows if there is one. A Serf agent responds with whatever its handlers print.
	unsavedMark = "unsaved:"
)

// queryUnsaved returns why nodes cannot store their keys, by name. It waits for so many nodes, or for the end of the query,
// because Serf agents do not respond. The query names the step, which Serf does not show to a node.
func (p *serfRunner) queryUnsaved(ctx context.Context, s *serf.Serf, nodes int, step keyChange) map[string]string {
	unsaved := map[string]string{}
	if err := p.saveKeys(step); err != nil {
		unsaved[p.name] = err.Error()
	}
	resp, err := s.Query(unsavedQuery, []byte(step.verb+" "+step.fingerprint), nil)
	if err != nil {
		return unsaved // the query for the keys has failed too
	}
	defer resp.Close()
	late, cancel := context.WithDeadline(ctx, resp.Deadline())
	defer cancel()
	for range nodes {
		select {
		case <-late.Done():
			return unsaved
		case r := <-resp.ResponseCh():
			if why, is := strings.CutPrefix(string(r.Payload), unsavedMark); is && why != "" && r.From != p.name {
				unsaved[r.From] = announce.Clip(why)
			}
		}
	}
	return unsaved
}

// respondUnsaved responds to unsavedQuery.
func (p *serfRunner) respondUnsaved(q *serf.Query) {
	p.keyChangesSince.raise(uint64(q.LTime)) // this query ends a change
	text := unsavedMark
	verb, fingerprint, _ := strings.Cut(string(q.Payload), " ")
	if err := p.saveKeys(keyChange{verb, fingerprint}); err != nil {
		if cause, is := errors.AsType[syscall.Errno](err); is { // the paths before it would fill the response
			err = fmt.Errorf("cannot store the gossip keys: %w", cause)
		}
		text += announce.Clip(err.Error())
	}
	q.Respond([]byte(text)) // after an error, only the log of this node has the reason
}
