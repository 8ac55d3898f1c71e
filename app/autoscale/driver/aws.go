package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"jetway/balancer"
	"jetway/internal/aws"
)

const (
	awsGroupVersion = "2011-01-01"   // of the API of Auto Scaling
	awsOrderTag     = "jetway:order" // of the group: the ID of the last start, and the size that it asked for
	awsStartsMax    = 100            // that a driver remembers
	awsProtectMax   = 50             // instances in one request
)

// awsDriver starts members by a larger desired capacity of an Auto Scaling group, and
// stops the instance that the Scaler has chosen.
//
// All instances of the group are protected from scale-in. Otherwise AWS could end one
// that has sessions.
type awsDriver struct {
	cfg    AWSConfig
	client *aws.Client
	mu     sync.Mutex  // allows one order at a time, because each one depends on the size of the group
	starts []*awsStart // the last ones; the tag of the group has only one
	doubt  *awsChange  // nil: AWS has responded to the last one
}

// awsStart is what an order has done to the size of the group, so that a repeat does only the rest.
type awsStart struct {
	order     string
	isLacking bool // this process has tried it, but the size does not have it yet
	isDone    bool
	takenBack int // instances, after it has failed
}

// awsChange is a change of the group's size. If its response is lost, the size that the next order finds tells the result.
type awsChange struct {
	size int
	note func() // records that it has happened
}

// awsGroup is an Auto Scaling group as AWS describes it.
type awsGroup struct {
	Min       int  `xml:"MinSize"`
	Max       int  `xml:"MaxSize"`
	Desired   int  `xml:"DesiredCapacity"`
	Protected bool `xml:"NewInstancesProtectedFromScaleIn"`
	Instances []struct {
		ID        string `xml:"InstanceId"`
		State     string `xml:"LifecycleState"`
		Protected bool   `xml:"ProtectedFromScaleIn"`
		Weight    int    `xml:"WeightedCapacity"`
	} `xml:"Instances>member"`
	Unit    string                        `xml:"DesiredCapacityType"` // of the sizes
	Weights []int                         `xml:"MixedInstancesPolicy>LaunchTemplate>Overrides>member>WeightedCapacity"`
	Tags    []struct{ Key, Value string } `xml:"Tags>member"`
}

// Start implements Driver. It does not know the new instances, because AWS starts them
// later.
func (d *awsDriver) Start(ctx context.Context, o Order) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	g, err := d.group(ctx)
	if err != nil {
		return nil, err
	}
	weight, err := g.weight()
	if err != nil {
		return nil, fmt.Errorf("cannot start members in Auto Scaling group %q: %w", d.cfg.Group, err)
	}
	size := ((g.Desired+weight-1)/weight + o.Count) * weight
	if o.MembersMax > 0 && o.MembersMax*weight <= g.Max { // then the group has instances that are still to join, as after AWS has replaced one
		size = min(size, g.Max)
	}
	st := d.startOf(o.ID)
	if st.isDone {
		return nil, nil
	}
	st.isLacking = true
	if asked := g.sizeOf(o.ID); asked > 0 {
		size = asked // no other start has come between, and an earlier process can have sent this one
	} else if size > g.Max {
		return nil, fmt.Errorf("cannot start members: the maximum size of Auto Scaling group %q is %d, and it would need %d; raise it so that max_app_instances fit", d.cfg.Group, g.Max, size)
	} else if err := d.call(ctx, "CreateOrUpdateTags", "Tags.member.1.ResourceType", "auto-scaling-group", "Tags.member.1.ResourceId", d.cfg.Group,
		"Tags.member.1.Key", awsOrderTag, "Tags.member.1.Value", fmt.Sprintf("%s %d", o.ID, size), "Tags.member.1.PropagateAtLaunch", "true"); err != nil {
		return nil, err
	}
	return nil, d.resize(ctx, g, awsChange{max(size, g.Desired), func() { st.isLacking, st.isDone = false, true }})
}

func (d *awsDriver) startOf(order string) *awsStart {
	if i := slices.IndexFunc(d.starts, func(st *awsStart) bool { return st.order == order }); i >= 0 {
		return d.starts[i]
	}
	st := &awsStart{order: order}
	d.starts = append(d.starts[max(len(d.starts)-awsStartsMax+1, 0):], st)
	return st
}

// weight returns how much one instance counts in the sizes of the group.
func (g *awsGroup) weight() (int, error) {
	if g.Unit != "" && g.Unit != "units" {
		return 1, fmt.Errorf("its size is in %s, so it is not known how many instances AWS would start; expected the desired capacity type units", g.Unit)
	}
	weights := slices.Clone(g.Weights)
	for _, i := range g.Instances {
		if len(g.Weights) == 0 && i.Weight > 0 {
			weights = append(weights, i.Weight)
		}
	}
	if len(weights) == 0 {
		return 1, nil
	}
	if slices.Min(weights) != slices.Max(weights) {
		return 1, errors.New("its instance types have different weights, so it is not known how many instances AWS would start; expected the same weight for all, or none")
	}
	return max(weights[0], 1), nil
}

