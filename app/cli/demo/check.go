package demo

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const inUseResponses = 50 // responses after which a member counts as in use

// checks sends requests through the demo and prints the expected and the real
// results.
type checks struct {
	topology           *topology
	processes          *processes
	client             *client
	out                io.Writer
	started            time.Time
	deliberatelyBroken bool // the demo runs with --break, to see a failing check
	count              int
	failed             int
}

// checksFailedError means that checks failed, so that "jetway demo --check" exits with
// 1.
type checksFailedError struct{ failed, n int }

func (e checksFailedError) Error() string {
	return fmt.Sprintf("%d of %d checks failed", e.failed, e.n)
}

func runChecks(ctx context.Context, k *checks) error {
	k.printHead()
	parent := ctx
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	go func() {
		k.processes.awaitFailure(ctx)
		cancel() // the other checks may wait for this process
	}()
	elastic := k.startScalingCheck(ctx)
	defer elastic.stop()
	scaled := func(context.Context) error { return k.printScalingResults(elastic) }
	signUp := func(ctx context.Context) error { return playSignUp(ctx, k.printResult) }
	k.checkRouting()
	for _, f := range []func(context.Context) error{k.checkFlood, k.checkAPI, signUp, k.checkBothWorkers, k.checkKilledMember, k.checkRestartedMember, k.checkNewMember, k.checkDrainedMember, k.checkLeavingMember, scaled, k.checkFailover} {
		if err := f(ctx); err != nil {
			k.printResult("the check itself", "no error", err.Error())
		}
		if ctx.Err() != nil {
			break
		}
	}
	if parent.Err() != nil {
		return parent.Err()
	}
	if err := k.processes.unexpectedExit(); err != nil {
		k.printResult("processes", "none stopped unexpectedly", err.Error())
	}
	return k.printSum()
}

func (k *checks) printHead() {
	fmt.Fprintf(k.out, "%-40s | %-34s | %-34s | ok\n", "check", "expected", "seen")
	fmt.Fprintf(k.out, "%s-|-%s-|-%s-|-----\n", strings.Repeat("-", 40), strings.Repeat("-", 34), strings.Repeat("-", 34))
}

// printSum returns an error if a check has failed.
func (k *checks) printSum() error {
	fmt.Fprintf(k.out, "\n%d checks, %d failed, %.1f s\n", k.count, k.failed, time.Since(k.started).Seconds())
	if k.failed > 0 {
		return checksFailedError{k.failed, k.count}
	}
	return nil
}

func (k *checks) printResult(what, expected, seen string) {
	ok := "ok"
	k.count++
	if expected != seen {
		k.failed++
		ok = "FAIL"
	}
	fmt.Fprintf(k.out, "%-40s | %-34s | %-34s | %s\n", what, expected, seen, ok)
}

