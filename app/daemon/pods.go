package daemon

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"jetway/internal/kubernetes"
	"jetway/internal/loop"
	"jetway/internal/store"
)

// This file is for load balancers that are pods. One that is silent leaves the list when Kubernetes says that it has ended,
// and never because Kubernetes says nothing.

const (
	askForPodsEvery = time.Second
	askForPodsLimit = 10 * time.Second
)

// podKeeper asks for the pods of silent load balancers.
type podKeeper struct {
	lb *loadBalancer
	// seen has the pods of peers by name, for entries that name none, as those of release 7e7b4e3.
	seen      map[string]kubernetes.Pod
	connector *kubernetes.Connector
	access    *kubernetes.Access // of connector
	problem   atomic.Pointer[string]
}

// Run asks until ctx ends.
func (p *podKeeper) Run(ctx context.Context) error {
	p.seen = map[string]kubernetes.Pod{}
	for loop.Pause(ctx, askForPodsEvery) {
		var problem *string
		if source := p.lb.reloader.current.Load().Sources.Kubernetes; source != nil {
			problem = p.removeEnded(ctx, &source.Access, p.silent())
		}
		p.problem.Store(problem)
	}
	return nil
}

// silent returns the listed load balancers of this cluster that are not connected, with their pods.
func (p *podKeeper) silent() (list []store.Balancer) {
	_, peers := p.lb.members.PeerPods()
	if len(peers) == 0 {
		return nil
	}
	all := p.lb.orders.Store.Standings()
	maps.DeleteFunc(p.seen, func(name string, _ kubernetes.Pod) bool {
		return !slices.ContainsFunc(all, func(b store.Standing) bool { return b.Name == name })
	})
	for _, pod := range peers {
		p.seen[pod.Name()] = pod
	}
	for _, b := range all {
		if b.Site == p.lb.orders.site() {
			b.Pod = cmp.Or(b.Pod, string(p.seen[b.Name]))
		}
		if b.IsListed && !b.IsConnected && b.Pod != "" && kubernetes.Pod(b.Pod).Cluster() == peers[0].Cluster() {
			list = append(list, b.Balancer)
		}
	}
	return list
}

// removeEnded returns why it cannot find out about some; nil: it can.
func (p *podKeeper) removeEnded(ctx context.Context, access *kubernetes.Access, silent []store.Balancer) (problem *string) {
	if len(silent) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askForPodsLimit)
	defer cancel()
	if p.access != access {
		p.access, p.connector = access, &kubernetes.Connector{Access: *access}
	}
	client, err := p.connector.Connect(ctx)
	if err != nil {
		return new("cannot ask Kubernetes for the pods of silent load balancers: " + err.Error())
	}
	defer client.Close()
	for _, b := range silent {
		switch hasEnded, err := client.HasEnded(ctx, kubernetes.Pod(b.Pod)); {
		case kubernetes.IsRefused(err, http.StatusForbidden):
			problem = new("load balancer " + b.Name + " is silent, and stays listed even if its pod is gone; give Jetway the right to get pods, see docs/kubernetes.md")
		case err != nil:
			problem = new("load balancer " + b.Name + " is silent, and stays listed until Kubernetes says that its pod is gone: " + err.Error())
		case hasEnded && p.lb.orders.Store.Lose(b):
			p.lb.log.Warn().Str("peer", b.Name).Msg("the pod of a load balancer has ended without a hand-over; it is no longer listed")
		}
	}
	return problem
}

// warnings also says what ends with the pods.
func (p *podKeeper) warnings() (lines []string) {
	if problem := p.problem.Load(); problem != nil {
		lines = append(lines, *problem)
	}
	cfg := p.lb.reloader.current.Load()
	isPod := os.Getenv("KUBERNETES_SERVICE_HOST") != "" && (cfg.Sources.Kubernetes != nil || cfg.Ingress != nil)
	if isPod && !p.lb.orders.Store.HasDatabase() && (cfg.StateDir == "" || kubernetes.EndsWithPod(cfg.StateDir)) {
		lines = append(lines, "state_dir ends with this pod, and there is no database: a pod that is killed loses its usage, and if all pods end at once, "+
			"revoked keys work again and orders, stored tenants, certificates and bills are lost; set persistence or database in the chart, see docs/kubernetes.md")
	}
	return lines
}
