package source

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/discovery/announce"
)

// errPortMissing means that the pods of a slice lack a port of their Service.
var errPortMissing = errors.New("some of its pods lack the target of its port")

// portsFor returns the ports among which Jetway chooses: those of the Service. A slice has only
// those that its pods have, so its only port can be the one for metrics.
//
// If the slice has a port that the Service lacks, it is from before a change of the Service, or
// somebody has made it by hand. Then its own ports count.
func (s *kubeService) portsFor(slice *kubeSlice) []kubePort {
	if slices.ContainsFunc(slice.Ports, func(p kubePort) bool { return kubePortIndex(s.Spec.Ports, p.Name) < 0 }) {
		return slice.Ports
	}
	return s.Spec.Ports
}

func kubePortIndex(ports []kubePort, name string) int {
	return slices.IndexFunc(ports, func(p kubePort) bool { return p.Name == name })
}

// kubeUse says how the pods of a Service are used. Each slice has its own numbers for the
// names of ports.
type kubeUse struct {
	tags   map[string]string
	named  map[string]string // by tag, the names of the ports that tags has
	chosen map[string]string // by tag, the names of the ports that Jetway has chosen
	uid    string            // of the Service
}

func newKubeUse(tags map[string]string, ports []kubePort) (u kubeUse, err error) {
	if u.tags, err = announce.CanonicalTags(tags); err != nil {
		return u, err
	}
	u.named = maps.Clone(u.tags)
	maps.DeleteFunc(u.named, func(tag, value string) bool {
		isPort := tag == announce.TagHTTP || tag == announce.TagHTTPS || strings.HasPrefix(tag, announce.PortMappingTagPrefix)
		return !isPort || kubePortIndex(ports, value) < 0
	})
	if u.tags[announce.TagHTTP] == "" && u.tags[announce.TagHTTPS] == "" {
		u.chosen = chooseKubePorts(ports)
	}
	return u, nil
}

// chooseKubePorts returns the names of the ports for the tags http and https: those that are
// called so, or have such an appProtocol, or else the only port. One for metrics does not count
// beside others.
func chooseKubePorts(ports []kubePort) map[string]string {
	ports = slices.DeleteFunc(slices.Clone(ports), func(p kubePort) bool { return p.number() == 0 || cmp.Or(p.Protocol, "TCP") != "TCP" })
	if len(ports) > 1 {
		ports = slices.DeleteFunc(ports, func(p kubePort) bool { return strings.Contains(p.Name, "metrics") })
	}
	chosen := map[string]string{}
	for tag, protocols := range map[string][]string{
		announce.TagHTTP:  {"http", "kubernetes.io/h2c", "kubernetes.io/ws"},
		announce.TagHTTPS: {"https", "kubernetes.io/wss"},
	} {
		i := kubePortIndex(ports, tag)
		for _, protocol := range protocols {
			if i < 0 {
				i = slices.IndexFunc(ports, func(p kubePort) bool { return p.AppProtocol == protocol })
			}
		}
		if i >= 0 {
			chosen[tag] = ports[i].Name
		}
	}
	if len(chosen) == 0 && len(ports) == 1 {
		chosen[announce.TagHTTP] = ports[0].Name
	}
	return chosen
}

// member returns a member with the ports of a slice, without ID and host.
func (u *kubeUse) member(s *kubeSlice) (m balancer.Member, err error) {
	tags := maps.Clone(u.tags)
	setNumbers := func(names map[string]string) (missing error) {
		for _, tag := range slices.Sorted(maps.Keys(names)) {
			if i := kubePortIndex(s.Ports, names[tag]); i >= 0 && s.Ports[i].number() != 0 {
				tags[tag] = strconv.Itoa(s.Ports[i].Port)
			} else if missing == nil {
				missing = fmt.Errorf("%w %q, such as %s", errPortMissing, announce.Clip(names[tag]), s.firstPod())
			}
		}
		return missing
	}
	if err := setNumbers(u.named); err != nil {
		return m, err
	}
	missing := setNumbers(u.chosen) // one of http and https is enough
	r := announce.TagReader{Tags: tags, Problem: "cannot use annotation " + kubeAnnotationPrefix + "%s with value %q: expected %s"}
	m = r.Member("")
	m.Source, m.Ports = balancer.SourceKubernetes, r.Mappings()
	if r.Err == nil && len(announce.MemberPorts(&m)) == 0 {
		r.Err = cmp.Or(missing, errors.New("it has several ports, and none is called http or https; rename one, or set the annotation "+kubeAnnotationPrefix+announce.TagHTTP))
	}
	return m, r.Err
}

// firstPod returns the name or address of a pod of the slice, for messages.
func (s *kubeSlice) firstPod() string {
	if len(s.Endpoints) == 0 {
		return ""
	}
	return announce.Clip(cmp.Or(s.Endpoints[0].TargetRef.Name, strings.Join(s.Endpoints[0].Addresses, " ")))
}