// checkRouting sends single requests and checks which member responds.
func (k *checks) checkRouting() {
	a, b, jet1 := &k.topology.balancers[0], &k.topology.balancers[1], &k.topology.members[3]
	shared, mgt, jet := sharedDomain+"/worker", sharedDomain+"/mgt", jetDomain+"/worker"
	f := func(what string, q request, show func(reply) string, expected string) {
		r, err := k.client.ask(q)
		if err != nil {
			k.printResult(what, expected, err.Error())
			return
		}
		k.printResult(what, expected, show(r))
	}
	f("worker", request{port: a.HTTP, host: workerHost, path: "/"}, responderText, shared)
	f("worker by wildcard host", request{port: a.HTTP, host: wildcardHost, path: "/"}, responderText, shared)
	f("mgt", request{port: a.HTTP, host: mgtHost, path: "/"}, responderText, mgt)
	f("mgt on a listener not its own", request{port: a.Mapped, host: mgtHost, path: "/"}, responderText, "404 no_host")
	if runtime.GOOS == "linux" {
		f("mgt from an address not allowed", request{port: a.HTTP, host: mgtHost, path: "/", fromOtherAddress: true}, responderText, "404 no_host")
	}
	f("shared tenant", request{port: a.HTTP, host: workerHost, path: "/t/" + sharedTenant + "/"}, responderAndTenantText,
		fmt.Sprintf("%s, tenant %d", shared, sharedTenantID))
	f("private jet", request{port: a.HTTP, host: workerHost, path: "/t/" + jetTenant + "/"}, responderAndTenantText,
		fmt.Sprintf("%s, tenant %d", jet, jetTenantID))
	f("private jet by query", request{port: a.HTTP, host: workerHost, path: "/?tenantDomain=" + jetTenant}, responderText, jet)
	f("super tenant", request{port: a.HTTP, host: workerHost, path: "/t/carbon.super/"}, responderText, shared)
	f("unknown tenant", request{port: a.HTTP, host: workerHost, path: "/t/nobody.com/"}, responderText, shared)
	f("forged tenant header", request{port: a.HTTP, host: workerHost, path: "/", forgedTenantID: "42"}, responderAndTenantText, shared+", no tenant")
	f("unknown host", request{port: a.HTTP, host: "nobody.example.com", path: "/"}, responderText, "404 no_host")
	f("port not mapped", request{port: a.HTTP, host: workerHost, path: "/t/" + jetTenant + "/"}, portText,
		fmt.Sprintf("port %d", jet1.http))
	f("port mapping", request{port: a.Mapped, host: workerHost, path: "/t/" + jetTenant + "/"}, portText,
		fmt.Sprintf("port %d", jet1.mapped))
	f("second load balancer", request{port: b.HTTP, host: workerHost, path: "/t/" + jetTenant + "/"}, responderText, jet)
}

// responderText returns the cluster that has responded, or the status and reason of
// Jetway.
func responderText(r reply) string {
	if r.status != 200 {
		return fmt.Sprintf("%d %s", r.status, r.reason)
	}
	return r.Domain + "/" + r.SubDomain
}

func portText(r reply) string {
	if r.status != 200 {
		return responderText(r)
	}
	return fmt.Sprintf("port %d", r.Port)
}

// responderAndTenantText returns the cluster that has responded and the tenant ID that it
// received.
func responderAndTenantText(r reply) string {
	id, ok := r.Headers["X-Tenant-Id"]
	if r.status != 200 || !ok {
		return responderText(r) + ", no tenant"
	}
	return responderText(r) + ", tenant " + id
}

// startLoadOnWorkers starts clients that send requests to the workers of the shared domain.
func (k *checks) startLoadOnWorkers() *load {
	return startLoad(k.client, request{port: k.topology.balancers[0].HTTP, host: workerHost, path: "/"}, loadConns)
}

func (k *checks) checkBothWorkers(ctx context.Context) error {
	l := k.startLoadOnWorkers()
	defer l.stopAndReport()
	seen := "both respond"
	for _, name := range []string{"worker1", "worker2"} {
		if err := l.awaitResponsesOf(ctx, name, inUseResponses); err != nil {
			seen = err.Error()
		}
	}
	k.printResult("both workers share the load", "both respond", seen)
	return nil
}

// checkKilledMember kills a worker and its agent during at least loadRequestsMin requests,
// like a crash of their machine.
func (k *checks) checkKilledMember(ctx context.Context) error {
	l := k.startLoadOnWorkers()
	defer l.stopAndReport()
	m := &k.topology.members[0]
	if err := l.awaitResponsesOf(ctx, m.name, inUseResponses); err != nil {
		return err
	}
	for _, name := range []string{m.name, m.agentName()} {
		if err := k.processes.signal(name, os.Kill); err != nil {
			return err
		}
	}
	for _, name := range []string{m.name, m.agentName()} {
		if err := k.processes.wait(name); err != nil {
			return err
		}
	}
	l.resetCounts()
	if err := l.awaitRequests(ctx, loadRequestsMin); err != nil {
		return err
	}
	start := time.Now()
	if err := k.awaitState(ctx, m.name, func(state string) bool { return state != "up" }); err != nil {
		return err
	}
	noticed := time.Since(start)
	result := l.stopAndReport()
	k.printResult(fmt.Sprintf("%s killed during %d GETs, %d conns", m.name, l.done.Load(), loadConns), "0 failed", result)
	k.printResult(fmt.Sprintf("%s is out after %.1f s more", m.name, noticed.Seconds()), "not up", "not up")
	k.printResult("new requests to the killed worker", "0 responses", fmt.Sprintf("%d responses", l.responsesOf(m.name)))
	return nil
}

