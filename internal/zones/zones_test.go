package zones_test

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"jetway/internal/aws"
	"jetway/internal/zones"
)

// standIn has the TXT records of _acme-challenge.app.example.com, in the forms of Cloudflare and of Route 53.
type standIn struct {
	t         *testing.T
	mu        sync.Mutex
	values    []string // in quotes
	isPending bool     // nobody has asked whether all servers have the last change
	isBusy    bool     // searches for records fail
}

const recordName = "_acme-challenge.app.example.com"

// RoundTrip is Cloudflare.
func (s *standIn) RoundTrip(r *http.Request) (*http.Response, error) {
	type record struct {
		ID      string `json:"id"`
		Type    string `json:"type"`
		Name    string `json:"name"`
		Content string `json:"content"`
	}
	recordOf := func(value string) record { return record{strings.Trim(value, `"`), "TXT", recordName, value} }
	w := httptest.NewRecorder()
	respond := func(result any) { json.NewEncoder(w).Encode(map[string]any{"success": true, "result": result}) }
	switch path := strings.TrimPrefix(r.URL.String(), "https://api.cloudflare.com/client/v4/zones"); {
	case r.Header.Get("Authorization") != "Bearer right":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"errors": [{"code": 9109, "message": "Invalid access token"}]}`)
	case strings.TrimSuffix(path, ".") == "?name=example.com":
		respond([]map[string]string{{"id": "z1", "name": "example.com"}})
	case strings.HasPrefix(path, "?name=down."):
		w.WriteHeader(http.StatusBadGateway)
		fmt.Fprint(w, "<html>")
	case strings.HasPrefix(path, "?name="):
		respond([]string{})
	case r.Method == "POST" && path == "/z1/dns_records":
		var got record
		if json.NewDecoder(r.Body).Decode(&got); got.Type != "TXT" || strings.TrimSuffix(got.Name, ".example.com") != "_acme-challenge.app" {
			s.t.Errorf("it creates %+v", got)
		}
		if slices.Contains(s.values, got.Content) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"errors": [{"code": 81058, "message": "An identical record already exists."}]}`)
			break
		}
		s.values = append(s.values, got.Content)
		respond(recordOf(got.Content))
	case s.isBusy:
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"errors": [{"code": 971, "message": "Please wait"}]}`)
	case r.Method == "GET" && strings.TrimSuffix(r.URL.Query().Get("name"), ".") == recordName:
		var all []record
		for _, v := range s.values {
			all = append(all, recordOf(v))
		}
		respond(all)
	case r.Method == "DELETE":
		value := `"` + strings.TrimPrefix(path, "/z1/dns_records/") + `"`
		s.values = slices.DeleteFunc(s.values, func(v string) bool { return v == value })
		respond(map[string]string{"id": recordOf(value).ID})
	default:
		s.t.Errorf("unexpected: %s %s", r.Method, r.URL)
	}
	return w.Result(), nil
}

// ServeHTTP is Route 53.
func (s *standIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const change = `<%[1]sResponse><ChangeInfo><Id>/change/C1</Id><Status>%[2]s</Status></ChangeInfo></%[1]sResponse>`
	switch path := strings.Trim(strings.TrimPrefix(r.URL.Path, "/2013-04-01"), "/"); {
	case !strings.Contains(r.Header.Get("Authorization"), "Credential=AKID/"):
		w.WriteHeader(http.StatusForbidden)
	case path == "hostedzonesbyname":
		fmt.Fprint(w, `<ListHostedZonesByNameResponse><HostedZones><HostedZone><Id>/hostedzone/Z0</Id><Name>example.com.</Name><Config><PrivateZone>true</PrivateZone></Config></HostedZone>`+
			`<HostedZone><Id>/hostedzone/Z1</Id><Name>example.com.</Name><Config><PrivateZone>false</PrivateZone></Config></HostedZone></HostedZones></ListHostedZonesByNameResponse>`)
	case path == "hostedzone/Z1/rrset" && r.Method == "GET":
		fmt.Fprint(w, `<ListResourceRecordSetsResponse><IsTruncated>false</IsTruncated><ResourceRecordSets>`)
		if len(s.values) > 0 {
			fmt.Fprintf(w, `<ResourceRecordSet><Name>%s.</Name><Type>TXT</Type><TTL>60</TTL><ResourceRecords><ResourceRecord><Value>%s</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>`,
				recordName, strings.Join(s.values, "</Value></ResourceRecord><ResourceRecord><Value>"))
		}
		fmt.Fprint(w, `<ResourceRecordSet><Name>db.example.com.</Name><Type>SRV</Type><TTL>60</TTL><ResourceRecords><ResourceRecord><Value>1 1 5432 pg.example.com.</Value>`+
			`</ResourceRecord></ResourceRecords></ResourceRecordSet></ResourceRecordSets></ListResourceRecordSetsResponse>`)
	case path == "hostedzone/Z1/rrset":
		var got struct {
			Action string   `xml:"ChangeBatch>Changes>Change>Action"`
			Name   string   `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>Name"`
			Values []string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
		}
		if xml.NewDecoder(r.Body).Decode(&got); got.Name != recordName+"." {
			s.t.Errorf("it changes %+v", got)
		}
		if s.values = got.Values; got.Action == "DELETE" {
			s.values = nil
		}
		s.isPending = true
		fmt.Fprintf(w, change, "ChangeResourceRecordSets", "PENDING")
	case path == "change/C1":
		s.isPending = false
		fmt.Fprintf(w, change, "GetChange", "INSYNC")
	default:
		s.t.Errorf("unexpected: %s %s", r.Method, r.URL)
	}
}

