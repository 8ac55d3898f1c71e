package operate

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestReloadPrintsWarnings(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := site{Jetway: harness.Start(t, fmt.Sprintf(`loadbalancer:
  name: lb1
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
services: {app: {hosts: [app.test], respond: 204, request_headers: {X-Client: $remote_addr}}}
`, harness.FreePort(t), harness.FreePort(t)))}
	if out := run(t, 0, "reload", "--admin", "unix:"+s.Socket()); !strings.Contains(out, "reloaded\n") || !strings.Contains(out, "variable of nginx") {
		t.Error(out)
	}
}
