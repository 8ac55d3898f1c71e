package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/text"
)

// listedMember is a member as a command prints it.
type listedMember struct {
	ID          string         `json:"id"`
	Domain      string         `json:"domain"`
	SubDomain   string         `json:"sub_domain"`
	Host        string         `json:"host"`
	HTTP        *int           `json:"http"`
	HTTPS       *int           `json:"https"`
	PortMapping map[string]int `json:"port_mapping"`
	Weight      *int           `json:"weight"`
	Capacity    *int           `json:"capacity"`
	Backup      bool           `json:"backup"`
	Zone        string         `json:"zone"`
	State       string         `json:"state"`
}

// parseMembers parses a list of members that a command printed: a JSON array of
// objects with the keys of membership.static. One mistake makes the whole list
// invalid. The error names the line and the mistake.
func parseMembers(data []byte) ([]balancer.Member, error) {
	data, err := text.Normalize(data) // the command can be cat
	if err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return nil, errors.New(`it is empty; expected a JSON array of members, [] for none`)
	}
	list, at, err := decodeMembers(data)
	if err != nil {
		return nil, err
	}
	members := make([]balancer.Member, 0, len(list))
	ids := make(map[[2]string]int, len(list))
	for i := range list {
		line := func() int { n, _ := lineAndColumn(data, at[i]); return n }
		m, err := list[i].toMember()
		if err != nil {
			return nil, fmt.Errorf("line %d: member %d of the list: %w", line(), i+1, err)
		}
		id := [2]string{m.Domain, m.ID}
		if first, ok := ids[id]; ok {
			return nil, fmt.Errorf("line %d: member %d of the list has the same id %q in domain %q as member %d; expected a unique id", line(), i+1, m.ID, m.Domain, first)
		}
		ids[id] = i + 1
		members = append(members, m)
	}
	return members, nil
}

// decodeMembers reads the array and returns the offset at which each member
// begins.
func decodeMembers(data []byte) (list []listedMember, at []int, err error) {
	var texts []json.RawMessage
	if err := json.Unmarshal(data, &texts); err != nil {
		return nil, nil, readableJSONError(data, 0, err)
	}
	if texts == nil {
		return nil, nil, errors.New(`it is null; expected a JSON array of members, [] for none`)
	}
	if len(texts) > announce.NodesMax {
		return nil, nil, fmt.Errorf("it has %d members; expected at most %d", len(texts), announce.NodesMax)
	}
	end := bytes.IndexByte(data, '[') + 1
	for _, text := range texts {
		var l *listedMember
		begin := end + bytes.Index(data[end:], text) // only spaces and commas are between them
		end = begin + len(text)
		one := json.NewDecoder(bytes.NewReader(text))
		one.DisallowUnknownFields()
		if err := one.Decode(&l); err != nil {
			return nil, nil, readableJSONError(data, begin+unknownKeyOffset(text, err), err)
		}
		if l == nil {
			line, column := lineAndColumn(data, begin)
			return nil, nil, fmt.Errorf("line %d column %d: found null; expected a member, such as {...}", line, column)
		}
		list, at = append(list, *l), append(at, begin)
	}
	return list, at, nil
}

// unknownKeyOffset returns the offset of the unknown key that err names.
func unknownKeyOffset(text []byte, err error) int {
	_, key, ok := strings.Cut(err.Error(), "unknown field ")
	if !ok {
		return 0
	}
	for at := 0; ; at++ { // a value can have the same text
		i := bytes.Index(text[at:], []byte(key))
		if i < 0 {
			return 0
		} else if at += i; bytes.HasPrefix(bytes.TrimSpace(text[at+len(key):]), []byte(":")) {
			return at
		}
	}
}

