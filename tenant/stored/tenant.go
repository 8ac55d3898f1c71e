package stored

import (
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"jetway/tenant"
)

// NameMark stands for the name of the tenant in the target of a host, so that the host follows a rename.
const NameMark = "{tenant}"

// Tenant is a copy of a stored tenant. Its setters change only the copy.
type Tenant struct {
	ID tenant.ID
	// Name is the one that requests use. It is not the one that it has asked for while an earlier tenant has that.
	Name string

	fields fields
	now    int64 // for changes
}

// Exists reports whether there is such a tenant.
func (t *Tenant) Exists() bool { return t.fields.exists() }

// Entry returns the tenant as a file would have it, without its hosts.
func (t *Tenant) Entry() tenant.Entry {
	get := func(mark string) string { return t.fields.get(mark).value }
	return tenant.Entry{Name: t.Name, ID: t.ID, Inactive: get(markInactive) != "", Plan: get(markPlan), Domain: get(markDomain), Settings: t.settings()}
}

func (t *Tenant) settings() string {
	own := fields(t.fields.marked(markSetting))
	if len(own) == 0 {
		return ""
	}
	return tenant.JoinSettings(func(key string) string { return own.get(key).value })
}

// Created returns when it has signed up.
func (t *Tenant) Created() time.Time { return time.UnixMilli(t.fields.get(markBirth).stamp).UTC() }

// NoteSignUp says of a new tenant that it comes from no other directory.
func (t *Tenant) NoteSignUp() { t.setPlain(markSignedUp, flag(true)) }

// NamedAt returns when it has asked for its name.
func (t *Tenant) NamedAt() time.Time { return time.UnixMilli(t.fields.get(markName).stamp).UTC() }

// Version changes with each change of the tenant.
func (t *Tenant) Version() string { return t.Name + " " + t.fields.record(t.ID, "").Value }

// Content is like Version, but stays the same if a change sets what the tenant has.
func (t *Tenant) Content() string {
	list := slices.DeleteFunc(slices.Clone(t.fields), func(f field) bool { return f.value == "" || strings.HasPrefix(f.name, markList) })
	for i := range list {
		list[i].stamp = 0
	}
	return list.record(t.ID, "").Value
}

// IsSame reports whether two copies are of one tenant, and not of two that were given one ID.
func (t *Tenant) IsSame(other *Tenant) bool {
	a, _ := t.fields.birth()
	b, _ := other.fields.birth()
	return a == b
}

// Hosts returns its own hosts.
func (t *Tenant) Hosts() (list []tenant.OwnHost) {
	for _, f := range t.fields.marked(markHost) {
		list = append(list, t.host(f))
	}
	return list
}

func (t *Tenant) host(f field) tenant.OwnHost {
	h := tenant.OwnHost{Host: f.name, Tenant: t.Name, Target: strings.ReplaceAll(f.value, NameMark, t.Name)}
	h.IsUnproved = t.IsHostUnproved(h.Host)
	if i := strings.IndexByte(h.Target, '/'); i >= 0 {
		h.Target, h.Path = h.Target[:i], h.Target[i:]
	}
	return h
}

// TargetOf returns the target of a host as SetHost has got it; empty: it lacks that host.
func (t *Tenant) TargetOf(host string) string { return t.fields.get(markHost + host).value }

// Keys returns its API keys. Some can be revoked.
func (t *Tenant) Keys() (list []tenant.Key) {
	for _, f := range t.fields.marked(markKey) {
		k := tenant.Key{Tenant: t.Name}
		copy(k.Hash[:], f.name)
		k.Created, k.Name, _ = strings.Cut(f.value, "\n")
		list = append(list, k)
	}
	return list
}

// HasHadKey reports whether it has a key, or has had it until it was removed.
func (t *Tenant) HasHadKey(hash tenant.KeyHash) bool {
	return t.fields.get(markKey+string(hash[:])).name != "" && t.fields.get(markWanted+markKey+string(hash[:])).name == ""
}

// IssuerIDs returns the IDs that the issuer of tokens has for it.
func (t *Tenant) IssuerIDs() (list []string) {
	for _, f := range t.fields.marked(markIssuerID) {
		list = append(list, f.name)
	}
	return list
}

// set changes a field, so that it wins over all earlier values. It does so also if the value is the same, unless keep is set.
func (t *Tenant) set(name, value string, keep bool) {
	if old := t.fields.get(name); old.value != value || !keep {
		t.fields.put(field{name, max(t.now, old.stamp+1, t.fields.get(markList+name[:1]).stamp), value})
	}
}