// sizeOf returns the size for which a start has asked; 0: it was not the last one.
func (g *awsGroup) sizeOf(order string) int {
	for _, t := range g.Tags {
		if id, size, _ := strings.Cut(t.Value, " "); t.Key == awsOrderTag && id == order {
			n, _ := strconv.Atoi(size)
			return n
		}
	}
	return 0
}

// Stop implements Driver.
func (d *awsDriver) Stop(ctx context.Context, o Order) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	g, err := d.group(ctx)
	if err != nil {
		return err
	}
	if o.FailedStart != "" {
		return d.stopRest(ctx, g, &o)
	}
	if err := checkInstanceID(o.Member); err != nil {
		return err
	}
	if err := d.end(ctx, g, o.Member, func() {}); err != nil || g.has(o.Member) {
		return err
	}
	others, err := d.instances(ctx, "instance-id", o.Member, "instance-state-name", "running")
	if err == nil && len(others) > 0 {
		err = fmt.Errorf("instance %s does not belong to Auto Scaling group %q: %w", o.Member, d.cfg.Group, ErrNotStartedByDriver)
	}
	return err
}

// stopRest ends the instances of a failed start that have not joined. For those that AWS
// could not start, it lowers the desired capacity, because AWS would try for ever.
func (d *awsDriver) stopRest(ctx context.Context, g *awsGroup, o *Order) error {
	st := d.startOf(o.FailedStart)
	if asked := g.sizeOf(st.order); st.isLacking && (asked == 0 || asked > g.Desired) {
		return nil // it has added nothing
	}
	var unknown error
	for _, id := range o.Joined {
		unknown = cmp.Or(unknown, checkInstanceID(id)) // each instance can have this member
	}
	isSpare := func(id string) bool { return !slices.Contains(o.Joined, id) }
	endTagged := func(pattern string) error {
		if unknown != nil || st.takenBack >= o.Count || !slices.ContainsFunc(g.running(), isSpare) {
			return nil
		}
		ids, err := d.instances(ctx, "tag:"+awsOrderTag, pattern)
		for _, id := range ids {
			switch {
			case err != nil || st.takenBack >= o.Count || !isSpare(id):
			case o.HasJoined != nil && o.HasJoined(id):
				o.Count, o.Joined = o.Count-1, append(slices.Clip(o.Joined), id)
			default:
				err = d.end(ctx, g, id, func() { st.takenBack++ })
			}
		}
		return err
	}
	if err := endTagged(st.order + " *"); err != nil {
		return err
	}
	weight, err := g.weight()
	if err != nil { // then the start has not changed the size
		return unknown
	}
	size := max(len(g.running())*weight, g.Desired-max(o.Count-st.takenBack, 0)*weight, g.Min) // AWS can be about to start others
	if less := g.Desired - size; less > 0 {
		if err := d.resize(ctx, g, awsChange{size, func() { st.takenBack += (less + weight - 1) / weight }}); err != nil {
			return err
		}
	}
	// An instance has the tag that the group had when AWS started it, and its member can have counted for another start.
	return cmp.Or(endTagged(o.Key().String()+"/*"), unknown)
}

// running returns the instances that count for the desired capacity.
func (g *awsGroup) running() (ids []string) {
	for _, i := range g.Instances {
		if !strings.HasPrefix(i.State, "Terminating") && !strings.HasSuffix(i.State, "Standby") {
			ids = append(ids, i.ID)
		}
	}
	return ids
}

// checkInstanceID returns an error if a member has another ID than its instance.
func checkInstanceID(member string) error {
	if strings.HasPrefix(member, "i-") {
		return nil
	}
	return fmt.Errorf("cannot find the instance of member %q, because its ID is not an instance ID, as in membership.aws: %w", member, ErrNotStartedByDriver)
}

func (g *awsGroup) has(id string) bool {
	for _, i := range g.Instances {
		if i.ID == id {
			return true
		}
	}
	return false
}

// List implements Driver. AWS replaces instances that end, so the Scaler need not know
// them.
func (d *awsDriver) List(context.Context, balancer.ClusterID) (InstanceList, error) {
	return InstanceList{}, ErrNoList
}

