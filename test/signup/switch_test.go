package signup

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestRefusedSwitchLetsLargeChangeWait: the operator is told that nothing was reloaded.
func TestRefusedSwitchLetsLargeChangeWait(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", "name,id,active\nacme,1,no\n")}})[0]
	b.WriteFile(t, "t.csv", "name,id\nacme,1\n")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv", "store: true", 1))
	_, err := b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the store has no tenant acme")
	expect(t, []*balancer{b}, "acme.app.test", "", "403")
}
