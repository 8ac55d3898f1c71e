package harness

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// AWS is a small fake of EC2, of Auto Scaling, and of the metadata service of
// an EC2 instance. It shows whether Jetway uses their protocols correctly, but
// not how AWS itself behaves.
type AWS struct {
	URL     string
	PageMax int // instances or groups in a response, as AWS can send fewer than a client wants; 0: as many

	mu            sync.Mutex // guards what follows
	instances     []AWSInstance
	groups        map[string]*AWSGroup
	problem       string          // the error code of all responses; "": none
	groupsProblem string          // the same, only for Auto Scaling
	lost          map[string]bool // see Lose
	keys          int             // how many times the role got new keys
	requests      []url.Values
}

// AWSInstance is an EC2 instance.
type AWSInstance struct {
	ID, State, Address string
	Group              string            // ID of its security group
	Tags               map[string]string // AWSGroupTag has the name of its Auto Scaling group
	Lifecycle          string            // in its Auto Scaling group; "": InService; the group does not list its warm pool
}

// AWSGroupTag is the tag that AWS gives to all instances of an Auto Scaling group.
const AWSGroupTag = "aws:autoscaling:groupName"

const (
	AWSRegion = "eu-test-1"   // region of the machine on which Jetway runs
	AWSRole   = "jetway-role" // role of this machine
	AWSKey    = "test-key"    // another access key that the fake accepts
)

// StartAWS starts a fake without instances.
func StartAWS(t testing.TB) *AWS {
	a := &AWS{}
	s := httptest.NewServer(a)
	t.Cleanup(s.Close)
	a.URL = s.URL
	return a
}

// Env returns the environment of a program that uses the fake.
func (a *AWS) Env() []string {
	return []string{"AWS_ENDPOINT_URL=" + a.URL, "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + a.URL, "AWS_REGION=", "AWS_DEFAULT_REGION=", "AWS_ACCESS_KEY_ID=",
		"AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONTAINER_CREDENTIALS_FULL_URI=", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_EC2_METADATA_DISABLED=",
		"AWS_PROFILE=", "AWS_DEFAULT_PROFILE=", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=",
		"AWS_ENDPOINT_URL_EC2=", "AWS_ENDPOINT_URL_AUTO_SCALING=", "AWS_ENDPOINT_URL_STS="}
}

// Use makes the clients of this process use the fake until the test ends.
func (a *AWS) Use(t testing.TB) {
	for _, v := range a.Env() {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

// FailGroups is like Fail, only for Auto Scaling.
func (a *AWS) FailGroups(code string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.groupsProblem = code
}

// Set replaces the instances.
func (a *AWS) Set(instances ...AWSInstance) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.instances = instances
}

// Fail makes all requests fail with an error code; "" ends that.
func (a *AWS) Fail(code string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.problem = code
}

// Lose makes the next request with an action fail as a server error, before or after the action is executed.
func (a *AWS) Lose(action string, executes bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lost = map[string]bool{action: executes}
}

// Requests returns the forms of all requests so far.
func (a *AWS) Requests() []url.Values {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.requests)
}

