package config

import (
	"cmp"
	"fmt"
	"strings"

	"jetway/app/autoscale"
	"jetway/app/autoscale/driver"
	"jetway/balancer"
	"jetway/internal/text"
)

// clusterScaling has the inherited keys for the size of a cluster.
type clusterScaling struct {
	Settings autoscale.Settings `key:",inline"`
	// queue for requests while an elastic cluster has no members; requests over these limits get 503, as do those that wait during an upgrade
	Queue balancer.QueueLimits `key:"autoscale.wait"`
	// how Jetway starts and stops members: one of aws, exec, kubernetes, process and webhook
	Driver *driver.Config `key:"autoscale.driver"`
}

// checkScaling checks the keys of one level, together with those that it
// inherits.
func (d *decoder) checkScaling(e *clusterScaling) {
	s := &e.Settings
	if at := cmp.Or(d.at(&s.Min), d.at(&s.Max)); at != nil && s.Min > s.Max {
		d.problem(at, fmt.Sprintf("min_app_instances %d is above max_app_instances %d", s.Min, s.Max), "a minimum up to max_app_instances")
	}
	at := d.at(&e.Driver)
	if at == nil {
		return
	}
	given := 0
	for _, isGiven := range []bool{e.Driver.AWS != nil, e.Driver.Exec != nil, e.Driver.Kubernetes != nil, e.Driver.Process != nil, e.Driver.Webhook != nil} {
		if isGiven {
			given++
		}
	}
	switch {
	case len(at.Content) == 0:
		d.problem(at, "driver is empty", "one of aws, exec, kubernetes, process and webhook")
	case given > 1:
		d.problem(at, "driver has several of aws, exec, kubernetes, process and webhook", "one of them")
	}
	if a := e.Driver.AWS; a != nil {
		d.checkAWSAccount(d.at(a), &a.Account)
	}
	if k := e.Driver.Kubernetes; k != nil {
		d.readKubeconfig(&k.Access)
	}
	if x := e.Driver.Exec; x != nil {
		x.ConfigDir = d.dir
	}
	if p := e.Driver.Process; p != nil {
		p.ConfigDir = d.dir
	}
	if w := e.Driver.Webhook; w != nil && w.Secret != "" && w.SecretFile != "" {
		d.problem(d.at(&w.SecretFile), "secret and secret_file are both given", "one of them")
	} else if w != nil && w.SecretFile != "" {
		if saved, err := text.ReadSaved(w.SecretFile, text.SmallFile); err == nil && strings.TrimSpace(saved) == "" {
			d.warn(d.at(&w.SecretFile), "the file is empty, so orders have no signature", "a secret in it, or no secret_file")
		}
	}
	if p := e.Driver.Process; p != nil && p.Ports.First == 0 && strings.Contains(strings.Join(p.Command, " "), "{port}") {
		d.problem(d.at(p), "the command uses {port}, but ports is missing", "ports: 9800-9899")
	}
}

// completeScaling completes the clusters that are scaled automatically. These
// are the ones with a driver or a dry run.
func (d *decoder) completeScaling(c *Config, cl *balancer.ClusterConfig, e clusterScaling) {
	c.scaling[cl.Key] = e
	s := e.Settings
	s.StartupDelay, s.WSO2.Interval = c.MemberStartupDelay, c.ScalingInterval
	if e.Driver != nil {
		s.Driver = *e.Driver
	}
	if e.Driver == nil && !s.DryRun {
		return
	}
	cl.Elastic, cl.StartsNone = true, s.DryRun
	if e.Driver != nil && !s.DryRun {
		cl.Queue = e.Queue
		cl.Queue.MemberInFlight = max(int(s.Concurrency.Target), 1)
		if s.Policy == autoscale.PolicyWSO2 {
			w := &s.WSO2
			cl.Queue.MemberInFlight = max(int(w.MaxRequestsPerSecond*w.Interval.Seconds()*w.AlarmingUpperRate), 1)
		}
	}
	if cl.Key.IsGuest() {
		return
	}
	at := d.at(e.Driver)
	if s.Policy == autoscale.PolicyConcurrency && s.Concurrency.PanicWindow > s.Concurrency.StableWindow && at != nil {
		d.problem(at, fmt.Sprintf("panic_window %s of %s is longer than stable_window %s", s.Concurrency.PanicWindow, cl.Key, s.Concurrency.StableWindow), "a panic_window up to the stable_window")
	}
	if s.Driver.Process != nil && c.StateDir == "" && !s.DryRun {
		d.warn(at, fmt.Sprintf("%s uses driver process without state_dir, so Jetway cannot find its processes after a restart", cl.Key), "loadbalancer.state_dir")
	}
	if a := s.Driver.AWS; a != nil && a.Group != "" && len(c.Sources.AWS) == 0 {
		d.problem(at, fmt.Sprintf("%s uses driver aws, but membership.aws is missing, so Jetway does not know which member is on which instance", cl.Key), "the instances of the group in membership.aws")
	}
	c.Autoscale.Clusters = append(c.Autoscale.Clusters, autoscale.ClusterConfig{Key: cl.Key, Settings: s})
}
