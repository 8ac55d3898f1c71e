package config

import (
	"strings"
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

func TestPortChecksumsSurviveAnotherPort(t *testing.T) {
	c := &Config{StaticMembers: []balancer.Member{{Domain: "one", Host: "a", HTTP: 80}, {Domain: "two", Host: "a", HTTP: 80, HTTPS: 443}, {Domain: "other", Host: "a", HTTP: 81}}}
	for _, m := range c.StaticMembers {
		c.Clusters = append(c.Clusters, balancer.ClusterConfig{Key: balancer.ClusterID{Domain: m.Domain}})
	}
	sums := c.PortChecksums()
	if port := strings.Fields(sums["one"])[1]; !strings.Contains(sums["two"], port) || strings.Contains(sums["other"], port) {
		t.Error(sums)
	}
	if stored := checksum("a 80 0 []\n"); !strings.HasSuffix(c.MemberChecksums()["one"], stored) {
		t.Error("stored releases have other checksums")
	}
}
