package driver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"jetway/internal/aws"
	"jetway/test/harness"
)

// TestAWSDriver changes the size of an Auto Scaling group.
func TestAWSDriver(t *testing.T) {
	fake := harness.StartAWS(t)
	fake.Use(t)
	fake.SetGroup("web", harness.AWSGroup{Max: 5, Desired: 1})
	d := &awsDriver{cfg: AWSConfig{Group: "web"}, client: aws.NewClient(aws.Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "secret"})}
	f := func(what string, err error, desired int, want ...string) {
		t.Helper()
		g, ids := fake.Group("web")
		if err != nil || g.Desired != desired || !slices.Equal(ids, want) {
			t.Fatalf("%s: %v, desired %d, instances %v; want %d, %v", what, err, g.Desired, ids, desired, want)
		}
		for _, id := range ids {
			if g.Unprotected[id] {
				t.Fatalf("%s: %s is not protected", what, id)
			}
		}
	}
	stop := func(sequence uint64, change func(o *Order)) error {
		o := NewOrder(testKey(), ActionStop, sequence)
		change(&o)
		return d.Stop(t.Context(), o)
	}
	_, err := d.Start(t.Context(), startOrder(1, 2))
	f("start", err, 3, "i-web1", "i-web2", "i-web3")
	_, err = d.Start(t.Context(), startOrder(1, 2))
	f("the same start again", err, 3, "i-web1", "i-web2", "i-web3")
	stopFirst := func(o *Order) { o.Member = "i-web1" }
	f("stop", stop(2, stopFirst), 2, "i-web2", "i-web3")
	f("the same stop again", stop(2, stopFirst), 2, "i-web2", "i-web3")
	_, err = d.Start(t.Context(), startOrder(3, 2))
	f("start", err, 4, "i-web2", "i-web3", "i-web4", "i-web5")
	f("stop of what did not join", stop(4, func(o *Order) { o.FailedStart, o.Count, o.Joined = "as.d/worker/3", 1, []string{"i-web4"} }), 3, "i-web2", "i-web3", "i-web4")
	if _, err = d.Start(t.Context(), startOrder(5, 3)); err == nil || errors.Is(err, ErrUnconfirmed) || !strings.Contains(err.Error(), "the maximum size of Auto Scaling group \"web\" is 5") {
		t.Errorf("%v", err)
	}
	fake.Fail("Throttling")
	if _, err = d.Start(t.Context(), startOrder(6, 1)); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("%v", err)
	}
	fake.Fail("AccessDenied")
	if _, err = d.Start(t.Context(), startOrder(6, 1)); err == nil || errors.Is(err, ErrUnconfirmed) || !strings.Contains(err.Error(), "autoscaling:DescribeAutoScalingGroups") {
		t.Errorf("%v", err)
	}
	fake.Fail("")
	d.cfg.Group = "nobody"
	if _, err = d.Start(t.Context(), startOrder(6, 1)); err == nil || !strings.Contains(err.Error(), `no Auto Scaling group "nobody" in region eu-test-1`) {
		t.Errorf("%v", err)
	}

	// Members that are not from membership.aws have other IDs.
	d.cfg.Group = "web"
	if err = stop(7, func(o *Order) { o.Member = "w1" }); !errors.Is(err, ErrNotStartedByDriver) {
		t.Errorf("stop of another member: %v", err)
	}
	_, err = d.Start(t.Context(), startOrder(8, 1))
	f("start", err, 4, "i-web2", "i-web3", "i-web4", "i-web6")
	if err = stop(9, func(o *Order) { o.FailedStart, o.Count, o.Joined = "as.d/worker/8", 1, []string{"w1"} }); !errors.Is(err, ErrNotStartedByDriver) {
		t.Errorf("stop of what did not join, if the others are unknown: %v", err)
	}

	// AWS could not start one instance, and is about to replace another.
	fake.SetGroup("few", harness.AWSGroup{Max: 5, Desired: 3, Protected: true})
	fake.Set(harness.AWSInstance{ID: "i-few1", State: "running", Tags: map[string]string{harness.AWSGroupTag: "few"}},
		harness.AWSInstance{ID: "i-other", State: "running"}, harness.AWSInstance{ID: "i-ended", State: "terminated"})
	d.cfg.Group = "few"
	err = stop(10, func(o *Order) { o.FailedStart, o.Count = "as.d/worker/9", 1 })
	if g, _ := fake.Group("few"); err != nil || g.Desired != 2 {
		t.Errorf("%v, desired capacity %d; want 2", err, g.Desired)
	}
	if err = stop(11, func(o *Order) { o.Member = "i-other" }); !errors.Is(err, ErrNotStartedByDriver) {
		t.Errorf("stop of an instance outside the group: %v", err)
	}
	if err = stop(12, func(o *Order) { o.Member = "i-ended" }); err != nil {
		t.Errorf("stop of an instance that has ended: %v", err)
	}
}

