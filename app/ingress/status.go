package ingress

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
)

// conditionsMax is the most that a list of conditions can have.
const conditionsMax = 8

type (
	condition struct {
		Type               string `json:"type"`
		Status             string `json:"status"`
		Reason             string `json:"reason"`
		Message            string `json:"message"`
		ObservedGeneration int64  `json:"observedGeneration"`
		LastTransitionTime string `json:"lastTransitionTime"`
	}

	classStatus struct {
		Conditions        []condition `json:"conditions"`
		SupportedFeatures []feature   `json:"supportedFeatures"`
	}

	feature struct {
		Name string `json:"name"`
	}

	listenersStatus struct {
		Conditions []condition      `json:"conditions"`
		Listeners  []listenerStatus `json:"listeners"`
	}

	gatewayStatus struct {
		listenersStatus
		Addresses            []gatewayAddress `json:"addresses"`
		AttachedListenerSets *int             `json:"attachedListenerSets"`
	}

	listenerStatus struct {
		Name           string      `json:"name"`
		SupportedKinds []routeKind `json:"supportedKinds"` // never nil: versions before 1.5 of the API require it
		AttachedRoutes int         `json:"attachedRoutes"`
		Conditions     []condition `json:"conditions"`
	}

	routeStatus struct {
		Parents []statusEntry `json:"parents"`
	}

	policyStatus struct {
		Ancestors []statusEntry `json:"ancestors"`
	}

	// statusEntry is what one controller says about one parent.
	statusEntry struct {
		ParentRef      reference   `json:"parentRef,omitzero"`
		AncestorRef    reference   `json:"ancestorRef,omitzero"`
		ControllerName string      `json:"controllerName"`
		Conditions     []condition `json:"conditions"`
	}
)

// UnmarshalJSON also takes a plain name, as version 1.1 of the API has it.
func (f *feature) UnmarshalJSON(text []byte) error {
	if json.Unmarshal(text, &f.Name) == nil {
		return nil
	}
	type plain feature
	return json.Unmarshal(text, (*plain)(f))
}

// messageSizeMax is the most that an event can have.
const messageSizeMax = 1000

func clip(message string) string { return message[:min(len(message), messageSizeMax)] }

// holds returns a condition that is true unless there is a fault.
func holds(kind string, f *fault) condition {
	if f != nil {
		return condition{Type: kind, Status: "False", Reason: f.reason, Message: f.message}
	}
	return condition{Type: kind, Status: "True", Reason: kind}
}

// applies returns a condition that is true because of a fault.
func applies(kind string, f *fault) condition {
	return condition{Type: kind, Status: "True", Reason: f.reason, Message: f.message}
}

// stamp completes conditions. One that had the same status before keeps its time.
// Those of other programs have a domain in their type, and stay where they are.
func (t *translation) stamp(m *metadata, before []condition, list ...condition) []condition {
	for i := range list {
		c := &list[i]
		c.ObservedGeneration, c.LastTransitionTime, c.Message = m.Generation, t.now, string([]rune(clip(c.Message)))
		if at := slices.IndexFunc(before, func(b condition) bool { return b.Type == c.Type && b.Status == c.Status }); at >= 0 {
			c.LastTransitionTime = before[at].LastTransitionTime
		}
	}
	for i, b := range before {
		if strings.Contains(b.Type, "/") && b.Type != interrupted && len(list) < conditionsMax {
			list = slices.Insert(list, min(i, len(list)), b)
		}
	}
	return list
}

