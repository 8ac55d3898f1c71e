package daemon

import "context"

// runAdmin serves the admin API as soon as this process is in charge.
func (lb *loadBalancer) runAdmin(ctx context.Context) error {
	select {
	case <-lb.inCharge:
		return lb.admin.Run(ctx)
	case <-ctx.Done():
		return nil
	}
}

// finishAdminRequests gives them as much time as those of clients, in a stop or an upgrade. The components that they need still
// run meanwhile. An order alone takes seconds if a peer is silent.
func (lb *loadBalancer) finishAdminRequests(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-lb.replaced.Done():
	}
	draining, cancel := context.WithTimeout(context.WithoutCancel(ctx), lb.reloader.current.Load().Proxy.Timeouts.Drain)
	defer cancel()
	lb.admin.AwaitRequests(draining)
	<-ctx.Done()
	return nil
}
