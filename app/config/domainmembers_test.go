package config

import (
	"testing"

	"jetway/balancer"
)

func TestMemberChecksumsFollowTheMembers(t *testing.T) {
	c := &Config{StaticMembers: []balancer.Member{
		{Domain: "old", Host: "a", HTTP: 80}, {Domain: "old", Host: "b", HTTP: 80},
		{Domain: "next", Host: "a", HTTP: 81}, {Domain: "next", Host: "b", HTTP: 81},
		{Domain: "moved", Host: "B.", HTTP: 81, Weight: 2}, {Domain: "moved", Host: "a", HTTP: 81}}}
	for _, domain := range []string{"old", "next", "moved", "gossip"} {
		c.Clusters = append(c.Clusters, balancer.ClusterConfig{Key: balancer.ClusterID{Domain: domain}})
	}
	if sums := c.MemberChecksums(); len(sums) != 4 || sums["old"] == sums["next"] || sums["moved"] != sums["next"] || sums["gossip"] != "" {
		t.Error(sums)
	}
}
