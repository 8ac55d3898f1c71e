package source

import (
	"fmt"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/discovery/announce"
)

func TestParseMembers(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		members, err := parseMembers([]byte(text))
		var have string
		if err != nil {
			have = "error: " + err.Error()
		}
		for _, m := range members {
			have += fmt.Sprintf("%s@%s %v %s %d %d %v %d %s %v;", m.ID, m.Domain, m.SubDomains, m.Host, m.HTTP, m.HTTPS, m.Ports, m.Weight, m.Zone, m.Draining)
			if m.Source != balancer.SourceExec {
				t.Fatalf("source %q", m.Source)
			}
		}
		if have != want && !(strings.HasPrefix(have, "error: ") && want != "" && strings.Contains(have, want)) {
			t.Fatalf("%s:\n got %s\nwant %s", text, have, want)
		}
	}
	f("[]", "")
	f(`[{"domain": "d", "host": "10.0.0.1", "http": 80}]`, "10.0.0.1:80@d [worker] 10.0.0.1 80 0 [] 1  false;")
	f(`[{"id": "a", "domain": "d", "sub_domain": "worker,mgt", "host": "web.example.com.", "https": 443, "port_mapping": {"8281": 9, "1": 2}, "weight": 5, "zone": "z", "state": "draining"}]`,
		"a@d [mgt worker] web.example.com 0 443 [{1 2} {8281 9}] 5 z true;")
	f("", "it is empty; expected a JSON array")
	f("null", "it is null")
	f("{}", "line 1 column 2: found object; expected a JSON array")
	f("[\n{\"domain\": 5}]", `line 2 column`)
	f("[\n{\"domain\": 5}]", `found number in "domain"; expected a string`)
	f(`[{"http": "80"}]`, `found string in "http"; expected a whole number`)
	f("[{}\n,]", "line 2 column 2")
	f("[\n{\"id\": \"\\u1\"\n\n\n}]", "line 2 column 9: ")
	f("[{“id”: 1}]", "line 1 column 3: ")
	f("[\n{\"host\": \"htp\",\n\"htp\" : 1}]", `line 3 column 1: unknown field "htp"`)
	f("[\n 5]", "found number; expected a member")
	f("[{", "it ends too early")
	f("[] []", "line 1 column 4: ")
	f(`[{"hots": "x"}]`, `unknown field "hots"`)
	good := `{"domain": "d", "host": "10.0.0.1", "http": 80}`
	// Each error names the line, also far down.
	f("[\n"+good+",\n{\"domain\": \"d\",\n \"hots\": 1}]", `line 4 column 2: unknown field "hots"`)
	f("[\n"+good+",\n{\"domain\": \"d\",\n \"http\": \"80\"}]", `line 4 column`)
	f("[\n"+good+",\n\n  {\"domain\": \"d\", \"host\": \"10.0.0.2\", \"http\": 99999}]", `line 4: member 2 of the list: cannot use http "99999": expected`)
	f("[\n"+good+",\n"+good+"]", "line 3: member 2 of the list has the same id")
	f("[\n"+good+",\nnull]", "line 3 column 1: found null")
	f("[\n"+good+",\n[]]", "line 3 column")
	f("[\n"+good+",\n7]", "line 3 column")
	f("[\n"+good, "line 2 column 48: it ends too early")
	f("[\n"+good+"\n"+good+"]", "line 3 column")
	f("[\n"+good+",\n{\"port_mapping\": [1]}]", `found array in "port_mapping"; expected an object`)
	f("[\n"+good+",\n{\"port_mapping\": {\"80\": \"x\"}}]", "line 3 column")
	f("[{\"weight\": 1.5}]", `expected a whole number`)
	f("[{\"http\": 99999999999999999999}]", `expected a whole number`)
	f("\xff\xfd", "line 1 column")
	f("\xff\xfe[", "it is UTF-16, but is cut off")
	f("<html>", "line 1 column 1: invalid character '<'")
	one := func(more, want string) {
		t.Helper()
		f(`[{"domain": "d", "host": "10.0.0.1", "http": 80`+more+`}]`, want)
	}
	one(`, "weight": 0`, `cannot use weight "0"`)
	one(`, "weight": 1001`, `cannot use weight "1001"`)
	one(`, "https": 65536`, `cannot use https "65536"`)
	one(`, "port_mapping": {"01": 2}`, `cannot use port_mapping "01: 2"`)
	one(`, "state": "down"`, `expected up or draining`)
	one(`, "sub_domain": "a,a"`, `cannot use sub_domain "a,a"`)
	one(`, "id": "a b"`, `cannot use id "a b"`)
	f(`[{"domain": "d", "host": "10.0.0.1"}]`, "member 1 of the list: it has no port")
	f(`[{"domain": "d d", "host": "10.0.0.1", "http": 1}]`, `cannot use domain "d d"`)
	for _, host := range []string{"", "0.0.0.0", "224.0.0.1", "fe80::1%eth0", "10.0.0.1:80", "1.2.3", "a b"} {
		f(`[{"domain": "d", "host": "`+host+`", "http": 1}]`, "cannot use host")
	}
	f(`[{"domain": "d", "id": "a", "host": "10.0.0.1", "http": 1}, {"domain": "d", "id": "a", "host": "10.0.0.2", "http": 1}]`, `the same id "a" in domain "d" as member 1`)
}

func FuzzParseMembers(f *testing.F) {
	f.Add([]byte(`[{"id": "a", "domain": "d", "sub_domain": "w", "host": "h", "http": 1, "https": 2, "port_mapping": {"3": 4}, "weight": 5, "zone": "z", "state": "up"}]`))
	f.Add([]byte("[{},"))
	long := strings.Repeat("1", 5000)
	for _, member := range []string{`{"` + long + `": 1}`, `{"http": ` + long + `}`, `{"port_mapping": {"` + long + `": ""}}`} {
		f.Add([]byte("[" + member + "]"))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		members, err := parseMembers(data)
		if err != nil && len(err.Error()) > 4096 {
			t.Fatalf("message of %d bytes", len(err.Error()))
		}
		for _, m := range members {
			if m.ID == "" || m.Host == "" || len(announce.MemberPorts(&m)) == 0 || m.Weight < 1 || len(m.SubDomains) == 0 {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}