// noteList says that a list is whole, so that it also replaces what only a load balancer that is cut off has in it.
func (t *Tenant) noteList(mark string) {
	if t.IsNew() {
		return
	}
	hashes := []string{flag(true)}
	for _, f := range t.fields.marked(mark) {
		hashes = append(hashes, shortHash(f.name))
	}
	t.set(markList+mark, strings.Join(hashes, ""), false)
}

// setPlain changes a field that is no claim. A load balancer that is cut off can have another value, which must lose.
func (t *Tenant) setPlain(mark, value string) { t.set(mark, value, t.IsNew()) }

// IsNew reports whether its draft has created it.
func (t *Tenant) IsNew() bool { return t.fields.get(markBirth).stamp == t.now }

// setClaim changes what only one tenant can have. Its time says who was first, so it stays while the value does.
func (t *Tenant) setClaim(name, value string) {
	t.set(name, value, true)
	t.set(markWanted+name, "", true)
}

func flag(on bool) string {
	if on {
		return "1"
	}
	return ""
}

// Rename gives it a valid name.
func (t *Tenant) Rename(name string) {
	if t.Name != name {
		t.set(markFormer, t.Name, true)
	}
	t.Name = name
	t.setClaim(markName, name)
}

// WasCreatedAs reports whether its first name was this one.
func (t *Tenant) WasCreatedAs(name string) bool {
	first, _ := t.fields.birth()
	return name != "" && first == shortHash(name)
}

// FormerName returns its name before the last rename; empty: there was none.
func (t *Tenant) FormerName() string { return t.fields.get(markFormer).value }

// SetPlan sets its plan; empty: none.
func (t *Tenant) SetPlan(plan string) { t.setPlain(markPlan, plan) }

// SetDomain places it; empty: the configuration does.
func (t *Tenant) SetDomain(domain string) { t.setPlain(markDomain, domain) }

// SetActive enables or disables it.
func (t *Tenant) SetActive(active bool) { t.setPlain(markInactive, flag(!active)) }

// SetSettings replaces all of Entry.Settings by a valid text.
func (t *Tenant) SetSettings(text string) {
	tenant.SplitSettings(text, func(key, value string) { t.set(markSetting+key, value, value == "" || t.IsNew()) })
	t.noteList(markSetting)
}

// ReduceSettings removes the settings that a valid text lacks. Those that only a load balancer which is cut off has
// stay.
func (t *Tenant) ReduceSettings(text string) {
	tenant.SplitSettings(text, func(key, value string) { t.set(markSetting+key, value, true) })
}

// ChangeSettings changes the keys that a text names, as tenant.ChangeSettings does. A load balancer that is cut off can change others.
func (t *Tenant) ChangeSettings(changes string) error {
	text, err := tenant.ChangeSettings(t.settings(), changes)
	if err != nil {
		return err
	}
	named := tenant.NamedSettings(changes)
	tenant.SplitSettings(text, func(key, value string) { t.set(markSetting+key, value, !slices.Contains(named, key)) })
	return nil
}

// NoteAllHosts says that it is to have no other hosts, not even those that this load balancer has not heard of.
func (t *Tenant) NoteAllHosts() { t.noteList(markHost) }

// NoteAllIssuerIDs is like NoteAllHosts.
func (t *Tenant) NoteAllIssuerIDs() { t.noteList(markIssuerID) }

// SetHost gives it a valid host. target has the path, and can have NameMark; empty: it removes the host.
func (t *Tenant) SetHost(host, target string) { t.setClaim(markHost+host, target) }

// RemoveUnknownHost takes a valid host away that only a load balancer which is cut off can have given it.
func (t *Tenant) RemoveUnknownHost(host string) {
	if len(t.Version()) < recordMax {
		t.set(markHost+host, "", false)
	}
}

// SetIssuerID gives it a valid ID of an issuer, or removes that.
func (t *Tenant) SetIssuerID(id string, has bool) { t.setClaim(markIssuerID+id, flag(has)) }

// AddKey gives it an API key.
func (t *Tenant) AddKey(k tenant.Key) { t.setClaim(markKey+string(k.Hash[:]), k.Created+"\n"+k.Name) }

// RemoveKey removes an API key.
func (t *Tenant) RemoveKey(hash tenant.KeyHash) { t.setClaim(markKey+string(hash[:]), "") }

// Delete ends it for good. See Directory.Deleted for what must follow.
func (t *Tenant) Delete() { t.set(markDeleted, flag(true), true) }

// IsFromCall reports whether a call with this key has created it.
func (t *Tenant) IsFromCall(key string) bool {
	_, call := t.fields.birth()
	return key != "" && call == shortHash(key)
}

func shortHash(text string) string {
	if text == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(text))
	return string(sum[:hashSize])
}
