package harness

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// AWSGroup is an Auto Scaling group.
type AWSGroup struct {
	Min, Max, Desired int
	Weight            int         // units of capacity of each instance; 0: the group counts instances
	More              string      // other elements of its description
	Template          AWSInstance // of new instances
	Protected         bool        // new instances are protected from scale-in
	Tags              map[string]string
	Unprotected       map[string]bool // instances by ID
	IsStuck           bool            // it starts no instance until Launch
	launched          int
}

// SetGroup adds an Auto Scaling group, or replaces it. The fake starts its instances when
// the desired capacity changes.
func (a *AWS) SetGroup(name string, g AWSGroup) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.groups == nil {
		a.groups = map[string]*AWSGroup{}
	}
	tags := g.Tags
	g.Tags, g.Unprotected = map[string]string{}, map[string]bool{}
	maps.Copy(g.Tags, tags)
	a.groups[name] = &g
	a.launchLocked(name, &g)
}

// Launch starts the instances that a stuck group lacks.
func (a *AWS) Launch(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	g := a.groups[name]
	g.IsStuck = false
	a.launchLocked(name, g)
}

// Group returns the state of a group, and the IDs of its running instances.
func (a *AWS) Group(name string) (g AWSGroup, ids []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, i := range a.runningLocked(name) {
		ids = append(ids, i.ID)
	}
	return *a.groups[name], ids
}

func (a *AWS) runningLocked(group string) (running []*AWSInstance) {
	for i := range a.instances {
		if a.instances[i].Tags[AWSGroupTag] == group && a.instances[i].State == "running" {
			running = append(running, &a.instances[i])
		}
	}
	return running
}

func (a *AWS) launchLocked(name string, g *AWSGroup) {
	for !g.IsStuck && len(a.runningLocked(name))*max(g.Weight, 1) < g.Desired {
		g.launched++
		i := g.Template
		i.ID, i.State, i.Tags = fmt.Sprintf("i-%s%d", name, g.launched), "running", map[string]string{AWSGroupTag: name}
		maps.Copy(i.Tags, g.Template.Tags)
		maps.Copy(i.Tags, g.Tags)
		g.Unprotected[i.ID] = !g.Protected
		a.instances = append(a.instances, i)
	}
}

// serveGroupsLocked executes an action of Auto Scaling.
func (a *AWS) serveGroupsLocked(w http.ResponseWriter, form url.Values) {
	action := form.Get("Action")
	name := cmp.Or(form.Get("AutoScalingGroupName"), form.Get("Tags.member.1.ResourceId"))
	number := func(key string) int { n, _ := strconv.Atoi(form.Get(key)); return n }
	id := form.Get("InstanceId")
	for group := range a.groups {
		for _, i := range a.runningLocked(group) {
			if i.ID == id {
				name = group
			}
		}
	}
	g := a.groups[name]
	if g == nil && action != "DescribeAutoScalingGroups" {
		fail(w, http.StatusBadRequest, "ValidationError")
		return
	}
	switch action {
	case "DescribeAutoScalingGroups":
		a.describeGroupsLocked(w, form)
		return
	case "CreateOrUpdateTags":
		g.Tags[form.Get("Tags.member.1.Key")] = form.Get("Tags.member.1.Value")
	case "UpdateAutoScalingGroup":
		g.Protected = form.Get("NewInstancesProtectedFromScaleIn") == "true"
	case "SetInstanceProtection":
		for n := 1; form.Has(fmt.Sprintf("InstanceIds.member.%d", n)); n++ {
			g.Unprotected[form.Get(fmt.Sprintf("InstanceIds.member.%d", n))] = form.Get("ProtectedFromScaleIn") != "true"
		}
	case "SetDesiredCapacity":
		if n := number("DesiredCapacity"); n < g.Min || n > g.Max {
			fail(w, http.StatusBadRequest, "ValidationError")
			return
		}
		g.Desired = number("DesiredCapacity")
		a.launchLocked(name, g)
	case "TerminateInstanceInAutoScalingGroup":
		if g.Desired <= g.Min || !g.Unprotected[id] {
			fail(w, http.StatusBadRequest, "ValidationError")
			return
		}
		for _, i := range a.runningLocked(name) {
			if i.ID == id {
				i.State = "terminated"
			}
		}
		g.Desired -= max(g.Weight, 1)
	default:
		fail(w, http.StatusBadRequest, "InvalidAction")
		return
	}
	fmt.Fprintf(w, `<%sResponse xmlns="http://autoscaling.amazonaws.com/doc/2011-01-01/"><ResponseMetadata><RequestId>1</RequestId></ResponseMetadata></%sResponse>`, action, action)
}

