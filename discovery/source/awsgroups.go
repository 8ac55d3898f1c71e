package source

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/discovery/announce"
	"jetway/internal/aws"
)

const (
	awsGroupsTimeout = 5 * time.Second // for all groups; the members must not wait longer for them
	awsGroupsMax     = 50              // in one request
)

// awsService says what an Auto Scaling group wants of an instance. EC2 calls it running in all cases.
type awsService int

const (
	awsWaits awsService = iota // it is being prepared, or is in a warm pool
	awsServes
	awsLeaves
)

// awsGroups has what the Auto Scaling groups have said about their instances.
type awsGroups struct {
	states map[string]awsService // of the last complete answer, by instance; nil: there was none
	denied bool                  // a request was not allowed, and none has succeeded since
}

// serviceOf returns whether an instance serves. One of a group does so only if the group says
// that it is in service. The exception is for those who do not let Jetway ask.
func (g *awsGroups) serviceOf(i *awsInstance) awsService {
	state, known := g.states[i.ID]
	if i.group() == "" || !known && (g.states == nil || g.denied) {
		return awsServes
	}
	return state
}

// update asks the groups of the instances. After an error, the last answer stays.
func (g *awsGroups) update(ctx context.Context, client *aws.Client, instances []awsInstance) error {
	ctx, cancel := context.WithTimeout(ctx, awsGroupsTimeout)
	defer cancel()
	names, states := map[string]bool{}, map[string]awsService{}
	for _, i := range instances {
		if i.group() != "" && i.exists() {
			names[i.group()], states[i.ID] = true, awsWaits
			if g.states[i.ID] != awsWaits { // if the group no longer lists it, its sessions can still end
				states[i.ID] = awsLeaves
			}
		}
	}
	for groups := range slices.Chunk(slices.Sorted(maps.Keys(names)), awsGroupsMax) {
		form := url.Values{}
		for i, group := range groups {
			form.Set(fmt.Sprintf("AutoScalingGroupNames.member.%d", i+1), group)
		}
		found, err := describeGroups(ctx, client, form)
		if g.denied = aws.IsDenied(err) || g.denied && err != nil; err != nil {
			return err
		}
		for _, group := range found {
			for _, i := range group.Instances {
				states[i.InstanceId] = serviceIn(i.LifecycleState)
			}
		}
	}
	if len(names) > 0 {
		g.states = states
	}
	return nil
}

// serviceIn returns what a lifecycle state means, such as "Terminating:Wait".
func serviceIn(state string) awsService {
	switch state, _, _ = strings.Cut(state, ":"); state {
	case "InService":
		return awsServes
	case "Pending", "Warmed":
		return awsWaits
	}
	return awsLeaves
}

// awsGroup is an Auto Scaling group as AWS describes it.
type awsGroup struct {
	Instances []struct{ InstanceId, LifecycleState string } `xml:"Instances>member"`
}

// describeGroups returns all groups that form selects.
func describeGroups(ctx context.Context, client *aws.Client, form url.Values) (all []awsGroup, err error) {
	maps.Copy(form, url.Values{"Action": {"DescribeAutoScalingGroups"}, "Version": {"2011-01-01"}, "MaxRecords": {strconv.Itoa(awsGroupsMax)}})
	for {
		var page struct {
			Groups []awsGroup `xml:"DescribeAutoScalingGroupsResult>AutoScalingGroups>member"`
			Next   string     `xml:"DescribeAutoScalingGroupsResult>NextToken"`
		}
		if err := client.Call(ctx, "autoscaling", form, &page); err != nil {
			return nil, err
		}
		if all = append(all, page.Groups...); page.Next == "" {
			return all, nil
		}
		form.Set("NextToken", page.Next)
	}
}

// hasEmptyGroup reports whether there is an Auto Scaling group for the selected instances, and
// none of them is in service. Then an empty list is no sign of a wrong region or account.
func (a *AWS) hasEmptyGroup(ctx context.Context, client *aws.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, awsGroupsTimeout)
	defer cancel()
	form := url.Values{"Filters.member.1.Name": {"tag-key"}, "Filters.member.1.Values.member.1": {cmp.Or(a.TagKey, awsTagPrefix+announce.TagDomain)}}
	switch {
	case a.TagKey == "" && a.SecurityGroup != "":
		return false
	case a.TagKey == awsGroupTag && a.TagValue != "":
		form = url.Values{"AutoScalingGroupNames.member.1": {a.TagValue}}
	case a.TagValue != "":
		form = url.Values{"Filters.member.1.Name": {"tag:" + a.TagKey}, "Filters.member.1.Values.member.1": {a.TagValue}}
	}
	groups, _ := describeGroups(ctx, client, form) // after an error, it is not known
	for _, group := range groups {
		for _, i := range group.Instances {
			if serviceIn(i.LifecycleState) == awsServes {
				return false
			}
		}
	}
	return len(groups) > 0
}
