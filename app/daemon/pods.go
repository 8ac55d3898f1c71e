package daemon

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"jetway/app/standby"
	"jetway/internal/kubernetes"
	"jetway/internal/loop"
	"jetway/internal/problem"
	"jetway/internal/store"
)

// This file is for load balancers that are pods. One that is silent leaves the list when Kubernetes says that it has ended,
// and never because Kubernetes says nothing. A new one is not ready while the state is in pods that it cannot reach.

const (
	askForPodsEvery = time.Second
	askForPodsLimit = 10 * time.Second
	ownPodWait      = 10 * time.Second // for Kubernetes to put a new pod into its Service
	cutOffAfter     = 5 * time.Second  // until then, a new pod may only be slow to connect
	// podStopReserve is the time beyond timeouts.drain in which a pod can stop. The chart gives it 5 seconds more.
	podStopReserve = 15 * time.Second

	// standbyAnnotation is where the chart says whether a pod has standby.
	standbyAnnotation = "jetway.dev/standby"
)

// podKeeper asks for the pods of silent load balancers.
type podKeeper struct {
	lb        *loadBalancer
	connector *kubernetes.Connector
	access    *kubernetes.Access // of connector
	problem   atomic.Pointer[string]
	cutOff    atomic.Pointer[string] // why awaitState waits; nil: it does not, or not for long
	stopBegan atomic.Pointer[time.Time]
}

func (p *podKeeper) noteStop() { p.stopBegan.Store(new(time.Now())) }

// timeToLeave returns how long the hand-over to an heir can take.
func (p *podKeeper) timeToLeave() time.Duration {
	pod, _ := p.lb.members.PeerPods()
	return timeToLeave(pod, p.stopBegan.Load(), p.lb.reloader.current.Load().Proxy.Timeouts.Drain)
}

// timeToLeave gives a pod all the time that its requests have left, because its usage can end with it.
func timeToLeave(pod kubernetes.Pod, stopBegan *time.Time, drain time.Duration) time.Duration {
	if pod == "" || stopBegan == nil {
		return leaveTimeout
	}
	return max(leaveTimeout, drain+podStopReserve-time.Since(*stopBegan))
}

// Run asks until ctx ends.
func (p *podKeeper) Run(ctx context.Context) error {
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
	for _, b := range p.lb.orders.Store.Standings() {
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
func (p *podKeeper) warnings() (list []problem.Problem) {
	if text := p.problem.Load(); text != nil {
		list = append(list, problem.PeerListed.Say(*text))
	}
	if p.stateEndsWithPod() {
		list = append(list, problem.StateDir.Say("state_dir ends with this pod, and there is no database: a pod that is killed loses its usage, and if all pods end at once, "+
			"revoked keys work again and orders, stored tenants, certificates and bills are lost; set persistence or database in the chart, see docs/kubernetes.md"))
	}
	return list
}

// stateEndsWithPod reports whether this is a pod with neither a volume nor a database.
func (p *podKeeper) stateEndsWithPod() bool {
	cfg := p.lb.reloader.current.Load()
	isPod := os.Getenv("KUBERNETES_SERVICE_HOST") != "" && (cfg.Sources.Kubernetes != nil || cfg.Ingress != nil)
	return isPod && !p.lb.orders.Store.HasDatabase() && (cfg.StateDir == "" || kubernetes.EndsWithPod(cfg.StateDir))
}

// awaitState waits while only pods that this one cannot reach have the state. If it became ready, a rollout would end them.
func (p *podKeeper) awaitState(ctx context.Context) {
	lb := p.lb
	if lb.replication == nil || lb.before != nil || !p.stateEndsWithPod() {
		return
	}
	defer p.cutOff.Store(nil)
	for {
		own, _ := lb.members.PeerPods()
		age := time.Since(lb.started)
		hasCopy := lb.orders.Store.Joined() && len(lb.reloader.current.Load().Proxy.Sites) == 0 // another site has only a part
		holders := lb.members.ReadyPods()
		if hasCopy || !isCutOff(holders, lb.mesh.Peers()) || own == "" && age > ownPodWait {
			return
		}
		if own != "" && age > cutOffAfter {
			if !p.mayHandOver(ctx, holders) {
				lb.log.Warn().Msg("the other pods do not listen for peers, so this one begins without their state")
				return
			}
			why := "cannot copy the state from the pod " + holders[0].Name() + ": " + cmp.Or(lb.mesh.LastRefusal(), "no connection (check network policies and the port in standby.listen)") +
				`; this pod stays unready, so that a rollout loses nothing; undo the change, as with "helm rollback", and change a peer key in steps; ` +
				`to accept the loss of all state, delete the Deployment or DaemonSet and run "helm upgrade" again; see docs/kubernetes.md`
			if p.cutOff.Swap(&why) == nil {
				lb.log.Error().Str("reason", why).Msg("not ready, because other pods have the state")
			}
		}
		pause := syncEvery
		if age > cutOffAfter {
			pause = askForPodsEvery
		}
		if !loop.Pause(ctx, pause) {
			return
		}
	}
}

// mayHandOver reports whether one of the pods may have standby. Without it, a pod can give its state to nobody.
func (p *podKeeper) mayHandOver(ctx context.Context, pods []kubernetes.Pod) bool {
	source := p.lb.reloader.current.Load().Sources.Kubernetes
	if source == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, askForPodsLimit)
	defer cancel()
	client, err := (&kubernetes.Connector{Access: source.Access}).Connect(ctx)
	if err != nil {
		return true
	}
	defer client.Close()
	contacts := p.lb.mesh.Contacts()
	return slices.ContainsFunc(pods, func(pod kubernetes.Pod) bool {
		note, err := client.Annotation(ctx, pod, standbyAnnotation)
		return err != nil && !kubernetes.IsRefused(err, http.StatusForbidden) || mayListen(note, contacts)
	})
}

// mayListen reports whether a pod with this standbyAnnotation may listen for peers. Refused connections count only for a pod
// without it, because a network policy can refuse them too.
func mayListen(note string, contacts []store.Contact) bool {
	if note != "" {
		return note != "false"
	}
	others := slices.DeleteFunc(slices.Clone(contacts), func(c store.Contact) bool { return c.IsSelf || c.Problem == "" })
	return len(others) == 0 || slices.ContainsFunc(others, func(c store.Contact) bool { return !c.IsDown })
}

// isCutOff reports whether there are ready pods, but no ready peer. One that is starting has nothing to give.
func isCutOff(ready []kubernetes.Pod, peers []standby.PeerView) bool {
	return len(ready) > 0 && !slices.ContainsFunc(peers, func(v standby.PeerView) bool { return v.Connected && v.Ready })
}
