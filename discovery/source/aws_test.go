package source

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/discoverytest"
	"jetway/internal/aws"
	"jetway/test/harness"
)

// awsText describes what a source has found in one line.
func awsText(found discovery.Found) string {
	var all []string
	for _, m := range found.Members {
		text := fmt.Sprintf("%s=%s/%v %s:%d", m.ID, m.Domain, m.SubDomains, m.Host, m.HTTP)
		if m.Draining {
			text += " draining"
		}
		all = append(all, text)
	}
	for _, r := range found.Rejected {
		all = append(all, r.Name+": "+r.Reason)
	}
	return strings.Join(all, "; ")
}

// TestAWSTags: tags of an instance say what the member is, and the configuration says
// the rest.
func TestAWSTags(t *testing.T) {
	a := &AWS{Defaults: balancer.Member{Domain: "d1", SubDomains: []string{"worker"}, HTTP: 80, Weight: 1}}
	f := func(want string, tags ...string) {
		t.Helper()
		i := awsInstance{ID: "i-1", State: "running", Address: "10.0.0.1", Zone: "eu-1a"}
		for _, tag := range tags {
			key, value, _ := strings.Cut(tag, "=")
			i.Tags = append(i.Tags, awsTag{key, value})
		}
		if got := awsText(a.members([]awsInstance{i}, &awsGroups{})); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	f("i-1=d1/[worker] 10.0.0.1:80")
	f("i-1=d2/[mgt worker] 10.0.0.1:81", "jetway:domain=d2", "jetway:sub_domain=worker,mgt", "jetway:http=81", "Name=web", "http=9")
	f("w1=d1/[mgt] 10.0.0.1:80 draining", "jetway:state=draining", "jetway:id=w1", "jetway:subDomain=mgt")
	f(`i-1: cannot use tag jetway:http with value "x": expected a port, 1..65535`, "jetway:http=x")
	f(`i-1: cannot use tag "Domain": expected the name "domain"`, "jetway:Domain=d2")
	a.Defaults.HTTP = 0
	f("i-1: it has no port; set its tag jetway:http or jetway:https, or http or https in membership.aws")
	f("i-1=d1/[worker] 10.0.0.1:0", "jetway:port.mapping.8280=9763")
	a.Defaults.Domain = ""
	f("i-1: it has no domain; set its tag jetway:domain, or domain in membership.aws", "jetway:http=80")

	full := awsInstance{ID: "i-2", State: "running", IPv6: "fd00::1", Zone: "eu-1a"}
	a.Defaults = balancer.Member{Domain: "d1", SubDomains: []string{"worker"}, HTTPS: 443, Weight: 3, Ports: []balancer.PortMapping{{PublicPort: 8280, MemberPort: 9763}}}
	m, err := a.member(&full)
	if got := fmt.Sprintf("%s %s %d %d %v %s", m.Source, m.Host, m.HTTPS, m.Weight, m.Ports, m.Zone); err != nil || got != "aws fd00::1 443 3 [{8280 9763}] eu-1a" {
		t.Errorf("%s, %v", got, err)
	}
}

// TestAWSInstances: instances that end leave at once. Those that are only missing in a
// list stay for a minute.
func TestAWSInstances(t *testing.T) {
	a := &AWS{Defaults: balancer.Member{Domain: "d", SubDomains: []string{"w"}, HTTP: 80}}
	known, now := &awsInstances{}, time.Now()
	f := func(after time.Duration, list, want string) {
		t.Helper()
		now = now.Add(after)
		var instances []awsInstance
		for text := range strings.FieldsSeq(list) {
			part := strings.Split(text, "/")
			instances = append(instances, awsInstance{ID: part[0], State: part[1], Address: part[2]})
		}
		var got []string
		for _, m := range a.members(known.update(instances, now), &awsGroups{}).Members {
			got = append(got, m.ID)
			if m.Draining {
				got[len(got)-1] += "-draining"
			}
		}
		if g := strings.Join(got, " "); g != want {
			t.Fatalf("%s: %q, want %q", list, g, want)
		}
	}
	f(0, "a/running/10.0.0.1 b/running/10.0.0.2 c/pending/10.0.0.3", "a b")
	f(0, "a/shutting-down/10.0.0.1 b/stopping/10.0.0.2 c/running/10.0.0.3", "a-draining b-draining c")
	f(0, "a/terminated/ b/stopped/10.0.0.2 c/running/10.0.0.3 d/running/10.0.0.4", "c d")
	f(time.Hour, "c/running/10.0.0.3", "c d")
	f(59*time.Second, "c/running/10.0.0.3", "c d")
	f(time.Second, "c/running/10.0.0.3", "c")
	f(0, "e/running/10.0.0.3", "e") // it has the address of c
	if len(known.byID) != 1 || known.allEnded() {
		t.Errorf("%+v", known)
	}
	f(0, "e/terminated/", "")
	f(time.Hour, "", "")
	f(time.Hour, "", "")
	if len(known.byID) != 0 || !known.allEnded() {
		t.Errorf("%+v", known)
	}
}

// TestMissingIPv6Instance: an instance without an IPv4 address also stays for a while when it
// is missing in a list.
func TestMissingIPv6Instance(t *testing.T) {
	known, now := &awsInstances{}, time.Now()
	a, b := awsInstance{ID: "a", State: awsRunning, IPv6: "fd00::1"}, awsInstance{ID: "b", State: awsRunning, IPv6: "fd00::2"}
	known.update([]awsInstance{a, b}, now)
	if left := known.update([]awsInstance{a}, now.Add(time.Second)); len(left) != 2 {
		t.Errorf("%+v", left)
	}
}

// TestAWSList: the instances are selected by AWS and come in pages.
func TestAWSList(t *testing.T) {
	fake := harness.StartAWS(t)
	fake.Use(t)
	var instances []harness.AWSInstance
	fake.PageMax = 2
	for i := range 5 {
		instances = append(instances, harness.AWSInstance{ID: fmt.Sprint("i-", i), State: "running", Address: "10.0.0.1", Group: "sg-1", Tags: map[string]string{"jetway:domain": "d", "app": "<&>"}})
	}
	instances = append(instances, harness.AWSInstance{ID: "i-other", Group: "sg-2", Tags: map[string]string{"app": "x"}})
	fake.Set(instances...)
	f := func(a AWS, want, requests int) {
		t.Helper()
		a.Account = aws.Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "secret"}
		before := len(fake.Requests())
		list, err := a.list(t.Context(), aws.NewClient(a.Account), &awsInstances{})
		if sent := len(fake.Requests()) - before; err != nil || len(list) != want || sent != requests {
			t.Errorf("%+v: %d instances in %d requests, %v; want %d in %d", a, len(list), sent, err, want, requests)
		}
	}
	f(AWS{}, 5, 3)
	f(AWS{TagKey: "app"}, 6, 3)
	f(AWS{TagKey: "app", TagValue: "<&>"}, 5, 3)
	f(AWS{TagKey: "app", SecurityGroup: "sg-2"}, 1, 1)
	f(AWS{SecurityGroup: "sg-3"}, 0, 1)
}

