package discovery

import (
	"context"
	"encoding/json"
	"path/filepath"
	"time"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/files"
	"jetway/internal/loop"
)

const (
	listsFile         = "members.json"
	listsFileSizeMax  = 64 << 20
	listsSaveInterval = 10 * time.Second
	listsSaveDelay    = 200 * time.Millisecond // after a change
	savedListTTL      = 24 * time.Hour         // after this time the addresses can belong to other hosts
	savedListDelay    = 2 * time.Second        // how long a source may need for its first list before the saved one is used
)

// savedList is the last list of a source. A load balancer that starts while the source
// does not work uses it.
type savedList struct {
	At      time.Time         `json:"At"` // when the source returned it, or confirmed it; rounded, so that the file rarely changes
	Members []balancer.Member `json:"Members"`
}

// saveLists saves the lists of the sources after a change, at intervals, and when ctx ends. Gossip and
// static members do not need this.
func (m *Membership) saveLists(ctx context.Context) {
	lists := m.savedLists()
	saved, problem := "", ""
	for running := m.StateDir != ""; running; {
		select {
		case <-m.listsChanged:
		case <-time.After(listsSaveInterval - listsSaveDelay):
		case <-ctx.Done():
		}
		running = loop.Pause(ctx, listsSaveDelay)
		before := lists
		lists = map[string]savedList{}
		m.mu.Lock()
		for _, s := range m.sources {
			if l, ok := before[s.name]; ok && s.goodAt.IsZero() { // it has not returned a list yet
				if s.hadList || s.inherited && len(s.found.Members) > 0 { // the previous process may not have saved that one yet
					l.Members = s.found.Members
				}
				lists[s.name] = l
			} else if s != m.static && s.name != balancer.SourceGossip && !s.goodAt.IsZero() {
				lists[s.name] = savedList{s.goodAt.Truncate(time.Hour), s.found.Members}
			}
		}
		m.mu.Unlock()
		text, err := json.Marshal(lists)
		if err != nil {
			panic("BUG: cannot encode members as JSON: " + err.Error())
		}
		if len(lists)+len(before) == 0 || string(text) == saved {
			continue
		}
		if err = files.ReplaceText(filepath.Join(m.StateDir, listsFile), 0o600, time.Time{}, string(text)); err == nil {
			saved, problem = string(text), ""
		} else if err.Error() != problem {
			problem = err.Error()
			m.log.Warn().Err(err).Msg("cannot save the list of members; if Jetway restarts while a source does not work, it has no members from it")
		}
	}
}

// useSavedListLocked gives a source without a list the one of the previous process.
func (m *Membership) useSavedListLocked(s *sourceState) {
	if !s.goodAt.IsZero() || s.hadList || len(s.found.Members) > 0 {
		return
	}
	if l := m.savedLists()[s.name]; time.Since(l.At) < savedListTTL && len(l.Members) > 0 {
		s.found, s.goodAt = Found{Members: l.Members}, l.At
		m.log.Warn().Str("source", s.name).Int("members", len(l.Members)).Time("listed", l.At).Msg("a source of members has not returned a list yet; using the one from before the restart")
		m.updateLocked()
	}
}

// savedLists returns the lists in the file, by the name of their source.
func (m *Membership) savedLists() (lists map[string]savedList) {
	if m.StateDir == "" {
		return nil
	}
	path := filepath.Join(m.StateDir, listsFile)
	text, _, err := announce.ReadFile(path, listsFileSizeMax)
	if err == nil {
		err = json.Unmarshal(text, &lists)
	}
	if err == nil {
		return lists
	}
	if kept := files.KeepDamaged(path); kept != "" {
		m.log.Warn().Err(err).Str("kept_as", kept).Msg("cannot read the saved lists of members; starting without them")
	}
	return nil
}
