package source

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/internal/kubernetes"
	"jetway/internal/loop"
)

const (
	// A change is published when no other one came for kubeQuietTime. While changes
	// continue, there is a new list every kubeBurstTime.
	kubeQuietTime = 20 * time.Millisecond
	kubeBurstTime = 500 * time.Millisecond
)

// AllNamespaces in Kubernetes.Namespaces means all namespaces of the cluster.
const AllNamespaces = "*"

// Kubernetes is the Source of members that run in the pods of Services. It also finds
// the other load balancers, if they run in pods.
type Kubernetes struct {
	// where the Services are; empty: in those of services, or in the one of Jetway; `"*"`: in all. Remove a deleted one here: if its rights have gone with it, its last members can stay
	Namespaces []string          `key:"namespaces" is:"namespace"`
	Access     kubernetes.Access `key:",inline"`
	// the Services to use; empty: all that have the annotation `jetway.dev/domain`, or the name of a domain
	Services []KubernetesService `key:"services"`
	Domains  []string            // domains of the configuration
}

// KubernetesService says how to use the pods of a Service.
type KubernetesService struct {
	// the Service; `NAMESPACE/NAME` if it is not in the namespace of Jetway
	Name string `key:"name,required" is:"Kubernetes name"`
	// the domain that its pods serve; empty: that of its annotation, else its name
	Domain string `key:"domain" is:"name"`
	// this and the following keys replace the annotations of the Service
	SubDomains []string `key:"sub_domain" is:"names"`
	// port for plain HTTP; empty: the port called http, or the only one
	HTTP string `key:"http" is:"port or name"`
	// port for HTTPS; empty: the port called https
	HTTPS string `key:"https" is:"port or name"`
	// `public port: port of the pods`
	Ports []balancer.PortMapping `key:"port_mapping,optional" is:"port mapping"`
	// share of the load of each pod
	Weight int `key:"weight,optional" min:"1" max:"1000"`
	// how many requests each pod can handle at the same time
	Capacity int `key:"capacity,optional" min:"1" max:"1000000"`
}

// tags returns the settings in the form of annotations, which they replace.
func (s *KubernetesService) tags() map[string]string {
	tags := map[string]string{announce.TagDomain: s.Domain, announce.TagSubDomain: strings.Join(s.SubDomains, ","), announce.TagHTTP: s.HTTP, announce.TagHTTPS: s.HTTPS}
	if s.Weight > 0 {
		tags[announce.TagWeight] = strconv.Itoa(s.Weight)
	}
	if s.Capacity > 0 {
		tags[announce.TagCapacity] = strconv.Itoa(s.Capacity)
	}
	for _, p := range s.Ports {
		tags[announce.PortMappingTagPrefix+strconv.Itoa(int(p.PublicPort))] = strconv.Itoa(int(p.MemberPort))
	}
	maps.DeleteFunc(tags, func(_, value string) bool { return value == "" })
	return tags
}

// String implements Source.
func (k *Kubernetes) String() string { return balancer.SourceKubernetes }

// Run implements Source. It watches Services and their EndpointSlices.
func (k *Kubernetes) Run(ctx context.Context, env discovery.Env, publish func(discovery.Found)) error {
	access, err := k.Access.InPod()
	if err != nil {
		env.Log.Warn().Err(err).Msg("cannot use membership.kubernetes")
		publish(discovery.Found{Err: err})
		<-ctx.Done()
		return nil
	}
	changed := make(chan struct{}, 1)
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	connector := &kubernetes.Connector{Access: k.Access}
	watch := func(run func(context.Context, *kubernetes.Connector, func())) {
		all.Go(func() {
			loop.RunThroughPanics(ctx, env.Log, "watch of Kubernetes", func(ctx context.Context) error {
				run(ctx, connector, func() { loop.Signal(changed) })
				return nil
			})
		})
	}
	view := newKubeView(k, access)
	for _, n := range view.namespaces {
		watch(n.services.Run)
		watch(n.slices.Run)
	}
	problem := ""
	loop.Debounce(ctx, changed, kubeQuietTime, kubeBurstTime, func() {
		found, err := view.find()
		if found != nil {
			publish(*found)
		}
		if err == nil {
			if problem != "" {
				env.Log.Info().Msg("Jetway can watch Kubernetes again")
			}
			problem = ""
			return
		}
		publish(discovery.Found{Err: err})
		if err.Error() != problem {
			env.Log.Warn().Err(err).Msg("cannot watch Kubernetes; still using the last list of members, if there is one")
		}
		problem = err.Error()
	})
	return nil
}

// kubeNamespace is the copy of a namespace, or of all.
type kubeNamespace struct {
	name     string
	services kubernetes.Watch[kubeService]
	slices   kubernetes.Watch[kubeSlice]
}

func newKubeNamespace(name string) *kubeNamespace {
	in := "/namespaces/" + name
	if name == AllNamespaces {
		in = ""
	}
	n := &kubeNamespace{name: name}
	n.services.Path = "/api/v1" + in + "/services"
	n.slices.Path = "/apis/discovery.k8s.io/v1" + in + "/endpointslices"
	return n
}

func (n *kubeNamespace) covers(namespace string) bool {
	return n.name == namespace || n.name == AllNamespaces
}

// problem returns why the copy may be out of date; nil: it is not.
func (n *kubeNamespace) problem() error {
	err := cmp.Or(n.services.Problem(), n.slices.Problem())
	if kubernetes.IsRefused(err, http.StatusForbidden) {
		return fmt.Errorf("%w; give Jetway the right to list and watch services and endpointslices, see docs/kubernetes.md", err)
	}
	return err
}
