// Package driver starts and stops members for package autoscale: by commands, a webhook, local
// processes, Kubernetes or AWS. To add a driver, implement Driver, and add it to Config and to
// Factory.NewDriver.
package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"jetway/balancer"
	"jetway/internal/aws"
	"jetway/internal/command"
)

// Driver starts and stops members. Several goroutines call it at the same time, also for
// the same cluster. A call may take until ctx ends.
//
// The Scaler may send an order twice. If the ID is the same, the driver must
// not execute it again.
type Driver interface {
	// Start starts members and returns their IDs, if it knows them. An error
	// means that no member was started, except for ErrUnconfirmed.
	Start(ctx context.Context, o Order) (memberIDs []string, err error)
	// Stop stops the member of the order, or the remaining members of a failed
	// start. It is no error if a member is already gone.
	Stop(ctx context.Context, o Order) error
	// List returns the instances that the driver has started for a cluster and
	// not stopped, or ErrNoList.
	List(ctx context.Context, key balancer.ClusterID) (InstanceList, error)
}

// Shrinker is a Driver that cannot stop a member itself. It can only make a group smaller, and
// the platform chooses what ends. So a second order for the same member would end another one.
type Shrinker interface {
	// CheckStop returns an error if the platform could end another member than that of an order
	// now. The Scaler asks before it drains one.
	CheckStop(ctx context.Context) error
	// Stays reports whether a member runs, and the platform has not begun to end it.
	Stays(ctx context.Context, member string) (bool, error)
}

var (
	// ErrNotNow means that a Shrinker has done nothing, because the platform could end another
	// member than that of the order.
	ErrNotNow = errors.New("stopping no member now, because another one could end")
	// ErrUnconfirmed means that the driver may or may not have executed the order.
	// The Scaler sends the same order again.
	ErrUnconfirmed = errors.New("the driver did not confirm the order")
	// ErrNoList means that the driver has no list of its instances.
	ErrNoList = errors.New("the driver has no list of its instances")
	// ErrNotStartedByDriver means that Stop was called for a member that this
	// driver has not started.
	ErrNotStartedByDriver = errors.New("this driver did not start the member")
)

// Action is the purpose of an order.
type Action string

const (
	ActionStart Action = "start"
	ActionStop  Action = "stop"
	ActionList  Action = "list"
)

// Order is an order to a driver. Scripts and webhooks get it as JSON.
type Order struct {
	Version   int    `json:"version"` // of this format: 1
	ID        string `json:"id"`      // domain/sub-domain/sequence; empty for list
	Action    Action `json:"action"`
	Domain    string `json:"domain"`
	SubDomain string `json:"sub_domain"`
	Sequence  uint64 `json:"sequence"`
	// Count is how many members to start, or how many members of a start are
	// missing.
	Count int `json:"count,omitempty"`
	// Member is the member to stop, and Host its address.
	Member string `json:"member,omitempty"`
	Host   string `json:"host,omitempty"`
	// FailedStart is the ID of a failed start whose remaining members must be
	// stopped. Joined lists the members that must continue: those of the start that have
	// joined or, if the driver did not name its members, all members of the cluster.
	FailedStart string   `json:"start,omitempty"`
	Members     []string `json:"members,omitempty"` // members of FailedStart, if the driver named them
	Joined      []string `json:"joined,omitempty"`

	MembersMax int  `json:"-"` // that the cluster may have after a start, with those that are stopping; 0: not known
	IsRepeat   bool `json:"-"` // the order may have been sent before
	// HasJoined reports whether a member has joined since Joined was written. It can be nil.
	HasJoined func(member string) bool `json:"-"`
}

// Key returns the cluster that the order is for.
func (o *Order) Key() balancer.ClusterID {
	return balancer.ClusterID{Domain: o.Domain, SubDomain: o.SubDomain}
}

func NewOrder(key balancer.ClusterID, action Action, sequence uint64) Order {
	return Order{Version: 1, ID: key.String() + "/" + strconv.FormatUint(sequence, 10), Action: action,
		Domain: key.Domain, SubDomain: key.SubDomain, Sequence: sequence}
}

// InstanceList lists the instances that a driver has started for a cluster.
type InstanceList struct {
	// Complete means that every instance that the driver can stop is in the
	// list.
	Complete  bool
	Instances []Instance
	// CompleteFor has the IDs of the starts for which the list is complete; nil:
	// all.
	CompleteFor []string
}

// IsCompleteFor reports whether all running instances of a start are in the
// list.
func (l *InstanceList) IsCompleteFor(order string) bool {
	return l.Complete && (l.CompleteFor == nil || slices.Contains(l.CompleteFor, order))
}

// EndWatcher is a Driver that sees its members end.
type EndWatcher interface {
	// HasEnded reports whether a member that it has started is gone for good. It does not wait.
	HasEnded(domain, member string) bool
}

// Instance is one started member. It may have joined already.
type Instance struct {
	Order         string `json:"order"`    // ID of its start order
	OrderSequence uint64 `json:"sequence"` // number of its start order
	Member        string `json:"member"`   // ID with which it joins; empty: unknown
}

