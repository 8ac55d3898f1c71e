package order

import (
	"strings"
	"testing"

	"jetway/balancer"
)

func TestServiceWithoutMembers(t *testing.T) {
	routing := routingWith(onlyAcme, "web: web", "www: www")
	routing.Clusters[1].Key = balancer.WithoutDomain("www")
	router, err := balancer.NewRouter(routing, balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"www": "has no members", "other": "there is no service"} {
		if err := (&Env{Router: router}).checkService(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}
