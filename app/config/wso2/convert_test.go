package wso2

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"jetway/app/config"
	"jetway/test/harness"
)

// summary returns the routing of a configuration: a line for each cluster, with the
// hosts whose subdomains it also serves.
func summary(cfg *config.Config) string {
	var b strings.Builder
	for _, c := range cfg.Clusters {
		fmt.Fprintf(&b, "%s %s %s", c.Service, c.Key, c.TenantRanges)
		for i, h := range c.Hosts {
			if i+1 < len(c.Hosts) && c.Hosts[i+1] == "*."+h {
				b.WriteString(" " + h)
			} else if !strings.HasPrefix(h, "*.") {
				b.WriteString(" =" + h)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TestShapes converts files of each kind that was in use.
func TestShapes(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		data, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			t.Fatal(err)
		}
		r, err := Convert(Input{File: file, Data: data})
		if err != nil {
			t.Errorf("%s: %v", file, err)
		} else if got := summary(r.Config); got != want {
			t.Errorf("%s gives\n%swant\n%s", file, got, want)
		}
	}
	f("shipped.conf", `appserver acme.as1.domain/worker 1-100 as.example.com appserver.example.com
appserver acme.as2.domain/worker 101-200 as.example.com appserver.example.com
appserver acme.as3.domain/worker * as.example.com appserver.example.com
esb acme.esb.domain/worker * esb.example.com
`)
	f("overrides.conf", `shop acme.a.domain/worker 1-5 shop2.example.com
shop acme.b.domain/w1 7 shop.example.com store.example.com
shop acme.c.domain/blue 10-20 shop.example.com store.example.com
shop acme.c.domain/green 21-25 shop.example.com store.example.com
bus acme.bus.domain/mgt * bus.example.com mgt.shop.example.com
`)
	f("repeated.conf", `shop acme.shop.domain/mgt * mgt.shop.example.com
shop acme.shop.domain/worker * shop.example.com
`)
	f("elb/loadbalancer.conf", `shop acme.shop.domain/mgt * mgt.shop.example.com
shop acme.shop.domain/worker * shop.example.com
shop acme.jet.domain/worker 42 shop.example.com
`)
	f("environments.conf", `development acme.dev.domain/worker * dev.example.com
staging acme.staging.domain/worker * staging.example.com
production acme.production.domain/worker * example.com
`)
	f("stratos.conf", `app-server acme-cluster/worker 1-100,* =as.example.com =appserver.example.com
`)
	f("version1.xml", `acme.as.domain acme.as.domain/worker * as.example.com appserver.example.com
acme.esb.domain acme.esb.domain/worker * esb.example.com
`)
}

// TestOddFiles converts small files, each with something unusual. $domain is the beginning
// of a domain d for all tenants. Text without services is in a service s with host h.org.
func TestOddFiles(t *testing.T) {
	harness.Thorough(t)
	const one = "s d/worker * h.org\n"
	f := func(old, want string) {
		t.Helper()
		old = strings.ReplaceAll(old, "$domain", "d {\ntenant_range *;")
		if !strings.Contains(old, "services") {
			old = "services {\ns {\nhosts h.org;\ndomains {\n" + old + "\n}\n}\n}\n"
		}
		r, err := Convert(Input{File: "old", Data: []byte(old)})
		got := fmt.Sprint(err)
		if err == nil {
			got = summary(r.Config)
			for _, w := range r.Warnings {
				got += w.String() + "\n"
			}
		}
		if !strings.Contains("\n"+got, "\n"+want) {
			t.Errorf("%s\ngives\n%swant\n%s", old, got, want)
		}
	}
	// What the original could not read, but is clear.
	f("$domain\n} # end", one)
	f("$domain }", one)
	f("d { tenant_range *; }", one)
	f("services { s { hosts h.org; domains { d { tenant_range *; } } } }", one)
	f("services {\ns {\nhosts h.org;\ndomains {\nd {\ntenant_range *;\n}}}}", one)
	f("$domain\n;;\n}", one)
	f("\r\n\td\t{\r\n\ttenant_range\t*;\r\n}\r", one)
	f("d {\n}", one)
	f("d {\ntenant_range 9,1-5;\n}", "s d/worker 1-5,9 h.org\n")
	f("d {\ntenant_range 7,*;\n}", "s d/worker 7,* h.org\n")
	f("d {\ntenant_range 1 - 5;\n}", "s d/worker 1-5 h.org\n")

	// What it read in its own way.
	f("services {\ns {\nhosts h.org;\ndomains {\nd {\ntenant_range *;\n}\n}\n}\n", one) // the last brace is missing
	f("d {\nTenant_range 3;\n}", "s d/worker 3 h.org\n")
	f("d {\ntenant_range 3;\ntenant_range 4;\n}", "s d/worker 4 h.org\nold:7: \"tenant_range\" is there twice in this block, and only the last one counts")
	f("d {\ntenant_range 3; hosts x.org;\n}", "s d/worker 3 h.org\nold:6: the original did not read \"hosts x.org\"")
	f("$domain\n}\n$domain\n}", one)
	f("$domain\n}\nd {\ntenant_range *;\n}", one)
	f("$domain\nhosts a.org, b.org ,,c.org,a.org;\n}", "s d/worker * a.org b.org c.org\nold:7: the original did not serve \"b.org\", because of the space beside it")
	f("$domain\nhosts AS.Example.COM;\n}", "s d/worker * as.example.com\n")
	f("$domain\nhosts 10.0.0.1,localhost;\n}", "s d/worker * =10.0.0.1 localhost\n")
	f("$domain\nsub_domain __$default;\n}", one)
	f("$domain\nsub_domain mgt;\nw2 {\n}\n}", "s d/w2 * h.org\n")
	f("$domain\nblue {\ntenant_range 5;\n}\ngreen {\nhosts g.org;\n}\n}", "s d/blue 5 h.org\ns d/green * g.org\n")
	f("services {\ns {\nhosts h.org;\ntenant_range 8;\ndomains {\nd {\n}\n}\n}\n}", "s d/worker 8 h.org\n")
	f("$domain\npayload /mnt/${X}.zip;\n} # ä {}", one)

	f("$domain\npayload http://{host}:{port}/{a{b}};\n}", one)
	f("$domain\npayload {host};\n}", one)
	f("d {};", one)
	f("\ufeffservices {\rs {\rhosts h.org; # caf\xe9\rdomains {\rd {\r}\r}\r}\r}", one)
	stratos := func(clusters string) string {
		return "loadbalancer {\nservices {\ns {\nclusters {\n" + clusters + "m {\nhosts: m.org;\nmembers {\nx {\nip: 10.0.0.1;\nports {\nhttp {\nvalue: 1;\nproxy: 2;\n}}}}}}}}}"
	}
	cluster := func(name, hosts, ids string) string {
		return name + " {\nhosts: " + hosts + ";\ntenant-range: " + ids + ";\n}\n"
	}
	f(stratos(cluster("a", "h.org", "1-5")+cluster("b", "h.org", "6")), "s a/worker 1-5,* =h.org\ns b/worker 6 =h.org\n")
	f(stratos(cluster("a", "h.org", "1-5")+cluster("b", "h.org", "*")), `old:7: Stratos sent requests for "h.org" without a tenant to "a"; now they go to the domain with the range "*"`)
	f("loadbalancer {\ntopology-event-listener: true;\n}\n# services", "old:2: this file of Apache Stratos has no services: they came from its message broker")

	// What could change the routing.
	f("$domain\n} # }", `old:5: comments in the block "d" have a brace`)
	f("$domain\n# {\n}", `old:5: comments in the block "d" have a brace without its partner`)
	f("d { tenant_range 3;\n}", `old:5: the original did not read "tenant_range 3"; expected a line of its own`)
	f("d {\ntenant_range 3; hosts x.org; }", `old:6: the original did not read "hosts x.org; }"`)
	f("services {\ns {\nhosts h.org;\ndomains {", `old:4: the block "domains" has no end; expected a line with "}"`)
	f("$domain\n}\n}\n}\n}\n}", `old:11: "}" ends no block`)
	f("d {\ntenant_range 3\n}", `old:6: "tenant_range 3" has no end; expected ";" after a statement`)
	f("$domain\nhosts ;\n}", `old:7: "hosts" has no value`)
	f("$domain\nhosts ä.org;\n}", `old:7: "hosts ä.org" has characters that are not allowed`)
	f("$domain\nhosts ${HOST};\n}", `old:7: "${HOST}" is wrong for "hosts"`)
	f("$domain\nhosts h.org:8280;\n}", `old:7: "h.org:8280" is wrong for "hosts"; expected a host name without scheme and port`)
	f("$domain\n}\ne {\ntenant_range *;\n}", `old:9: domain "e" has the tenant range "*", but domain "d" at line 6 already has it`)
	f("d {\ntenant_range 1-5;\n}\ne {\ntenant_range 5-9;\n}", `old:9: the tenant range of domain "e" overlaps that of domain "d" at line 6: both include 5`)
	f("$domain\nmgt {\n}\nworker {\n}\n}", `old:3: host "h.org" belongs to d/worker of service "s", but at line 3 to d/mgt of service "s"`)
	f("$domain\n}\n$domain\nsub_domain worker;\n}", `old:8: key "worker" is defined twice, first at line 5`)
	f("services {\ns {\nhosts h.org;\ndomains {\n$domain\n}\n}\n}\nt {\nhosts h.org;\ndomains {\ne {\n}\n}\n}\n}", `old:11: host "h.org" belongs to e/worker of service "t", but at line 3 to d/worker of service "s"`)
	f("services {\ns {\nhosts h.org;\ndomains {\n$domain\n}\n}\n}\nt {\nhosts t.org;\ndomains {\nd {\n}\n}\n}\n}", "s d/worker * h.org\nt d/worker * t.org")
	f("d {\ntenant_range -3;\n}", `old:6: "-3" is wrong for "tenant_range"`)
	f("d {\ntenant_range 9-1;\n}", `old:6: "9-1" is wrong for "tenant_range": interval "9-1" ends before it begins`)
	f("$domain\nmin_app_instances two;\n}", `old:7: "two" is wrong for "min_app_instances"; expected a whole number`)
	f("$domain\ntenant_rnage 3;\n}", `old:7: key "tenant_rnage" is unknown; expected "tenant_range"`)
	f("services {\ndefaults {\nhosts h.org;\n}\n}", `old:3: "hosts" had no effect in defaults`)
	f("services {\ns {\nhosts h.org;\ndomains {\n}\n}\n}", `old:4: service "s" has no domain`)
	f("services {\ns {\nhosts h.org;\ncluster {\n}\n}\n}", `old:4: block "cluster" is unknown in a service; expected domains`)
	f("$domain\nhosts line 99 column 9;\n}", `old:7: "line 7" is wrong for "hosts"`)
	f("services {\ndefaults {\n}\ndefaults {\npayload x;\n}\n}", `old:4: block "defaults" is there twice, first at line 2`)
	f("loadbalancer {\n}\nservices {\n}\nloadbalancer {\ninstances 1;\n}", `old:5: block "loadbalancer" is there twice, first at line 1`)
	f("loadbalancer {\n}\n# services", `old:1: there is no block services`)
}

// TestGolden converts a configuration with the files of its servers.
func TestGolden(t *testing.T) {
	read := func(folder string) *Server {
		s, err := ReadServer(filepath.Join("testdata", folder))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	data, err := os.ReadFile("testdata/elb/loadbalancer.conf")
	if err != nil {
		t.Fatal(err)
	}
	f := func(golden, through string) {
		t.Helper()
		r, err := Convert(Input{File: "old", Data: data, Server: read("elb"), Members: []*Server{read("as1")}, Through: through})
		if err != nil {
			t.Fatal(err)
		}
		if os.Getenv("UPDATE_GOLDEN") != "" {
			if err := os.WriteFile(golden, []byte(r.Text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(golden)
		if err != nil {
			t.Fatal(err)
		}
		if r.Text != string(want) {
			t.Errorf("the result differs from %s; to accept it, run UPDATE_GOLDEN=1 go test ./app/config/wso2\n%s", golden, r.Text)
		}
		if strings.Contains(r.Text, "SECRET") {
			t.Errorf("%s has a secret", golden)
		}
		if _, err := config.Load(golden); err != nil {
			t.Errorf("the new file is invalid: %v", err)
		}
	}
	f("testdata/converted.conf", "")
	f("testdata/through.conf", "10.0.0.4")
}

// TestServers: what is known of the servers, and what of it is in the new file.
func TestEmptyFiles(t *testing.T) {
	for _, content := range []string{"", "\ufeff\r\n"} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "axis2.xml"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, ofServer := ReadServer(dir)
		_, ofBalancer := Convert(Input{File: "loadbalancer.xml", Data: []byte(content)})
		for _, err := range []error{ofServer, ofBalancer} {
			if !strings.Contains(fmt.Sprint(err), `.xml": it is empty`) {
				t.Errorf("%q: %v", content, err)
			}
		}
	}
}

func TestServers(t *testing.T) {
	f := func(want string, change func(in *Input)) {
		t.Helper()
		in := Input{File: "old", Data: []byte("services {\ns {\nhosts h.org;\ndomains {\nd {\ntenant_range 5;\n}\n}\n}\n}\n")}
		change(&in)
		r, err := Convert(in)
		got := fmt.Sprint(err)
		if err == nil {
			got = r.Text
		}
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %s", got, want)
		}
	}
	database := func(url string) func(*Input) {
		return func(in *Input) { in.Server = &Server{Database: &Database{url, "carbon"}} }
	}
	f(`sql: {driver: mysql, dsn: "carbon:${TENANTS_PASSWORD:-}@tcp(db:3306)/um"}`, database("jdbc:mysql://db/um?autoReconnect=true"))
	f(`sql: {driver: mysql, dsn: "carbon:${TENANTS_PASSWORD:-}@tcp(db:3307)/um"}`, database("jdbc:mariadb://db:3307/um"))
	f(`sql: {driver: postgres, dsn: "host=db port=5432 dbname=um user=carbon password='${TENANTS_PASSWORD:-}'"}`, database("jdbc:postgresql://db/um"))
	f("settings for TLS or a schema", database("jdbc:mysql://db/um?requireSSL=true"))
	f("settings for TLS or a schema", database("jdbc:postgresql://db/um?currentSchema=users"))
	f("SELECT UM_DOMAIN_NAME, UM_ID FROM UM_TENANT", database("jdbc:oracle:thin:@db:1521/um"))
	f("SELECT UM_DOMAIN_NAME, UM_ID FROM UM_TENANT", database("jdbc:h2:repository/database/WSO2CARBON_DB;DB_CLOSE_ON_EXIT=FALSE"))
	f("SELECT UM_DOMAIN_NAME, UM_ID FROM UM_TENANT", database("jdbc:mysql://db/${HOME}"))

	member := func(public uint16, https map[uint16]bool) func(*Input) {
		return func(in *Input) {
			in.HTTPS = https
			in.Members = []*Server{{File: "axis2.xml", Domain: "d", Host: "10.0.0.1", Listeners: []Listener{{"http", 9763, false}, {"https", 9443, true}}, Mappings: []PortMapping{{public, 9000}}}}
		}
	}
	f(`- {name: http, address: ":8280", public_port: 80}`, member(80, nil))
	f(`#- {name: https, address: ":8243", public_port: 443, tls:`, member(443, nil))
	f(`axis2.xml: clients use port 8281, but no file says whether with HTTP or HTTPS; expected --port 8281=http or --port 8281=https`, member(8281, nil))
	f(`    - {name: port8281, address: ":8281"}`, member(8281, map[uint16]bool{8281: false}))
	f(`    #- {name: port8244, address: ":8244", tls:`, member(8244, map[uint16]bool{8244: true}))
	f(`- {domain: d, host: "10.0.0.1", http: 9763, https: 9443, port_mapping: {80: 9000}}`, member(80, nil))
	f(`axis2.xml: clustering does not have the address of this server`, func(in *Input) { in.Members = []*Server{{File: "axis2.xml", Domain: "d"}} })
	f(`axis2.xml: clustering has no parameter domain`, func(in *Input) { in.Members = []*Server{{File: "axis2.xml", Host: "h"}} })
	f(`- {id: old, domain: d, sub_domain: "worker", host: elb, http: 8280, https: 8243}`, func(in *Input) { in.Through = "elb" })
}

// hostile returns files of this size that take long to read.
func hostile(size int) map[string]string {
	fill := func(before, part, after string) string {
		return before + strings.Repeat(part, (size-len(before)-len(after))/len(part)) + after
	}
	domains := func(from string) string {
		var b strings.Builder
		b.WriteString("services {\ns {\n" + from + "domains {\n")
		for i := 0; b.Len() < size-100 && i < blocksMax-3 && i < size/256; i++ {
			fmt.Fprintf(&b, "d%d {\ntenant_range %d;\n}\n", i, i+1)
		}
		return b.String() + "}\n}\n}\n"
	}
	var hosts strings.Builder
	for i := 0; hosts.Len() < size/2; i++ {
		fmt.Fprintf(&hosts, "h%d.org,", i)
	}
	return map[string]string{
		"lines":      fill("services {", "\n", ""),
		"braces":     fill("services {\n", "{", ""),
		"ends":       fill("services {\n", "}\n", ""),
		"blocks":     fill("services {\n", "a {\n}\n", "}\n"),
		"statements": fill("services {\ndefaults {\n", "payload x;\n", "}\n}\n"),
		"unknown":    fill("services {\ndefaults {\n", "x y;\n", "}\n}\n"),
		"one line":   fill("services { defaults { ", "payload x; ", "} }"),
		"ranges":     fill("services {\ns {\nhosts h.org;\ndomains {\nd {\ntenant_range 1", ",1", ";\n}\n}\n}\n}\n"),
		"hosts":      fill("services {\ns {\nhosts h.org", ",a.b", ";\ndomains {\nd {\n}\n}\n}\n}\n"),
		"text":       fill("services {\n", "x", ""),
		"comment":    fill("services { #", "{", ""),
		"domains":    domains("hosts h.org;\n"),
		"both":       domains("hosts " + hosts.String() + "h.org;\n"),
		"XML":        fill("<loadBalancerConfig>", "<service>", ""),
	}
}

// TestHostileFiles: four times the file needs about four times the memory and time, and the
// converter adds little time to that in which Jetway reads the new file.
func TestHostileFiles(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	size, runs := 20_000, 1
	if harness.Long() {
		size, runs = fileSizeMax, 5
	}
	cost := func(f func()) (best time.Duration, bytes uint64) {
		best = time.Hour
		for range runs {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			start := cpuTime(t)
			f()
			best = min(best, cpuTime(t)-start)
			runtime.ReadMemStats(&after)
			bytes = after.TotalAlloc - before.TotalAlloc
		}
		return best, bytes
	}
	quarters := hostile(size / 4)
	for name, text := range hostile(size) {
		quarter, quarterBytes := cost(func() { Convert(Input{File: "old", Data: []byte(quarters[name])}) })
		whole, bytes := cost(func() { Convert(Input{File: "old", Data: []byte(text)}) })
		var converted string // also one that Jetway reads only to refuse it
		if c, err := translate(Input{File: "old", Data: []byte(text)}); err == nil {
			converted = c.newFile()
		}
		reading, _ := cost(func() { config.Parse("new", []byte(converted), nil) })
		t.Logf("%-10s %v and %d bytes, a quarter %v and %d bytes, the new file %v", name, whole, bytes, quarter, quarterBytes, reading)
		if bytes > 8*quarterBytes || harness.Long() && (whole > 8*quarter+20*time.Millisecond || whole-reading > 100*time.Millisecond) {
			t.Errorf("%s cost too much", name)
		}
	}
}

// cpuTime returns the CPU time of this process, to which other processes add little.
func cpuTime(t *testing.T) time.Duration {
	t.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func FuzzConvert(f *testing.F) {
	files, err := filepath.Glob("testdata/*.*")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	for _, size := range []int{yamlKeyMax, yamlKeyMax + 1} {
		f.Add([]byte("loadbalancer {\n}\nservices {\n" + strings.Repeat("a", size) + " {\nhosts a.test;\ndomains {\nd {\ntenant_range *;\n}\n}\n}\n}\n"))
	}
	f.Add([]byte("loadbalancer {\nservices {\napp {\nclusters {\nc {\nhosts: a.test;\nmembers {\nm {\nip: 10.0.0.1;\nports {\n* https {\nvalue: 8080;\nproxy: 80;\n" +
		strings.Repeat("}\n", 9)))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := Convert(Input{File: "old", Data: data})
		if err == nil && (r.Config == nil || r.Text == "") || err != nil && strings.Contains(err.Error(), "YAML") {
			t.Fatalf("the new file is invalid: %v", err)
		}
	})
}