// TestAWSWithoutAutoScaling: members are found although the API of Auto Scaling cannot be
// reached, for example from a subnet that only has an endpoint for EC2.
func TestAWSWithoutAutoScaling(t *testing.T) {
	fake := harness.StartAWS(t)
	for _, v := range append(fake.Env(), "AWS_ENDPOINT_URL_AUTO_SCALING=http://127.0.0.1:0") {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
	fake.Set(harness.AWSInstance{ID: "i-1", State: "running", Address: "10.0.0.1", Tags: map[string]string{"jetway:domain": "d", "jetway:http": "80", harness.AWSGroupTag: "web"}})
	a := AWS{Name: "cloud", Account: aws.Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "secret"}}
	client, known := aws.NewClient(a.Account), &awsInstances{}
	found := a.find(t.Context(), client, known)
	if found.Err != nil || len(found.Members) != 1 || len(found.Warnings) != 1 || !strings.Contains(found.Warnings[0], "cannot drain members before Auto Scaling ends them") {
		t.Errorf("%+v", found)
	}
	if found = a.find(t.Context(), client, known); found.Zone != "eu-test-1a" {
		t.Errorf("this load balancer is in zone %q", found.Zone)
	}
}

// TestAWSLifecycle: an instance of a group serves only while the group says that it is in service.
// Without an answer of the group, nothing changes.
func TestAWSLifecycle(t *testing.T) {
	fake := harness.StartAWS(t)
	fake.Use(t)
	a := AWS{Defaults: balancer.Member{HTTP: 80}}
	client, known := aws.NewClient(aws.Config{}), &awsInstances{}
	f := func(problem, states, want string) {
		t.Helper()
		var all []harness.AWSInstance
		for i, state := range strings.Fields(states) {
			all = append(all, harness.AWSInstance{ID: string(rune('a' + i)), State: "running", Address: fmt.Sprint("10.0.0.", i+1), Lifecycle: state,
				Tags: map[string]string{"jetway:domain": "d", harness.AWSGroupTag: fmt.Sprint("g", i%2)}})
		}
		fake.Set(all...)
		fake.FailGroups(problem)
		found := a.find(t.Context(), client, known)
		have := ""
		for _, m := range found.Members {
			have += m.ID + map[bool]string{true: "- ", false: " "}[m.Draining]
		}
		if found.Err != nil {
			have = "error"
		}
		if strings.TrimSpace(have) != want {
			t.Errorf("%s: %q, %v; want %q", states, have, found.Err, want)
		}
	}
	fake.PageMax = 1
	f("", "", "error") // it can be the wrong account
	fake.SetGroup("g0", harness.AWSGroup{Tags: map[string]string{"jetway:domain": "d"}})
	f("", "", "")
	f("InternalFailure", "InService Pending:Wait", "error")
	f("", "InService Pending:Wait Warmed:Running ReplacingRootVolume:Wait Terminating:Wait Standby InService", "a d- e- f- g")
	f("InternalFailure", "Standby InService Warmed:Running InService InService InService InService InService", "a d- e- f- g")
	f("AccessDenied", "Standby InService Warmed:Running InService InService InService InService InService", "a d- e- f- g h")
	f("", "Warmed:Pending InService Warmed:Running InService InService Pending InService", "a- b d e g")
}