// end ends an instance without a replacement, unless it has ended before. See awsChange for note.
func (d *awsDriver) end(ctx context.Context, g *awsGroup, id string, note func()) error {
	for k := range g.Instances {
		i := &g.Instances[k]
		if i.ID != id || strings.HasPrefix(i.State, "Terminating") {
			continue
		}
		isProtected := i.State == "InService" // others are not protected yet
		if isProtected {
			if err := d.protect(ctx, []string{id}, false); err != nil {
				return err
			}
		}
		err := d.change(ctx, g, awsChange{g.Desired - max(i.Weight, 1), note}, "TerminateInstanceInAutoScalingGroup", "InstanceId", id, "ShouldDecrementDesiredCapacity", "true")
		if err == nil {
			i.State = "Terminating"
		} else if isProtected {
			d.protect(ctx, []string{id}, true) // if this fails too, the next order does it
		}
		return err
	}
	return nil
}

func (d *awsDriver) resize(ctx context.Context, g *awsGroup, c awsChange) error {
	if c.size == g.Desired {
		c.note()
		return nil
	}
	return d.change(ctx, g, c, "SetDesiredCapacity", "AutoScalingGroupName", d.cfg.Group, "DesiredCapacity", strconv.Itoa(c.size), "HonorCooldown", "false")
}

// change is call for an action that changes the size.
func (d *awsDriver) change(ctx context.Context, g *awsGroup, c awsChange, action string, values ...string) error {
	err := d.call(ctx, action, values...)
	if err == nil {
		g.Desired = c.size
		c.note()
	} else if errors.Is(err, ErrUnconfirmed) {
		d.doubt = &c
	}
	return err
}

// group returns the Auto Scaling group. It protects all instances that are not
// protected yet.
func (d *awsDriver) group(ctx context.Context) (*awsGroup, error) {
	var response struct {
		Groups []awsGroup `xml:"DescribeAutoScalingGroupsResult>AutoScalingGroups>member"`
	}
	form := url.Values{"Action": {"DescribeAutoScalingGroups"}, "Version": {awsGroupVersion}, "AutoScalingGroupNames.member.1": {d.cfg.Group}}
	if err := d.client.Call(ctx, "autoscaling", form, &response); err != nil {
		return nil, unconfirmed(err)
	}
	if len(response.Groups) == 0 {
		region, _ := d.client.Region(ctx)
		return nil, fmt.Errorf("there is no Auto Scaling group %q in region %s; check group and region of the driver", d.cfg.Group, region)
	}
	g := &response.Groups[0]
	if d.doubt != nil && g.Desired == d.doubt.size {
		d.doubt.note()
	}
	d.doubt = nil
	if !g.Protected {
		if err := d.call(ctx, "UpdateAutoScalingGroup", "AutoScalingGroupName", d.cfg.Group, "NewInstancesProtectedFromScaleIn", "true"); err != nil {
			return nil, err
		}
	}
	var open []string
	for _, i := range g.Instances {
		if i.State == "InService" && !i.Protected {
			open = append(open, i.ID)
		}
	}
	for ids := range slices.Chunk(open, awsProtectMax) {
		if err := d.protect(ctx, ids, true); err != nil {
			return nil, err
		}
	}
	return g, nil
}

func (d *awsDriver) protect(ctx context.Context, ids []string, protected bool) error {
	values := []string{"AutoScalingGroupName", d.cfg.Group, "ProtectedFromScaleIn", strconv.FormatBool(protected)}
	for i, id := range ids {
		values = append(values, fmt.Sprintf("InstanceIds.member.%d", i+1), id)
	}
	return d.call(ctx, "SetInstanceProtection", values...)
}

// instances returns the IDs of the instances that match all filters. These are names, each
// followed by its value.
func (d *awsDriver) instances(ctx context.Context, filters ...string) ([]string, error) {
	var response struct {
		IDs []string `xml:"reservationSet>item>instancesSet>item>instanceId"`
	}
	form := url.Values{"Action": {"DescribeInstances"}, "Version": {"2016-11-15"}}
	for i := 0; i < len(filters); i += 2 {
		form.Set(fmt.Sprintf("Filter.%d.Name", i/2+1), filters[i])
		form.Set(fmt.Sprintf("Filter.%d.Value.1", i/2+1), filters[i+1])
	}
	err := d.client.Call(ctx, "ec2", form, &response)
	return response.IDs, unconfirmed(err)
}

// call changes something. values are names, each followed by its value.
func (d *awsDriver) call(ctx context.Context, action string, values ...string) error {
	form := url.Values{"Action": {action}, "Version": {awsGroupVersion}}
	for pair := range slices.Chunk(values, 2) {
		form.Set(pair[0], pair[1])
	}
	return unconfirmed(d.client.Call(ctx, "autoscaling", form, new(struct{})))
}

// unconfirmed adds ErrUnconfirmed to errors after which the same order can succeed.
func unconfirmed(err error) error {
	var refused *aws.Error
	if err == nil || errors.As(err, &refused) && !aws.IsTemporary(err) {
		return err
	}
	return fmt.Errorf("%w: %w", err, ErrUnconfirmed)
}
