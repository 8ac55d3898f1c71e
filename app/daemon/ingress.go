package daemon

import (
	"jetway/app/config"
	"jetway/app/ingress"
	"jetway/balancer"
	"jetway/internal/problem"
)

// newIngress connects the routes of Kubernetes, if the configuration wants them.
func (lb *loadBalancer) newIngress(cfg *config.Config) {
	if cfg.Ingress == nil {
		return
	}
	filters := lb.filters.Beside()
	lb.reloader.followUsers = append(lb.reloader.followUsers, filters.FollowUsers) // routes get the login of the defaults
	lb.ingress = ingress.New(*cfg.Ingress, cfg.IngressBase, ingress.Options{Router: lb.router, Server: lb.server, Filters: filters,
		AddKeys: lb.addCookieKeys, Leads: scalingCoordinator{lb}.Leader, OwnsDisk: lb.ownsState.Load, StateDir: cfg.StateDir, Log: lb.log})
}

// ingressComponents returns what runs for the routes of Kubernetes.
func (lb *loadBalancer) ingressComponents() []component {
	if lb.ingress == nil {
		return nil
	}
	return []component{
		{name: "routes of Kubernetes", stage: stageBackground, run: lb.ingress.Run, warnings: lb.codedWithoutSecrets(problem.Ingress, lb.ingress.Warnings), prepare: func(c *change) (commit, abort func(), err error) {
			return func() {
				if lb.ingress.SetBase(c.next.IngressBase); c.next.Ingress != nil {
					lb.ingress.Connector.Renew(c.next.Ingress.Access)
				}
			}, nil, nil
		}},
		{name: "filters of Kubernetes", stage: stageBackground, run: lb.ingress.Filters.Run},
	}
}

// addCookieKeys sets the cookie keys of clusters whose members are pods.
func (lb *loadBalancer) addCookieKeys(clusters []balancer.ClusterConfig) error {
	if _, err := lb.sessions.prepare(lb.reloader.current.Load(), &balancer.Config{Clusters: clusters}); err != nil {
		return err
	}
	if lb.ownsState.Load() {
		lb.sessions.saveKey()
	}
	return nil
}