// describeGroupsLocked returns the groups with these names. A group that was not set has
// the instances with its name in their tags.
func (a *AWS) describeGroupsLocked(w http.ResponseWriter, form url.Values) {
	fmt.Fprint(w, `<DescribeAutoScalingGroupsResponse xmlns="http://autoscaling.amazonaws.com/doc/2011-01-01/"><DescribeAutoScalingGroupsResult><AutoScalingGroups>`)
	var names []string
	for n := 1; form.Has(fmt.Sprintf("AutoScalingGroupNames.member.%d", n)); n++ {
		names = append(names, form.Get(fmt.Sprintf("AutoScalingGroupNames.member.%d", n)))
	}
	for _, name := range slices.Sorted(maps.Keys(a.groups)) {
		if tagged := (AWSInstance{Tags: a.groups[name].Tags}); tagged.matches(form.Get("Filters.member.1.Name"), form.Get("Filters.member.1.Values.member.1")) {
			names = append(names, name)
		}
	}
	from, _ := strconv.Atoi(form.Get("NextToken"))
	to, next := min(from+cmp.Or(a.PageMax, len(names)), len(names)), ""
	if to < len(names) {
		next = fmt.Sprintf("<NextToken>%d</NextToken>", to)
	}
	for _, name := range names[from:to] {
		running, g := a.runningLocked(name), a.groups[name]
		if g == nil && len(running) == 0 {
			continue
		}
		g = cmp.Or(g, &AWSGroup{})
		fmt.Fprintf(w, "<member><AutoScalingGroupName>%s</AutoScalingGroupName><MinSize>%d</MinSize><MaxSize>%d</MaxSize><DesiredCapacity>%d</DesiredCapacity><NewInstancesProtectedFromScaleIn>%v</NewInstancesProtectedFromScaleIn>%s<Instances>",
			name, g.Min, g.Max, g.Desired, g.Protected, g.More)
		weight := ""
		if g.Weight > 0 {
			weight = fmt.Sprintf("<WeightedCapacity>%d</WeightedCapacity>", g.Weight)
		}
		for _, i := range running {
			if strings.HasPrefix(i.Lifecycle, "Warmed:") {
				continue
			}
			fmt.Fprintf(w, "<member><InstanceId>%s</InstanceId><AvailabilityZone>eu-test-1a</AvailabilityZone><LifecycleState>%s</LifecycleState><HealthStatus>Healthy</HealthStatus><ProtectedFromScaleIn>%v</ProtectedFromScaleIn>%s</member>",
				i.ID, cmp.Or(i.Lifecycle, "InService"), !g.Unprotected[i.ID], weight)
		}
		fmt.Fprint(w, "</Instances><Tags>")
		for key, value := range g.Tags {
			fmt.Fprintf(w, "<member><Key>%s</Key><Value>%s</Value><PropagateAtLaunch>true</PropagateAtLaunch><ResourceId>%s</ResourceId><ResourceType>auto-scaling-group</ResourceType></member>", key, value, name)
		}
		fmt.Fprint(w, "</Tags></member>")
	}
	fmt.Fprint(w, "</AutoScalingGroups>", next, "</DescribeAutoScalingGroupsResult><ResponseMetadata><RequestId>1</RequestId></ResponseMetadata></DescribeAutoScalingGroupsResponse>")
}

// isAutoScaling reports whether an action is not one of EC2.
func isAutoScaling(action string) bool {
	return strings.Contains(action, "AutoScaling") || strings.Contains("CreateOrUpdateTags SetInstanceProtection SetDesiredCapacity", action)
}
