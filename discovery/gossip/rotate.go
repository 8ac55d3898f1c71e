package gossip

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/serf/serf"

	"jetway/discovery/announce"
	"jetway/internal/loop"
)

// KeyUse is a gossip key and the number of nodes that have it.
type KeyUse struct {
	Fingerprint    string   `json:"fingerprint"`
	Nodes          int      `json:"nodes"`                // that can decrypt with it
	Encrypting     int      `json:"encrypting"`           // that encrypt with it; old Serf agents do not report this
	MissingOn      []string `json:"missing_on,omitempty"` // nodes that responded and do not have it
	UsedByThisNode bool     `json:"in_use"`               // this node encrypts with it
}

// KeyReport says which node has which keys.
type KeyReport struct {
	Nodes        int               `json:"nodes"`              // alive
	Unresponsive []string          `json:"silent,omitempty"`   // alive, but did not respond
	Down         []string          `json:"down,omitempty"`     // failed; they still have their old keys
	Refusals     map[string]string `json:"refusals,omitempty"` // by node: why it refused the change
	Keys         []KeyUse          `json:"keys"`

	encoded map[string]string // the keys themselves, by fingerprint
}

// ManageKeys lists the keys of the gossip pool (verb list), or installs, uses or removes
// one. install needs the key itself, the others the beginning of its fingerprint.
func (g *Gossip) ManageKeys(ctx context.Context, verb, key, fingerprint string, force bool) (KeyReport, error) {
	switch verb {
	case "install":
		keys, err := ParseKeys([]byte(key))
		if err != nil {
			return KeyReport{}, fmt.Errorf("the key %w", err)
		}
		return g.installKey(ctx, keys[0])
	case "use":
		return g.useKey(ctx, fingerprint, force)
	case "remove":
		return g.removeKey(ctx, fingerprint, force)
	}
	return g.serf.queryKeys(ctx)
}

// installKey sends a key to every node and checks that all of them have it. No
// node encrypts with it yet.
func (g *Gossip) installKey(ctx context.Context, key []byte) (KeyReport, error) {
	return g.serf.changeKeys(ctx, keyChange{"install", Fingerprint(key)}, func(m *serf.KeyManager, _ KeyReport) (*serf.KeyResponse, error) {
		return m.InstallKey(EncodeKey(key))
	}, func(after KeyReport) error {
		return after.errorIfMissing(Fingerprint(key), "not every node has the key yet; install it again, or start these nodes with the new key")
	})
}

// useKey makes every node encrypt with a key. It refuses if a node does not
// have the key or did not respond, unless force is set.
func (g *Gossip) useKey(ctx context.Context, fingerprint string, force bool) (KeyReport, error) {
	return g.serf.changeKeys(ctx, keyChange{"use", fingerprint}, func(m *serf.KeyManager, before KeyReport) (*serf.KeyResponse, error) {
		key, err := before.find(fingerprint)
		if err == nil && !force {
			err = before.errorIfMissing(key.Fingerprint, "nothing was changed; install the key again, or use --force")
		}
		if err != nil {
			return nil, err
		}
		return m.UseKey(before.encoded[key.Fingerprint])
	}, func(after KeyReport) error {
		if key, err := after.find(fingerprint); err == nil && !key.UsedByThisNode {
			return fmt.Errorf("this load balancer still encrypts with another key than %s; try again", fingerprint)
		}
		if !force && slices.ContainsFunc(after.Keys, func(k KeyUse) bool { return k.Encrypting > 0 && !strings.HasPrefix(k.Fingerprint, fingerprint) }) {
			return fmt.Errorf("some nodes still encrypt with another key than %s; try again", fingerprint)
		}
		return after.errorIfSilent(force, "may still encrypt with another key")
	})
}

// removeKey removes a key from every node. It refuses if a node encrypts with
// it or, unless force is set, if a node did not respond.
func (g *Gossip) removeKey(ctx context.Context, fingerprint string, force bool) (KeyReport, error) {
	return g.serf.changeKeys(ctx, keyChange{"remove", fingerprint}, func(m *serf.KeyManager, before KeyReport) (*serf.KeyResponse, error) {
		key, err := before.find(fingerprint)
		switch {
		case err != nil:
			return nil, err
		case key.UsedByThisNode || key.Encrypting > 0:
			return nil, fmt.Errorf("%d of %d nodes encrypt with key %s; nothing was changed; make the nodes use another key first", max(1, key.Encrypting), before.Nodes, key.Fingerprint)
		case len(before.Unresponsive) > 0 && !force:
			return nil, fmt.Errorf("%s did not respond and may encrypt with key %s; nothing was changed; try again, or use --force", joinNames(before.Unresponsive), key.Fingerprint)
		}
		return m.RemoveKey(before.encoded[key.Fingerprint])
	}, func(after KeyReport) error {
		if key, err := after.find(fingerprint); err == nil {
			return fmt.Errorf("key %s is still at %d of %d nodes; remove it again", key.Fingerprint, key.Nodes, after.Nodes)
		}
		return after.errorIfSilent(force, "may still have the key")
	})
}