// Config selects the driver of a cluster. At most one field is set;
// without a driver, the Scaler only logs its recommendations.
type Config struct {
	// an Auto Scaling group of AWS; its instances must be in [membership.aws](membership.md#aws)
	AWS *AWSConfig `key:"aws"`
	// commands; they get the order as JSON on standard input and in environment variables JETWAY_*; a program such as `./start` runs in the
	// directory of this file
	Exec *ExecConfig `key:"exec"`
	// the pods of a Deployment, see [Kubernetes](kubernetes.md#start-and-stop-pods-by-load)
	Kubernetes *KubernetesConfig `key:"kubernetes"`
	// processes on this machine; they continue when Jetway restarts (Linux only). After a restore of the state folder, end those yourself that have started since the backup
	Process *ProcessConfig `key:"process"`
	// a service that gets orders as JSON by POST
	Webhook *WebhookConfig `key:"webhook"`
}

// IsSet reports whether there is a driver.
func (c *Config) IsSet() bool {
	return c.Exec != nil || c.Webhook != nil || c.Process != nil || c.AWS != nil || c.Kubernetes != nil
}

// ExecConfig configures the driver "exec", which runs commands of the operator.
type ExecConfig struct {
	// program and arguments that start members. Redirect the output of background processes, or their writes fail.
	// Let it print their IDs: otherwise, of two open starts, the one that hangs can count as done, and its machine stays.
	// A member that joins while the stop of its failed start is under way ends without a drain. After a crash at the beginning of a drain, its member can stay for 5 minutes. All this holds for webhooks too
	Start []string `key:"start,required"`
	// program and arguments that stop one. It must leave the list of members, or it counts towards the maximum. After three failures other than 75,
	// Jetway keeps a member until its own restart.
	// After 75 it stays drained, and only `jetway scale` shows this. If it is needed again it returns, although its stop can still succeed.
	// The stop of a failed start is repeated for a day, also with a webhook, and then lists the members that have joined since
	Stop []string `key:"stop,required"`
	// program and arguments that list the running members; empty: there is no such command. A new leader gives no order until this has worked.
	// Without it, Jetway can start members twice when a peer returns with an open order. After a crash of all peers it can overlook, or stop, those that joined seconds before
	List []string `key:"list"`
	// for one command; Jetway then kills it, with its children that do not use `setsid`. When Jetway stops or upgrades, it kills `start` after 3 s, and leaves its children running.
	// More than 10m counts as 10m. Use `exec` in a wrapper, because its 137 for a killed child counts as nothing started. `[python3, start.py]` runs in the working folder of Jetway.
	// Other output before the JSON drops its IDs; that of `list` holds all starts, and is logged only at the level info. Errors show only the last line of the first 64 KiB of standard error
	Timeout   time.Duration    `key:"timeout" default:"30s" min:"1ms"`
	Settings  command.Settings `key:",inline"`
	ConfigDir string           // see workingDir
}

// WebhookConfig configures the driver "webhook", which posts orders to an HTTP
// service.
type WebhookConfig struct {
	// http:// or https://; repeats ignore `Retry-After`
	URL string `key:"url,required" is:"URL" query:"secret"`
	// key for signing the orders, HMAC-SHA256 in X-Jetway-Signature; empty: no signature
	Secret string `key:"secret" is:"secret"`
	// a file with the secret, instead of secret
	SecretFile string `key:"secret_file" is:"file" check:"webhook secret"` // read when the configuration is loaded
	// PEM; empty: the system's CAs
	CAFile string `key:"ca_file" is:"file" check:"certificates"`
	// for one response
	Timeout time.Duration `key:"timeout" default:"10s" min:"1ms"`
	// the service supports the action list
	List bool `key:"list"`
}

// ProcessConfig configures the driver "process", which starts members as
// processes on this machine.
type ProcessConfig struct {
	// program and arguments; `{id}`, `{port}`, `{domain}`, `{sub_domain}` and `{order}` are replaced. If it ends by itself, what it has
	// started can keep running. Only `state_dir` knows these processes, so end them before you replace it by a backup. Their output is in its folder `processes`
	Command []string `key:"command,required"`
	// working directory; empty: that of this file for a program such as `./start`, otherwise that of Jetway
	Directory string `key:"directory" is:"directory"`
	// ports for `{port}`, such as 9800-9899
	Ports PortRange `key:"ports,optional" is:"ports"`
	// time between SIGTERM and SIGKILL
	StopWait  time.Duration    `key:"stop_wait" default:"10s" min:"1ms"`
	Settings  command.Settings `key:",inline"`
	ConfigDir string           // see workingDir
}

// workingDir returns the directory in which a program runs; empty: that of Jetway. A relative path starts at
// the configuration, like all file names. Other programs do not run there, because their user may not have access.
// A program that is only in Jetway's directory runs there.
func workingDir(program, configDir string) string {
	if filepath.IsAbs(program) || filepath.Base(program) == program {
		return ""
	}
	if _, err := os.Stat(filepath.Join(configDir, program)); err != nil {
		if _, err := os.Stat(program); err == nil {
			return ""
		}
	}
	return configDir
}

// PortRange is a range of ports, including both ends. The zero value is none.
type PortRange struct{ First, Last uint16 }

// String returns the range as the configuration has it.
func (p PortRange) String() string { return fmt.Sprintf("%d-%d", p.First, p.Last) }

// AWSConfig configures the driver "aws", which changes the size of an Auto Scaling
// group. The IDs of its members are those of their instances.
type AWSConfig struct {
	// name of the group. An instance refresh fails unless you set `ScaleInProtectedInstances` to `Refresh`, and a maximum instance lifetime replaces none.
	// If somebody lowers its desired capacity below its instances, starts and stops fail until it is raised again. If `membership.aws` fails for longer than `server_startup_delay`,
	// a start counts as failed, and its instances are ended. An instance that AWS starts as a replacement stays if it never joins
	Group   string     `key:"group,required"`
	Account aws.Config `key:",inline"`
}