func FuzzAWSPage(f *testing.F) {
	f.Add([]byte("<R><reservationSet><item><instancesSet><item><instanceId>i-1</instanceId><instanceState><name>running</name></instanceState>" +
		"<privateIpAddress>10.0.0.1</privateIpAddress><tagSet><item><key>jetway:domain</key><value>d</value></item></tagSet></item></instancesSet></item></reservationSet><nextToken>n</nextToken></R>"))
	f.Add([]byte("</reservationSet><reservationSet>"))
	f.Fuzz(func(t *testing.T, response []byte) {
		pages := map[[sha256.Size]byte][]awsInstance{}
		list, next, err := parseAWSPage(response, nil, pages)
		again, nextAgain, errAgain := parseAWSPage(response, pages, map[[sha256.Size]byte][]awsInstance{})
		if len(list) != len(again) || next != nextAgain || (err == nil) != (errAgain == nil) {
			t.Fatalf("%v %q %v, and again %v %q %v", list, next, err, again, nextAgain, errAgain)
		}
		a := AWS{Defaults: balancer.Member{HTTP: 80}}
		for _, m := range a.members((&awsInstances{}).update(list, time.Now()), &awsGroups{}).Members {
			if m.ID == "" || m.Domain == "" || m.Host == "" || m.Weight < 1 || len(m.SubDomains) == 0 {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}

// TestPollerWaits: after a failure the next attempt is sooner, but later if AWS accepts
// no more requests.
func TestPollerWaits(t *testing.T) {
	f := func(err error, low, high time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			p := poller{source: &AWS{Name: "cloud"}, interval: time.Minute, log: zerolog.Nop()}
			begun, lists := time.Now(), 0
			p.run(ctx, func(discovery.Found) {
				if lists++; lists == 4 {
					stop()
				}
			}, func() discovery.Found { return discovery.Found{Err: err} })
			if took := time.Since(begun); took < low || took > high {
				t.Errorf("%v: 4 lists in %v, want %v to %v", err, took, low, high)
			}
		})
	}
	f(nil, 135*time.Second, 225*time.Second)
	f(errors.New("test"), 5*time.Second, 9*time.Second)                           // after about 1, 2 and 4 s
	f(&aws.Error{Code: "RequestLimitExceeded"}, 495*time.Second, 825*time.Second) // after about 2, 4 and 5 minutes
}

// TestAWSManyMembers measures what 2,000 members cost, in the long form.
func TestAWSManyMembers(t *testing.T) {
	harness.Thorough(t)
	members := harness.Scale(20, 2000)
	fake := harness.StartAWS(t)
	fake.Use(t)
	instances := make([]harness.AWSInstance, members)
	for i := range instances {
		instances[i] = harness.AWSInstance{ID: fmt.Sprintf("i-%017d", i), State: "running", Address: fmt.Sprintf("10.0.%d.%d", i/250, 1+i%250),
			Tags: map[string]string{"jetway:domain": fmt.Sprint("d", i%10), "jetway:http": "9763", "jetway:port.mapping.8280": "9763", "Name": "web", "aws:autoscaling:groupName": "web"}}
	}
	fake.Set(instances...)
	router := discoverytest.Router(t)
	m := discovery.NewMembership(router, discovery.DNSConfig{}, zerolog.Nop())
	a := &AWS{Name: "d", Interval: time.Second, Account: aws.Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "secret"},
		Defaults: balancer.Member{SubDomains: []string{"worker"}, Weight: 1}}
	m.Configure(discovery.DNSConfig{}, []discovery.Source{a})
	memory := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	before := memory()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- m.Run(ctx) }()
	harness.Eventually(t, "all members are known", func() bool { return len(router.Table().Upstreams()) == members })
	t.Logf("%d members: %d KiB", members, (memory()-before)>>10)
	stop()
	<-ended
	m.Configure(discovery.DNSConfig{}, nil)

	const rounds = 10
	var list, build time.Duration
	client, known := aws.NewClient(a.Account), &awsInstances{}
	at, used := time.Now(), discoverytest.CPUTime()
	for range rounds {
		if found := a.find(t.Context(), client, known); len(found.Members) != members {
			t.Fatalf("%d members: %v", len(found.Members), found.Err)
		}
	}
	t.Logf("a list without a change takes %v, with the fake %v of CPU", time.Since(at)/rounds, (discoverytest.CPUTime()-used)/rounds)
	used = discoverytest.CPUTime()
	for i := range rounds { // one instance leaves, and comes back
		fake.Set(instances[i%2:]...)
		at := time.Now()
		found := a.find(t.Context(), client, &awsInstances{})
		list += time.Since(at)
		at = time.Now()
		m.SetStatic(found.Members)
		build += time.Since(at)
		if n := len(router.Table().Upstreams()); n != members-i%2 {
			t.Fatalf("%d members: %v", n, found.Err)
		}
	}
	t.Logf("a list takes %v, a new table %v, both with the fake %v of CPU", list/rounds, build/rounds, (discoverytest.CPUTime()-used)/rounds)
}