// entries returns the entries of a status, with own in place of those of Jetway. The order stays, so that two controllers
// do not correct each other for ever.
func (t *translation) entries(m *metadata, before, own []statusEntry) []statusEntry {
	if len(own) == 0 && before == nil {
		return nil
	}
	all := make([]statusEntry, 0, len(own))
	complete := func(e statusEntry, before []condition) {
		e.ControllerName, e.Conditions = t.settings.Controller, t.stamp(m, before, e.Conditions...)
		all = append(all, e)
	}
	for _, b := range before {
		if b.ControllerName != t.settings.Controller {
			all = append(all, b)
		} else if i := slices.IndexFunc(own, func(e statusEntry) bool { return e.ParentRef == b.ParentRef && e.AncestorRef == b.AncestorRef }); i >= 0 {
			complete(own[i], b.Conditions)
			own = slices.Delete(own, i, i+1)
		}
	}
	for _, e := range own {
		complete(e, nil)
	}
	return all
}

// setStatus notes that an object needs another status, unless it has this one.
func (t *translation) setStatus[S any](api, plural string, m *metadata, before, after S) {
	if !reflect.DeepEqual(before, after) {
		t.writeStatus(api, plural, m, after)
	}
}

// writeStatus notes that an object needs another status. The version makes the request fail if the object has changed meanwhile.
func (t *translation) writeStatus[S any](api, plural string, m *metadata, after S) {
	type version struct {
		ResourceVersion string `json:"resourceVersion"`
	}
	path := pathOf(api, m.Namespace, plural) + "/" + m.Name + "/status"
	t.writes = append(t.writes, write{path + "@" + m.ResourceVersion, http.MethodPatch, path, jsonOf(struct {
		Metadata version `json:"metadata"`
		Status   S       `json:"status"`
	}{version{m.ResourceVersion}, after})})
}

// note tells operators what is wrong with an object. Its owner must learn it in another way.
func (t *translation) note(kind string, m *metadata, f *fault) {
	if f != nil {
		t.problems = append(t.problems, fmt.Sprintf("%s %s/%s: %s", kind, m.Namespace, m.Name, clip(f.message)))
	}
}

// reportsMax limits the events of one object with one reason. It can have a fault for each of thousands of paths.
const reportsMax = 20

type reportsOf struct {
	object *metadata
	reason string
}

// report tells the owner of an object by an event, and operators. The event has the same name on all load balancers, so
// it exists once.
func (t *translation) report(kind string, m *metadata, f *fault) {
	if f == nil {
		return
	}
	if t.findings != nil {
		t.findings[m] = append(t.findings[m], f)
	}
	if t.reported[reportsOf{m, f.reason}]++; t.reported[reportsOf{m, f.reason}] > reportsMax {
		return
	}
	if !strings.HasSuffix(f.reason, "Ignored") { // the object is served
		t.note(kind, m, f)
	}
	if f.event.id == "" { // most faults outlive a translation
		f.event = newEvent(kind, m, f.reason, clip(f.message))
	}
	t.writes = append(t.writes, f.event)
}

func newEvent(kind string, m *metadata, reason, message string) write {
	type fields = map[string]string
	name := fmt.Sprintf("%s.%.8x", strings.TrimRight(m.Name[:min(len(m.Name), 200)], ".-"), sha256.Sum256(fmt.Append(nil, m.UID, m.Generation, m.Annotations, reason, message)))
	path := pathOf("/api/v1", m.Namespace, "events")
	type event struct {
		Metadata       fields `json:"metadata"`
		InvolvedObject fields `json:"involvedObject"`
		Source         fields `json:"source"`
		Type           string `json:"type"`
		Reason         string `json:"reason"`
		Message        string `json:"message"`
		First          string `json:"firstTimestamp"`
		Last           string `json:"lastTimestamp"`
		Count          int    `json:"count"`
	}
	return write{path + "/" + name, http.MethodPost, path, func() []byte {
		now := time.Now().UTC().Format(time.RFC3339)
		about := fields{"apiVersion": cmp.Or(fields{"Ingress": "networking.k8s.io/v1"}[kind], gatewayGroup+"/v1"), "kind": kind, "namespace": m.Namespace, "name": m.Name, "uid": m.UID}
		return jsonOf(event{fields{"name": name}, about, fields{"component": "jetway"}, "Warning", reason, message, now, now, 1})()
	}}
}