// awaitState waits for a state of a member at the first load balancer.
func (k *checks) awaitState(ctx context.Context, name string, fit func(state string) bool) error {
	return retryUntil(ctx, func() error {
		state, err := k.client.stateOfMember(&k.topology.balancers[0], name)
		if err != nil || fit(state) {
			return err
		}
		return fmt.Errorf("%s is still %s", name, state)
	})
}

func (k *checks) checkRestartedMember(ctx context.Context) error {
	m := &k.topology.members[0]
	return k.startMemberUnderLoad(ctx, m, m.name+" started again")
}

func (k *checks) checkNewMember(ctx context.Context) error {
	return k.startMemberUnderLoad(ctx, &k.topology.spare, k.topology.spare.name+" added")
}

// startMemberUnderLoad starts a member while requests are running, and waits until it responds.
func (k *checks) startMemberUnderLoad(ctx context.Context, m *member, what string) error {
	l := k.startLoadOnWorkers()
	defer l.stopAndReport()
	if err := k.topology.startMember(k.processes, m); err != nil {
		return err
	}
	start, seen := time.Now(), "responds, "
	if err := l.awaitResponsesOf(ctx, m.name, inUseResponses); err != nil {
		seen = err.Error() + ", "
	}
	what = fmt.Sprintf("%s, %.1f s to traffic", what, time.Since(start).Seconds())
	k.printResult(what, "responds, 0 failed", seen+l.stopAndReport())
	return nil
}

// checkDrainedMember drains a worker and uses it again, with the admin API.
func (k *checks) checkDrainedMember(ctx context.Context) error {
	l := k.startLoadOnWorkers()
	defer l.stopAndReport()
	m, b := &k.topology.spare, &k.topology.balancers[0]
	if _, err := k.client.runCommand(b, "drain", m.name); err != nil {
		return err
	}
	l.resetCounts()
	if err := l.awaitRequests(ctx, loadRequestsMin/2); err != nil {
		return err
	}
	k.printResult(m.name+" drained by the admin API", "0 new requests", fmt.Sprintf("%d new requests", l.responsesOf(m.name)))
	if _, err := k.client.runCommand(b, "undrain", m.name); err != nil {
		return err
	}
	seen := "responds, "
	if err := l.awaitResponsesOf(ctx, m.name, inUseResponses); err != nil {
		seen = err.Error() + ", "
	}
	k.printResult(m.name+" undrained", "responds, 0 failed", seen+l.stopAndReport())
	return nil
}

// checkLeavingMember stops a worker properly: first the agent, which drains and leaves, then
// the application.
func (k *checks) checkLeavingMember(ctx context.Context) error {
	l := k.startLoadOnWorkers()
	defer l.stopAndReport()
	m := &k.topology.spare
	if err := k.processes.signal(m.agentName(), syscall.SIGTERM); err != nil {
		return err
	}
	start := time.Now()
	if err := k.awaitState(ctx, m.name, func(state string) bool { return state == "draining" || state == "gone" }); err != nil {
		return err
	}
	what := fmt.Sprintf("%s leaves, draining after %.1f s", m.name, time.Since(start).Seconds())
	l.resetCounts()
	if err := k.awaitState(ctx, m.name, func(state string) bool { return state == "gone" }); err != nil {
		return err
	}
	if err := k.processes.signal(m.name, syscall.SIGTERM); err != nil {
		return err
	}
	if err := l.awaitRequests(ctx, loadRequestsMin/4); err != nil {
		return err
	}
	k.printResult(what, "0 new requests, 0 failed", fmt.Sprintf("%d new requests, %s", l.responsesOf(m.name), l.stopAndReport()))
	return nil
}
