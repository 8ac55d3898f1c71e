package membership

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"jetway/test/harness"
)

// awsSite is a site whose members are instances in a fake of AWS.
func awsSite(t *testing.T) (site, *harness.AWS) {
	s := newSite(t)
	s.gossip = 0
	s.membership = "  aws:\n    - {name: cloud, interval: 1s, domain: as.domain}\n"
	return s, harness.StartAWS(t)
}

func instance(id, state string, port string) harness.AWSInstance {
	return harness.AWSInstance{ID: id, State: state, Address: "127.0.0.1", Group: "sg-1", Tags: map[string]string{"jetway:domain": "as.domain", "jetway:http": port}}
}

// TestAWS: instances join, drain and leave. If AWS does not give a list, the members
// stay, and Jetway says why.
func TestAWS(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, aws := awsSite(t)
	dir := t.TempDir()
	app := harness.StartMember(t, "app", nil)
	port := strings.TrimPrefix(harness.Loopback(app.Port), "127.0.0.1:")
	one, two := instance("i-1", "running", port), instance("i-2", "running", "none")
	aws.Set(one, two)
	start := func() *harness.Jetway {
		return harness.Start(t, strings.Replace(s.conf(), "state_dir: state", "state_dir: "+dir, 1), harness.WithEnv(aws.Env()...))
	}
	j := start()
	awaitMember(t, j, "i-1", "comes from aws", func(m state) bool { return m.Source == "aws" })
	serves(t, s.http, "as.example.com", "app")
	if _, rejected := members(t, j); !strings.Contains(rejected["i-2"], `cannot use tag jetway:http with value "none"`) {
		t.Errorf("rejected %v", rejected)
	}
	if !strings.Contains(j.Log(), `"message":"member rejected; Jetway does not use it"`) {
		t.Error("the log does not say that an instance was rejected")
	}
	if !harness.Full() {
		return
	}

	reports := func(text string) {
		t.Helper()
		harness.Eventually(t, "Jetway reports: "+text, func() bool {
			_, overview := j.Get("/api/v1/overview")
			return strings.Contains(overview, `membership.aws \"cloud\" returned no valid member list; using the list of `) && strings.Contains(overview, text) && strings.Contains(j.Log(), text)
		})
		serves(t, s.http, "as.example.com", "app")
	}
	aws.Set()
	reports("AWS has no such instance in region " + harness.AWSRegion)
	aws.Fail("UnauthorizedOperation")
	reports("AWS does not allow ec2:DescribeInstances for the role " + harness.AWSRole + "; add it to the IAM policy")
	if n := j.Metric(`jetway_member_aws_failures_total{aws="cloud"}`); n == "" || n == "0" {
		t.Errorf("failures are not counted: %q", n)
	}
	j.Stop()
	j = start()
	serves(t, s.http, "as.example.com", "app") // from before the restart
	aws.Fail("")

	one.Tags[harness.AWSGroupTag] = "web"
	one.Lifecycle = "Terminating:Wait"
	aws.Set(one)
	awaitState(t, j, "i-1", "draining")
	one.Lifecycle = ""
	aws.Set(one)
	awaitState(t, j, "i-1", "up")
	one.State = "shutting-down"
	aws.Set(one)
	awaitState(t, j, "i-1", "draining")
	one.State = "terminated"
	aws.Set(one)
	awaitGone(t, j, "i-1")
	aws.Set() // AWS has forgotten it; now this is no problem
	harness.Eventually(t, "the empty list is valid", func() bool {
		_, overview := j.Get("/api/v1/overview")
		return !strings.Contains(overview, "membership.aws")
	})
}

// TestAWSCLI: the official client also understands the fake, page by page, with the
// credentials of the instance role.
func TestAWSCLI(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	tool := harness.RequireTool(t, "aws")
	aws := harness.StartAWS(t)
	aws.Set(instance("i-1", "running", "80"), instance("i-2", "terminated", "80"), instance("i-3", "running", "80"))
	aws.SetGroup("web", harness.AWSGroup{Max: 3, Desired: 1})
	environment := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	for _, v := range aws.Env() {
		if !strings.HasSuffix(v, "=") { // the command does not treat an empty variable like a missing one
			environment = append(environment, v)
		}
	}
	f := func(requests int, want string, args ...string) {
		t.Helper()
		cmd := exec.Command(tool, append(args, "--endpoint-url", aws.URL, "--region", harness.AWSRegion, "--output", "text")...)
		cmd.Env = environment
		before := len(aws.Requests())
		out, err := cmd.CombinedOutput()
		if sent := len(aws.Requests()) - before; err != nil || string(out) != want || sent != requests {
			t.Errorf("%v, %d requests\n%s\nwant %d\n%s", err, sent, out, requests, want)
		}
	}
	f(3, "i-1\trunning\t127.0.0.1\teu-test-1a\tas.domain\ni-2\tterminated\tNone\teu-test-1a\tas.domain\ni-3\trunning\t127.0.0.1\teu-test-1a\tas.domain\n",
		"ec2", "describe-instances", "--page-size", "1", "--filters", "Name=tag:jetway:domain,Values=as.domain",
		"--query", "Reservations[].Instances[].[InstanceId,State.Name,PrivateIpAddress,Placement.AvailabilityZone,Tags[0].Value]")
	f(1, "", "autoscaling", "set-desired-capacity", "--auto-scaling-group-name", "web", "--desired-capacity", "2")
	f(1, "2\ti-web2\tInService\tFalse\n", "autoscaling", "describe-auto-scaling-groups", "--auto-scaling-group-names", "web",
		"--query", "AutoScalingGroups[].[DesiredCapacity,Instances[1].InstanceId,Instances[1].LifecycleState,Instances[1].ProtectedFromScaleIn]")
}
