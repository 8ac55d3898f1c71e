package standby

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The configuration of a peer, compared with ours.
const (
	ConfigSame  = "same"
	ConfigNewer = "newer"
	ConfigOlder = "older"
	ConfigOther = "other" // different, but it is not known which one is newer
	// ConfigUnknown means that it cannot be compared, because the peer has not said what it has.
	ConfigUnknown = "unknown"
)

// configState compares the hashes first, because equal files can have different
// modification times.
func configState(own, theirs *Status) string {
	switch {
	case theirs.ConfigVersion == "":
		return ConfigUnknown
	case own.ConfigVersion == theirs.ConfigVersion:
		return ConfigSame
	}
	return configAge(own, theirs)
}

// configAge is configState for configurations that differ.
func configAge(own, theirs *Status) string {
	switch {
	case own.ConfigEpoch == theirs.ConfigEpoch || own.ConfigEpoch == 0 || theirs.ConfigEpoch == 0:
		return ConfigOther
	case theirs.ConfigEpoch > own.ConfigEpoch:
		return ConfigNewer
	}
	return ConfigOlder
}

// shareConfig sends the hashes of the parts of our configuration to the peers, so
// that they can say what differs. It logs when the configuration of a peer becomes
// different from ours, and when it is the same again.
func (m *Mesh) shareConfig() {
	if m.opts.ConfigParts == nil {
		return
	}
	m.configParts.Publish(m.opts.ConfigParts())
	states := map[string]string{}
	for _, v := range m.Peers() {
		if !v.Connected || v.Version == "" { // its first status has not arrived yet
			continue
		}
		before, known := m.loggedDifferences[v.NodeID]
		states[v.NodeID] = v.configDifference()
		if states[v.NodeID] == before || !known && v.SameConfig {
			continue
		}
		e, what := m.log.Warn(), "configuration of a peer is different; run jetway peers to see how"
		if v.SameConfig {
			e, what = m.log.Info(), "configuration of a peer is the same again"
		}
		e.Str("peer", v.Name).Str("node", v.NodeID).Str("config", v.ConfigState).Strs("differences", v.ConfigDiffers).Msg(what)
	}
	m.loggedDifferences = states
}

// partsThatDiffer describes the differences between two configurations. The parts
// are those of Options.ConfigParts.
func partsThatDiffer(self, peer string, own, theirs map[string]string) (list []string) {
	names := maps.Clone(theirs)
	maps.Copy(names, own)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		a, here := own[name]
		b, there := theirs[name]
		isKey := !strings.Contains(name, " ")
		switch {
		case a == b, isKey && here != there: // the version of one load balancer does not know this key
		case name == "membership.static": // the lists of the services are a part of it
			list = append(list, "members or "+name+" differs")
		case isKey, here && there:
			list = append(list, name+" differs")
		case here:
			list = append(list, name+" exists only on "+self)
		default:
			list = append(list, name+" exists only on "+peer)
		}
	}
	return list
}

// differencesShown limits the differences in one line.
const differencesShown = 5

// configDifference describes in one line how the configuration of a peer
// differs: whether it is newer, and in what.
func (v *PeerView) configDifference() string {
	list := append([]string{v.ConfigState}, v.ConfigDiffers...)
	if more := len(v.ConfigDiffers) - differencesShown; more > 0 {
		list = append(list[:1+differencesShown], fmt.Sprintf("and %d more differences", more))
	}
	return strings.Join(list, ", ")
}

// WithOtherConfig names the connected peers with a different configuration, and
// their versions.
func WithOtherConfig(all []PeerView) (list []string) {
	for _, v := range all {
		if v.Connected && v.Version != "" && !v.SameConfig {
			list = append(list, fmt.Sprintf("%s has version %s (%s)", v.Name, v.ConfigVersion, v.configDifference()))
		}
	}
	return list
}

// WithNewerConfig names a connected peer with a newer configuration; empty: there
// is none.
func WithNewerConfig(all []PeerView) string {
	i := slices.IndexFunc(all, func(v PeerView) bool { return v.Connected && v.ConfigState == ConfigNewer })
	if i < 0 {
		return ""
	}
	return all[i].Name + " has a newer configuration"
}