// TestStandIns: two challenges can have the same name, and each removes only its own record. After a crash, the record can be there
// already. A wrong token or profile is an error.
func TestStandIns(t *testing.T) {
	s := &standIn{t: t}
	amazon := httptest.NewServer(s)
	defer amazon.Close()
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{"AWS_ENDPOINT_URL": amazon.URL, "AWS_ACCESS_KEY_ID": "AKID", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_PROFILE": "",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none} {
		t.Setenv(name, value)
	}
	for _, p := range []zones.Provider{&zones.Cloudflare{Token: "right", Transport: s}, &zones.Route53{API: aws.Route53{}}} {
		for _, step := range []struct {
			value string
			add   bool
			want  string
		}{{"one", true, `"one"`}, {"two", true, `"one" "two"`}, {"two", true, `"one" "two"`}, {"one", false, `"two"`}, {"two", false, ""}} {
			err := p.ChangeText(t.Context(), zones.Text{"example.com", recordName, step.value}, step.add)
			s.mu.Lock()
			if got := strings.Join(s.values, " "); err != nil || got != step.want || step.add && s.isPending {
				t.Errorf("%T, %+v: %s, %v", p, step, got, err)
			}
			s.mu.Unlock()
		}
	}
	for p, want := range map[zones.Provider]string{&zones.Cloudflare{Token: "wrong", Transport: s}: "Invalid access token", &zones.Route53{Profile: "missing", API: aws.Route53{}}: "profile"} {
		if err := p.ChangeText(t.Context(), zones.Text{"example.com", recordName, "x"}, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: %v", p, err)
		}
	}
}

func TestFailedSearchAtCloudflare(t *testing.T) {
	p := &zones.Cloudflare{Token: "right", Transport: &standIn{t: t, values: []string{`"one"`}, isBusy: true}}
	if p.ChangeText(t.Context(), zones.Text{"example.com", recordName, "one"}, false) == nil {
		t.Error("the record stays without an error")
	}
}

func TestErrorsOfCloudflare(t *testing.T) {
	f := func(zone string, add bool, want string) {
		t.Helper()
		p := &zones.Cloudflare{Token: "right", Transport: &standIn{t: t, isBusy: true}}
		if err := p.ChangeText(t.Context(), zones.Text{zone, recordName, "one"}, add); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", zone, err, want)
		}
	}
	f("down.com", true, "status 502")
	f("other.com", true, "check that the token")
	f("example.com", false, "status 429: Please wait (971)")
}

// TestForbidder: the nearest name with CAA records decides, also through a CNAME record.
func TestForbidder(t *testing.T) {
	zone := []string{`top.test. CAA 0 issue "other.example"`, `own.top.test. CAA 0 issue " CA.example ; accounturi=x"`, `own.top.test. CAA 0 issue "other.example"`,
		`mail.top.test. CAA 0 iodef "mailto:a@top.test"`, `wild.test. CAA 0 issuewild "other.example"`, `none.test. CAA 0 issue ";"`, `odd.test. CAA 128 new "x"`,
		`alias.free.test. CNAME none.test.`}
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	go dns.ActivateAndServe(nil, packets, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		for _, line := range zone {
			if r, _ := dns.NewRR(line); r.Header().Name == query.Question[0].Name {
				reply.Answer = append(reply.Answer, r)
			}
		}
		w.WriteMsg(reply)
	}))
	for host, want := range map[string]string{"a.b.top.test": "top.test", "a.own.top.test": "", "mail.top.test": "", "a.wild.test": "", "none.test": "none.test",
		"a.odd.test": "odd.test", "a.free.test": "", "alias.free.test": "alias.free.test"} {
		l := zones.Lookup{Resolvers: []string{packets.LocalAddr().String()}}
		if got, err := l.Forbidder(t.Context(), host, []string{"ca.example"}); got != want || err != nil {
			t.Errorf("%s: %q, %v, want %q", host, got, err, want)
		}
	}
}