// TestAWSWeights: the size of a group can be in other units than instances.
func TestAWSWeights(t *testing.T) {
	harness.Thorough(t)
	f := func(g harness.AWSGroup, want string) {
		t.Helper()
		fake := harness.StartAWS(t)
		fake.Use(t)
		g.Max = 100
		fake.SetGroup("web", g)
		d := &awsDriver{cfg: AWSConfig{Group: "web"}, client: aws.NewClient(aws.Config{})}
		_, err := d.Start(t.Context(), startOrder(1, 3))
		g, started := fake.Group("web")
		if err == nil {
			o := NewOrder(testKey(), ActionStop, 2)
			o.FailedStart, o.Count = startOrder(1, 3).ID, 2
			err = d.Stop(t.Context(), o)
		}
		after, left := fake.Group("web")
		if have := fmt.Sprintf("%d=%d, %d=%d %v", len(started), g.Desired, len(left), after.Desired, err); !strings.HasPrefix(have, want) {
			t.Errorf("%s, want %s", have, want)
		}
	}
	types := func(a, b int) string {
		return fmt.Sprintf("<MixedInstancesPolicy><LaunchTemplate><Overrides><member><WeightedCapacity>%d</WeightedCapacity></member><member><WeightedCapacity>%d</WeightedCapacity></member></Overrides></LaunchTemplate></MixedInstancesPolicy>", a, b)
	}
	f(harness.AWSGroup{Desired: 8, Weight: 4}, "5=20, 3=12 <nil>")
	f(harness.AWSGroup{Desired: 7, Weight: 4}, "5=20, 3=12 <nil>")
	f(harness.AWSGroup{Weight: 4, More: types(4, 4)}, "3=12, 1=4 <nil>")
	f(harness.AWSGroup{Desired: 8, Weight: 4, More: types(4, 2)}, `2=8, 2=8 cannot start members in Auto Scaling group "web": its instance types have different weights`)
	f(harness.AWSGroup{Desired: 8, Weight: 4, More: "<DesiredCapacityType>vcpu</DesiredCapacityType>"}, `2=8, 2=8 cannot start members in Auto Scaling group "web": its size is in vcpu`)
}

func TestAWSOverlappingOrders(t *testing.T) {
	fake := harness.StartAWS(t)
	fake.Use(t)
	fake.SetGroup("web", harness.AWSGroup{Min: 5, Max: 8, Desired: 1})
	d := &awsDriver{cfg: AWSConfig{Group: "web"}, client: aws.NewClient(aws.Config{})}
	f := func(what string, sequence uint64, count, desired int) {
		t.Helper()
		o := startOrder(sequence, count)
		o.MembersMax = 8
		_, err := d.Start(t.Context(), o)
		if g, _ := fake.Group("web"); err != nil || g.Desired != desired {
			t.Errorf("%s: %v, desired capacity %d; want %d", what, err, g.Desired, desired)
		}
	}
	f("the first start", 1, 4, 5)
	stop := NewOrder(testKey(), ActionStop, 2)
	stop.Member = "i-web1"
	err := d.Stop(t.Context(), stop)
	if g, _ := fake.Group("web"); err == nil || g.Unprotected["i-web1"] {
		t.Errorf("a refused stop: %v, unprotected: %v", err, g.Unprotected)
	}
	f("the next start", 3, 1, 6)
	f("the first start again", 1, 4, 6)
	f("up to the maximum", 4, 2, 8)
	f("for an instance that AWS replaces", 5, 1, 8)
}