func (a *AWS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if strings.HasPrefix(r.URL.Path, "/latest/") {
		a.serveMetadataLocked(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/xml;charset=UTF-8")
	if err := r.ParseForm(); err != nil {
		fail(w, http.StatusBadRequest, "MalformedQueryString")
		return
	}
	a.requests = append(a.requests, r.PostForm)
	key := 0 // number of the role's key
	credential := strings.TrimPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential=")
	ofRole, _ := fmt.Sscanf(credential, "ROLEKEY%d/", &key)
	switch {
	case a.problem != "":
		fail(w, http.StatusForbidden, a.problem)
	case strings.HasPrefix(credential, AWSKey+"/"):
		a.serveLocked(w, r.PostForm)
	case ofRole == 1 && key <= a.keys && r.Header.Get("X-Amz-Security-Token") == fmt.Sprint("token", key):
		a.serveLocked(w, r.PostForm)
	default:
		fail(w, http.StatusUnauthorized, "AuthFailure")
	}
}

func (a *AWS) serveLocked(w http.ResponseWriter, form url.Values) {
	action := form.Get("Action")
	switch executes, isLost := a.lost[action]; {
	case isLost:
		if a.lost = nil; executes {
			a.serveLocked(httptest.NewRecorder(), form)
		}
		fail(w, http.StatusInternalServerError, "InternalFailure")
	case action == "DescribeInstances":
		a.describeInstancesLocked(w, form)
	case isAutoScaling(action) && a.groupsProblem != "":
		fail(w, http.StatusForbidden, a.groupsProblem)
	case isAutoScaling(action):
		a.serveGroupsLocked(w, form)
	default:
		fail(w, http.StatusBadRequest, "InvalidAction")
	}
}

func fail(w http.ResponseWriter, status int, code string) {
	if strings.HasPrefix(code, "Internal") {
		status = http.StatusInternalServerError
	}
	w.WriteHeader(status)
	fmt.Fprintf(w, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Response><Errors><Error><Code>%s</Code><Message>No, %s.</Message></Error></Errors><RequestID>1</RequestID></Response>", code, time.Now())
}

// serveMetadataLocked is the metadata service, version 2: each request needs a token.
func (a *AWS) serveMetadataLocked(w http.ResponseWriter, r *http.Request) {
	const token = "metadata-token"
	switch path := strings.TrimPrefix(r.URL.Path, "/latest/"); {
	case r.Method == http.MethodPut && path == "api/token" && r.Header.Get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds") != "":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", r.Header.Get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"))
		io.WriteString(w, token)
	case r.Header.Get("X-Aws-Ec2-Metadata-Token") != token:
		http.Error(w, "Unauthorized", http.StatusUnauthorized)
	case path == "meta-data/placement/region":
		io.WriteString(w, AWSRegion)
	case path == "meta-data/placement/availability-zone":
		io.WriteString(w, AWSRegion+"a")
	case path == "meta-data/iam/security-credentials/":
		io.WriteString(w, AWSRole)
	case path == "meta-data/iam/security-credentials/"+AWSRole:
		a.keys++
		fmt.Fprintf(w, `{"Code": "Success", "Type": "AWS-HMAC", "AccessKeyId": "ROLEKEY%d", "SecretAccessKey": "secret", "Token": "token%d", "Expiration": %q}`,
			a.keys, a.keys, time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	default:
		http.NotFound(w, r)
	}
}

// describeInstancesLocked returns a page of the instances that match all filters.
func (a *AWS) describeInstancesLocked(w http.ResponseWriter, form url.Values) {
	found := slices.Clone(a.instances)
	for n := 1; form.Has(fmt.Sprintf("Filter.%d.Name", n)); n++ {
		name, value := form.Get(fmt.Sprintf("Filter.%d.Name", n)), form.Get(fmt.Sprintf("Filter.%d.Value.1", n))
		found = slices.DeleteFunc(found, func(i AWSInstance) bool { return !i.matches(name, value) })
	}
	size, _ := strconv.Atoi(cmp.Or(form.Get("MaxResults"), "1000"))
	if a.PageMax > 0 {
		size = min(size, a.PageMax)
	}
	from, _ := strconv.Atoi(form.Get("NextToken"))
	to := min(from+size, len(found))
	fmt.Fprint(w, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<DescribeInstancesResponse xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\"><requestId>1</requestId><reservationSet>")
	for _, i := range found[min(from, to):to] {
		i.write(w)
	}
	fmt.Fprint(w, "</reservationSet>")
	if to < len(found) {
		fmt.Fprintf(w, "<nextToken>%d</nextToken>", to)
	}
	fmt.Fprint(w, "</DescribeInstancesResponse>")
}

func (i *AWSInstance) matches(filter, value string) bool {
	if key, ok := strings.CutPrefix(filter, "tag:"); ok {
		start, any := strings.CutSuffix(value, "*")
		return i.Tags[key] == value || any && strings.HasPrefix(i.Tags[key], start)
	}
	switch filter {
	case "tag-key":
		_, ok := i.Tags[value]
		return ok
	case "instance.group-id":
		return i.Group == value
	case "instance-id":
		return i.ID == value
	case "instance-state-name":
		return i.State == value
	}
	return false
}

// write writes an instance with the other elements that AWS also sends.
func (i *AWSInstance) write(w io.Writer) {
	var tags strings.Builder
	for _, key := range slices.Sorted(maps.Keys(i.Tags)) {
		tags.WriteString("<item><key>")
		xml.EscapeText(&tags, []byte(key))
		tags.WriteString("</key><value>")
		xml.EscapeText(&tags, []byte(i.Tags[key]))
		tags.WriteString("</value></item>")
	}
	address := ""
	if i.State != "terminated" {
		address = "<privateIpAddress>" + i.Address + "</privateIpAddress>"
	}
	group := "<groupSet><item><groupId>" + i.Group + "</groupId><groupName>web</groupName></item></groupSet>"
	fmt.Fprintf(w, `
<item><reservationId>r-0f1e2d3c4b5a69788</reservationId><ownerId>123456789012</ownerId><groupSet/><instancesSet><item>
 <instanceId>%s</instanceId><imageId>ami-0123456789abcdef0</imageId><instanceState><code>16</code><name>%s</name></instanceState>
 <privateDnsName>ip-10-0-0-1.eu-test-1.compute.internal</privateDnsName><dnsName/><reason/><keyName>ops</keyName><amiLaunchIndex>0</amiLaunchIndex><productCodes/>
 <instanceType>m7g.large</instanceType><launchTime>2026-12-01T08:15:30.000Z</launchTime>
 <placement><availabilityZone>eu-test-1a</availabilityZone><groupName/><tenancy>default</tenancy></placement><monitoring><state>disabled</state></monitoring>
 <subnetId>subnet-0123456789abcdef0</subnetId><vpcId>vpc-0123456789abcdef0</vpcId>%s<sourceDestCheck>true</sourceDestCheck>%s
 <architecture>arm64</architecture><rootDeviceType>ebs</rootDeviceType><rootDeviceName>/dev/xvda</rootDeviceName>
 <blockDeviceMapping><item><deviceName>/dev/xvda</deviceName><ebs><volumeId>vol-0123456789abcdef0</volumeId><status>attached</status>
 <attachTime>2026-12-01T08:15:31.000Z</attachTime><deleteOnTermination>true</deleteOnTermination></ebs></item></blockDeviceMapping>
 <virtualizationType>hvm</virtualizationType><clientToken>fleet-01234567-89ab-cdef-0123-456789abcdef-0</clientToken><tagSet>%s</tagSet><hypervisor>xen</hypervisor>
 <networkInterfaceSet><item><networkInterfaceId>eni-0123456789abcdef0</networkInterfaceId><subnetId>subnet-0123456789abcdef0</subnetId><vpcId>vpc-0123456789abcdef0</vpcId>
 <description/><ownerId>123456789012</ownerId><status>in-use</status><macAddress>02:00:00:00:00:01</macAddress>%s<sourceDestCheck>true</sourceDestCheck>%s
 <attachment><attachmentId>eni-attach-0123456789abcdef0</attachmentId><deviceIndex>0</deviceIndex><status>attached</status><attachTime>2026-12-01T08:15:30.000Z</attachTime>
 <deleteOnTermination>true</deleteOnTermination><networkCardIndex>0</networkCardIndex></attachment>
 <privateIpAddressesSet><item>%s<primary>true</primary></item></privateIpAddressesSet><ipv6AddressesSet/><interfaceType>interface</interfaceType></item></networkInterfaceSet>
 <iamInstanceProfile><arn>arn:aws:iam::123456789012:instance-profile/web</arn><id>AIPA0123456789ABCDEF0</id></iamInstanceProfile><ebsOptimized>true</ebsOptimized><enaSupport>true</enaSupport>
 <cpuOptions><coreCount>2</coreCount><threadsPerCore>1</threadsPerCore></cpuOptions>
 <capacityReservationSpecification><capacityReservationPreference>open</capacityReservationPreference></capacityReservationSpecification>
 <hibernationOptions><configured>false</configured></hibernationOptions><enclaveOptions><enabled>false</enabled></enclaveOptions>
 <metadataOptions><state>applied</state><httpTokens>required</httpTokens><httpPutResponseHopLimit>2</httpPutResponseHopLimit><httpEndpoint>enabled</httpEndpoint></metadataOptions>
</item></instancesSet></item>`, i.ID, i.State, address, group, tags.String(), address, group, address)
}