// changeKeys changes the keys of the whole gossip pool and then checks the
// result on every node. change returns nil if it changes nothing.
func (p *serfRunner) changeKeys(ctx context.Context, step keyChange, change func(*serf.KeyManager, KeyReport) (*serf.KeyResponse, error), check func(KeyReport) error) (KeyReport, error) {
	p.rotationMu.Lock()
	defer p.rotationMu.Unlock()
	for p.hasBacklog() { // keyOrder would let only this node take the step
		if !loop.Pause(ctx, backlogPoll) {
			return KeyReport{}, ctx.Err()
		}
	}
	before, err := p.queryKeys(ctx)
	if err != nil {
		return before, err
	}
	s, err := p.currentSerf()
	if err != nil {
		return before, err
	}
	resp, err := change(s.KeyManager(), before)
	if resp == nil {
		return before, err
	}
	after, err := p.queryKeys(ctx) // the response to the change has only counts, no names
	after.Refusals = map[string]string{}
	for node, text := range resp.Messages {
		after.Refusals[announce.Clip(node)] = announce.Clip(text)
	}
	if key, err := before.find(step.fingerprint); err == nil { // the operator can give its beginning
		step.fingerprint = key.Fingerprint
	}
	for node, why := range p.queryUnsaved(ctx, s, after.Nodes-len(after.Unresponsive), step) {
		after.Refusals[announce.Clip(node)] = "a restart would forget this: " + why
	}
	if err == nil {
		err = check(after)
	}
	return after, err
}

// find finds a key by its fingerprint or by the beginning of it.
func (r *KeyReport) find(fingerprint string) (found KeyUse, err error) {
	for _, k := range r.Keys {
		if !strings.HasPrefix(k.Fingerprint, fingerprint) {
			continue
		}
		if found.Fingerprint != "" {
			return found, fmt.Errorf("several keys begin with %q: expected more characters of the fingerprint", announce.Clip(fingerprint))
		}
		found = k
	}
	if absent := slices.Concat(r.Unresponsive, r.Down); found.Fingerprint == "" && len(absent) > 0 {
		return found, fmt.Errorf("no node that responded has key %q, but %s did not respond and may have it; try again later", announce.Clip(fingerprint), joinNames(absent))
	}
	if len(fingerprint) < 4 {
		return found, fmt.Errorf("cannot find key %q: expected a fingerprint from \"jetway gossip keys list\"", fingerprint)
	}
	if found.Fingerprint == "" {
		return found, fmt.Errorf("cannot find key %q on any node, so it is removed or was never installed; \"jetway gossip keys list\" shows the keys", announce.Clip(fingerprint))
	}
	return found, nil
}

// errorIfMissing returns an error that names the nodes that do not have a key or did
// not respond.
func (r *KeyReport) errorIfMissing(fingerprint, then string) error {
	key, err := r.find(fingerprint)
	if err != nil {
		return fmt.Errorf("no node has key %s: %s", fingerprint, then)
	}
	if without := slices.Concat(key.MissingOn, r.Unresponsive); len(without) > 0 {
		return fmt.Errorf("%s did not confirm having key %s: %s", joinNames(without), fingerprint, then)
	}
	return nil
}

// errorIfSilent returns an error if a node has not confirmed a change, unless force is set.
func (r *KeyReport) errorIfSilent(force bool, what string) error {
	if force || len(r.Unresponsive) == 0 {
		return nil
	}
	return fmt.Errorf("%s did not respond after the change, and %s; try again", joinNames(r.Unresponsive), what)
}

// joinNames joins the first names of a list.
func joinNames(list []string) string {
	const shown = 10
	if len(list) > shown {
		return strings.Join(list[:shown], ", ") + fmt.Sprintf(" and %d more", len(list)-shown)
	}
	return strings.Join(list, ", ")
}