// TestAWSRepeats: other orders come between an order that has failed and its repeat.
func TestAWSRepeats(t *testing.T) {
	harness.Thorough(t)
	fake := harness.StartAWS(t)
	fake.Use(t)
	var d *awsDriver
	begin := func(isStuck bool) {
		fake.Set()
		fake.SetGroup("web", harness.AWSGroup{Max: 9, IsStuck: isStuck})
		d = &awsDriver{cfg: AWSConfig{Group: "web"}, client: aws.NewClient(aws.Config{})}
	}
	start := func(sequence uint64, count int) error {
		_, err := d.Start(t.Context(), startOrder(sequence, count))
		return err
	}
	stopRest := func(of uint64, count int, joined ...string) error {
		o := NewOrder(testKey(), ActionStop, 100+of)
		o.FailedStart, o.Count, o.Joined = startOrder(of, 1).ID, count, joined
		return d.Stop(t.Context(), o)
	}
	want := func(desired int, errs ...error) {
		t.Helper()
		if g, _ := fake.Group("web"); g.Desired != desired || errors.Join(errs...) != nil {
			t.Fatalf("desired capacity %d, want %d; %v", g.Desired, desired, errs)
		}
	}
	for _, executes := range []bool{false, true} {
		lose := func(action string, order func() error) {
			t.Helper()
			fake.Lose(action, executes)
			if err := order(); !errors.Is(err, ErrUnconfirmed) {
				t.Fatalf("%s: %v", action, err)
			}
		}
		begin(false)
		lose("SetDesiredCapacity", func() error { return start(1, 2) })
		want(3, start(2, 1), start(1, 2), start(1, 2))

		begin(false)
		lose("SetDesiredCapacity", func() error { return start(1, 2) })
		want(1, start(2, 1), stopRest(1, 2))

		for action, isStuck := range map[string]bool{"SetDesiredCapacity": true, "TerminateInstanceInAutoScalingGroup": false} {
			begin(isStuck)
			want(2, start(1, 2))
			lose(action, func() error { return stopRest(1, 2) })
			want(3, start(2, 3), stopRest(1, 2), stopRest(1, 2))
		}
	}

	begin(true) // all instances get the tag of the last start
	want(4, start(1, 2), start(2, 1), start(3, 1))
	fake.Launch("web")
	d = &awsDriver{cfg: d.cfg, client: d.client} // as after a restart
	want(1, stopRest(1, 1, "i-web1"), stopRest(2, 1, "i-web1"), stopRest(3, 1, "i-web1"))
	if _, ids := fake.Group("web"); !slices.Equal(ids, []string{"i-web1"}) {
		t.Errorf("running: %v", ids)
	}

	begin(false) // the member of the second start has counted for the first, and another one joins during the stop
	want(3, start(1, 1), start(2, 2))
	o := NewOrder(testKey(), ActionStop, 3)
	o.FailedStart, o.Count, o.Joined, o.HasJoined = startOrder(2, 1).ID, 2, []string{"i-web2"}, func(id string) bool { return id == "i-web3" }
	want(2, d.Stop(t.Context(), o))
	if _, ids := fake.Group("web"); !slices.Equal(ids, []string{"i-web2", "i-web3"}) {
		t.Errorf("running: %v", ids)
	}

	fake.Fail("ExpiredToken")
	if err := start(4, 1); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("with a token that has just expired: %v", err)
	}
}
