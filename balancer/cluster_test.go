package balancer

import "testing"

func TestStatusAbove599CountsAs5xx(t *testing.T) {
	c := newRouter(t, example(t)).Table().Clusters()[0]
	for _, status := range []int{0, 200, 599, 600, 999} {
		c.countEnd(status)
	}
	if got := c.State.Responses[5].Load(); got != 3 {
		t.Errorf("%d responses with 5xx", got)
	}
}
