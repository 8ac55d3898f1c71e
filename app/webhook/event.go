// Package webhook tells the application of facts, in the form of Standard Webhooks.
//
// Any load balancer that sees a fact adds its Event to the Queue, which is a kind of the store (record.go). The ID follows
// from the fact, so all who see it write the same record, and a fact can be announced as often as it is found. The leader
// sends the events (sender.go). When all receivers have one, its record ends, and so keeps it from being sent again.
package webhook

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"jetway/tenant"
)

// The types of events. A new one also needs its word in the tag of Config.Types.
const (
	QuotaReached    = "quota.reached"
	UsageRecorded   = "usage.recorded"
	TenantLimited   = "tenant.limited"
	TenantFlooding  = "tenant.flooding"
	TenantSuffering = "tenant.suffering"
	TenantConflict  = "tenant.conflict"
	HostChanged     = "host.changed"
	ReleaseEnded    = "release.ended"
	CutoverEnded    = "cutover.ended"
)

func types() []string {
	field, _ := reflect.TypeFor[Config]().FieldByName("Types")
	return strings.Split(field.Tag.Get("words"), ",")
}

// Event is a fact for the application.
type Event struct {
	Type string
	// Fact tells it from the other facts of its type and tenant. All load balancers must find the same text.
	Fact     string
	Tenant   string    // empty: it is not about one
	TenantID tenant.ID // 0: it has none
	TextID   string    // of the tenant; empty: the queue finds it
	// Time is when it has happened; zero: now. Set it for a fact that can be found again for longer than Lifetime, because
	// one that is older is left out. So is one from before its type had a receiver.
	Time time.Time
	// Until keeps the event for longer than Lifetime.
	Until time.Time
	// Data has the other fields of "data" in the body, see Fields; nil: there are none.
	Data json.RawMessage
}

// Fields returns a struct with JSON tags as the Data of an Event.
func Fields[T any](v T) json.RawMessage { return encode(v) }

func encode[T any](v T) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic("BUG: cannot encode an event: " + err.Error())
	}
	return text
}

// id has 36 characters. A renamed tenant keeps the IDs of its facts.
func (e *Event) id(installation string) string {
	who := "name " + e.Tenant
	if e.TenantID.Public() != 0 {
		who = strconv.FormatInt(e.TenantID.Public(), 10)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%s\n%s", installation, e.Type, who, e.Fact))
	return "evt_" + hex.EncodeToString(sum[:16])
}

// body returns one line of JSON, which begins with the ID. Usage is a CloudEvent.
func (e *Event) body(installation string) string {
	textID := e.TextID
	if id := e.TenantID.Public(); textID == "" && id >= 1<<53 && !e.TenantID.IsOfText() { // JavaScript would round it to that of another tenant
		textID = strconv.FormatInt(id, 10)
	}
	data := encode(struct {
		Tenant   string `json:"tenant,omitempty"`
		TenantID int64  `json:"tenant_id,omitempty"`
		TextID   string `json:"tenant_text_id,omitempty"`
	}{e.Tenant, e.TenantID.Public(), textID})
	if e.Tenant == "" && e.TenantID.Public() == 0 && len(e.Data) > 0 {
		data = e.Data
	} else if len(e.Data) > len("{}") {
		data = append(append(data[:len(data)-1], ','), e.Data[1:]...)
	}
	body := struct {
		ID          string          `json:"id"`
		SpecVersion string          `json:"specversion,omitempty"`
		Source      string          `json:"source,omitempty"`
		Type        string          `json:"type"`
		Subject     string          `json:"subject,omitempty"`
		Time        string          `json:"time,omitempty"`
		Timestamp   string          `json:"timestamp,omitempty"`
		Data        json.RawMessage `json:"data"`
	}{ID: e.id(installation), Type: e.Type, Timestamp: e.Time.UTC().Format(time.RFC3339), Data: data}
	if e.Type == UsageRecorded {
		body.SpecVersion, body.Source, body.Subject, body.Time, body.Timestamp = "1.0", "jetway/"+installation, e.Tenant, body.Timestamp, ""
	}
	return string(encode(body))
}

func contentTypeOf(eventType string) string {
	if eventType == UsageRecorded {
		return "application/cloudevents+json"
	}
	return "application/json"
}
