package membership

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// enterGatewayCluster is enterCluster with the kinds of the Gateway API, and with the rights and classes of the Helm chart. It also
// returns the folder that test/conformance.sh has filled.
func enterGatewayCluster(t *testing.T) (*cluster, string) {
	dir := os.Getenv("JETWAY_CONFORMANCE")
	if dir == "" {
		t.Skip("needs the conformance suite; test/conformance.sh builds it")
	}
	c := enterCluster(t)
	if c == nil {
		return nil, ""
	}
	c.kubectl("", "create", "-f", filepath.Join(dir, "crds"))
	c.kubectl("", "wait", "--for=condition=Established", "--timeout=2m", "crd", "--all")
	objects, err := helm(t, `{image: x, replicas: 0, ingress: {enabled: true}}`, "template", "jetway", chartFolder, "--api-versions=gateway.networking.k8s.io/v1")
	if err != nil {
		t.Fatal(err)
	}
	c.kubectl(objects, "apply", "-f", "-")
	return c, dir
}

// TestClusterConformance runs the official suite of the Gateway API, and leaves its log and report in its folder. It tests the features
// that Jetway names in the status of its GatewayClass.
func TestClusterConformance(t *testing.T) {
	c, dir := enterGatewayCluster(t)
	if c == nil {
		return
	}
	harness.StartTool(t, filepath.Join(c.dir, "kube-controller-manager"), "--kubeconfig="+c.files+"/admin.conf", "--secure-port=0", "--leader-elect=false",
		"--controllers=namespace,garbagecollector") // the suite deletes what it has made
	c.runNode(filepath.Join(dir, "echo-basic"))
	j := harness.Start(t, `
loadbalancer:
  listeners: [{address: "127.0.0.1:8000"}]
  admin: {address: "127.0.0.1:9280"}
ingress: {kubeconfig: kubeconfig, gateway_addresses: [10.99.200.0/24]}
`, harness.WithFile("kubeconfig", c.account()))
	c.kubectl("", "wait", "--for=condition=Accepted", "--timeout=1m", "gatewayclass/jetway")
	log, err := os.Create(filepath.Join(dir, "suite.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	suite := exec.Command(filepath.Join(dir, "suite"), append([]string{"-test.v", "-test.parallel=8", "-gateway-class=jetway", "-conformance-profiles=GATEWAY-HTTP,GATEWAY-GRPC",
		"-usable-address=10.99.200.1", "-unusable-address=10.99.201.1", "-cleanup-base-resources=false", "-report-output=" + filepath.Join(dir, "report.yaml"),
		"-organization=jetway", "-project=jetway", "-url=https://jetway.example", "-version=dev", "-contact=none"}, strings.Fields(os.Getenv("JETWAY_SUITE_FLAGS"))...)...)
	suite.Env, suite.Stdout, suite.Stderr = append(os.Environ(), "KUBECONFIG="+c.files+"/admin.conf"), log, log
	if err = harness.StartCommand(suite); err == nil {
		err = suite.Wait()
	}
	if os.WriteFile(filepath.Join(dir, "jetway.log"), []byte(j.Log()), 0o600); err != nil {
		t.Errorf("%v; see %s", err, log.Name())
	}
}