// readableJSONError rewrites a JSON error for the author of the list: line,
// column, mistake, and what is expected. at is the offset of the faulty text.
func readableJSONError(data []byte, at int, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		at += text.JSONMistake(data[at:], syntax)
		if err = fmt.Errorf("%v; expected plain JSON, without comments or a comma before ] or }", syntax); strings.Contains(syntax.Error(), "unexpected end") {
			at, err = len(data), errors.New("it ends too early")
		}
	case errors.As(err, &kind):
		isMember, found := at > 0, announce.Clip(kind.Value) // it has all digits of a number
		if at += int(kind.Offset); kind.Field == "" && isMember {
			err = fmt.Errorf("found %s; expected a member, such as {...}", found)
		} else if kind.Field == "" {
			err = fmt.Errorf("found %s; expected a JSON array of members, such as [{...}]", found)
		} else {
			err = fmt.Errorf("found %s in %q; expected %s", found, announce.Clip(kind.Field), expectedKind(kind.Type.String()))
		}
	default:
		err = errors.New(announce.Clip(strings.TrimPrefix(err.Error(), "json: ")))
	}
	line, column := lineAndColumn(data, at)
	return fmt.Errorf("line %d column %d: %w", line, column, err)
}

func expectedKind(goType string) string {
	switch {
	case strings.Contains(goType, "map"):
		return `an object such as {"8280": 9763}`
	case strings.Contains(goType, "int"):
		return "a whole number"
	case goType == "string":
		return "a string"
	case goType == "bool":
		return "true or false"
	}
	return "an object"
}

// lineAndColumn converts an offset into a line and a column, both from 1.
func lineAndColumn(data []byte, offset int) (line, column int) {
	before := data[:max(0, min(offset, len(data)))]
	return 1 + bytes.Count(before, []byte("\n")), 1 + len(before) - (bytes.LastIndexByte(before, '\n') + 1)
}

// toMember validates one entry as strictly as gossip tags.
func (l *listedMember) toMember() (balancer.Member, error) {
	r := announce.TagReader{Tags: map[string]string{}, Problem: "cannot use %s %q: expected %s"}
	for tag, value := range map[string]string{announce.TagDomain: l.Domain, announce.TagSubDomain: l.SubDomain, announce.TagID: l.ID, announce.TagZone: l.Zone, announce.TagState: l.State} {
		if value != "" {
			r.Tags[tag] = value
		}
	}
	for tag, value := range map[string]*int{announce.TagHTTP: l.HTTP, announce.TagHTTPS: l.HTTPS, announce.TagWeight: l.Weight, announce.TagCapacity: l.Capacity} {
		if value != nil {
			r.Tags[tag] = strconv.Itoa(*value)
		}
	}
	m := r.Member("")
	m.Source, m.Backup = balancer.SourceExec, l.Backup
	if a, err := netip.ParseAddr(l.Host); err == nil && a.Zone() == "" && !a.IsUnspecified() && !a.IsMulticast() {
		m.Host = a.Unmap().String()
	} else if name := strings.TrimSuffix(l.Host, "."); err != nil && announce.IsDomain(name) && strings.Trim(name, "0123456789.") != "" {
		m.Host = name
	} else {
		r.Fail(announce.TagHost, l.Host, "the IP address or DNS name of one machine, without port")
	}
	for public, own := range l.PortMapping {
		from, ok := announce.ParseNumber(public, 1, 65535)
		if !ok || own < 1 || own > 65535 {
			r.Fail("port_mapping", fmt.Sprintf("%s: %d", public, own), "a public port and a port of the member, each from 1 to 65535")
		}
		m.Ports = append(m.Ports, balancer.PortMapping{PublicPort: uint16(from), MemberPort: uint16(own)})
	}
	r.CheckMappings("port_mapping", m.Ports)
	ports := announce.MemberPorts(&m)
	if r.Err == nil && len(ports) == 0 {
		r.Err = errors.New("it has no port: expected http, https or port_mapping")
	}
	if r.Err == nil && m.ID == "" {
		m.ID = m.Address(cmp.Or(m.HTTP, m.HTTPS, ports[0]))
	}
	return m, r.Err
}