// nodeKeys is the response of one node, as Serf encodes it.
type nodeKeys struct {
	Result     bool
	Message    string
	Keys       []string // in base64
	PrimaryKey string
}

const (
	listKeysQuery   = serf.InternalQueryPrefix + "list-keys"
	keyResponseType = 8 // Serf's messageKeyResponseType
	backlogPoll     = 100 * time.Millisecond
	keyQueryRounds  = 3 // responses are single packets and can get lost
)

// queryKeys asks every node for its keys, and again those that did not respond.
func (p *serfRunner) queryKeys(ctx context.Context) (KeyReport, error) {
	if p.keys == nil {
		return KeyReport{}, errors.New("gossip is not encrypted: there is no key_file")
	}
	s, err := p.currentSerf()
	if err != nil {
		return KeyReport{}, err
	}
	responses := map[string]nodeKeys{} // by node
	report := newKeyReport(nodesOf(s), responses, nil)
	for round := 0; round < keyQueryRounds && len(report.Unresponsive) > 0 && err == nil; round++ {
		err = queryKeysOnce(ctx, s, responses)
		report = newKeyReport(nodesOf(s), responses, p.keys.ring.GetPrimaryKey())
	}
	return report, err
}

// newKeyReport summarises the responses of nodes. This node encrypts with the key own.
func newKeyReport(nodes []serf.Member, responses map[string]nodeKeys, own []byte) KeyReport {
	r := KeyReport{encoded: map[string]string{}}
	for _, n := range nodes {
		if n.Status == serf.StatusFailed {
			r.Down = append(r.Down, announce.Clip(n.Name))
		}
		if n.Status != serf.StatusAlive {
			continue
		}
		r.Nodes++
		if _, ok := responses[n.Name]; !ok {
			r.Unresponsive = append(r.Unresponsive, announce.Clip(n.Name))
		}
	}
	for _, response := range responses {
		for _, text := range append(response.Keys, response.PrimaryKey) {
			if key, err := base64.StdEncoding.DecodeString(text); err == nil && len(key) > 0 && len(r.encoded) < 4*keysMax {
				r.encoded[Fingerprint(key)] = text
			}
		}
	}
	for fingerprint, text := range r.encoded {
		use := KeyUse{Fingerprint: fingerprint, UsedByThisNode: text == EncodeKey(own)}
		for node, response := range responses {
			if slices.Contains(response.Keys, text) {
				use.Nodes++
			} else {
				use.MissingOn = append(use.MissingOn, announce.Clip(node))
			}
			if response.PrimaryKey == text {
				use.Encrypting++
			}
		}
		slices.Sort(use.MissingOn)
		r.Keys = append(r.Keys, use)
	}
	slices.SortStableFunc(r.Keys, func(a, b KeyUse) int {
		switch {
		case a.UsedByThisNode == b.UsedByThisNode:
			return strings.Compare(a.Fingerprint, b.Fingerprint)
		case a.UsedByThisNode:
			return -1
		}
		return 1
	})
	slices.Sort(r.Unresponsive)
	slices.Sort(r.Down)
	return r
}

// queryKeysOnce asks all nodes once and adds their responses. Serf's own key manager
// returns only counts, but an operator needs the names of the nodes.
func queryKeysOnce(ctx context.Context, s *serf.Serf, responses map[string]nodeKeys) error {
	awaited := map[string]bool{} // a node that was pruned from the list responds too
	for _, n := range nodesOf(s) {
		if _, has := responses[n.Name]; !has && n.Status == serf.StatusAlive {
			awaited[n.Name] = true
		}
	}
	resp, err := s.Query(listKeysQuery, nil, nil)
	if err != nil {
		return fmt.Errorf("cannot query the keys of the gossip pool: %w", err)
	}
	defer resp.Close()
	late, cancel := context.WithDeadline(ctx, resp.Deadline())
	defer cancel()
	for len(awaited) > 0 {
		select {
		case <-late.Done():
			return ctx.Err()
		case r, ok := <-resp.ResponseCh():
			if !ok {
				return nil
			}
			var keys nodeKeys
			if len(r.Payload) < 2 || r.Payload[0] != keyResponseType {
				continue
			}
			if err := codec.NewDecoderBytes(r.Payload[1:], &codec.MsgpackHandle{}).Decode(&keys); err == nil && keys.Result {
				responses[r.From] = keys
				delete(awaited, r.From)
			}
		}
	}
	return nil
}
