// Package ingress makes routes from the objects of Kubernetes: Ingress, and those of the Gateway API.
//
// A store (store.go) has a copy of the objects. After each change, translate (translation.go) turns all of them into hosts
// with rules, clusters, listeners and certificates, and into the status that each object should have. It only computes.
// The Controller puts the result into effect, and the leader writes the status (writer.go).
//
// Objects are untrusted: what is wrong with one is reported at this object, and changes nothing for the others.
package ingress

import (
	"net/netip"

	"jetway/balancer"
	"jetway/internal/kubernetes"
	"jetway/proxy"
	"jetway/proxy/filter"
)

// Settings is the section ingress of the configuration.
type Settings struct {
	// Jetway serves the IngressClasses and GatewayClasses that name this controller
	Controller string `key:"controller" default:"jetway.dev/controller"`
	// more classes of Ingress objects to serve, such as nginx. Unlike in nginx, a `?` at the end of `rewrite-target` does not drop the query
	Classes []string `key:"classes" is:"name"`
	// where Jetway reads objects; empty: in all namespaces. While Jetway lacks the rights for one that exists, a start keeps the saved routes of all, and warns
	Namespaces []string `key:"namespaces" is:"name"`
	// false: only Ingress objects. Unlike in the specification: `backendRequest` ends with the headers of the response; the first of two conflicting listeners
	// wins; an HTTPRoute and a GRPCRoute can share a host; `attachedRoutes` can count a refused route; `OverlappingTLSConfig` is never set; gRPC without TLS at a configured listener needs its `http2: always`.
	// If a CRD is deleted while Jetway is cut off, its objects stay until a restart, with a warning
	GatewayAPI bool `key:"gateway_api" default:"true"`
	// the Service in front of Jetway, as NAME or NAMESPACE/NAME; its address is written into the status of objects; empty: none
	Service string `key:"service"`
	// IP addresses or names for the status, in place of those of `service`
	Addresses []string `key:"addresses" is:"host"`
	// for a DaemonSet, in place of `service`: the labels of Jetway's pods, such as app=jetway; the status gets the addresses of
	// their nodes; empty: none
	PodLabels string `key:"pod_labels"`
	// the ConfigMap of ingress-nginx, as NAME or NAMESPACE/NAME, see [Ingress](ingress.md#the-configmap); empty: none
	NginxConfigMap string `key:"nginx_config_map"`
	// true: routes can lead to Services of the type ExternalName, and so to any host
	ExternalNames bool `key:"external_names"`
	// each Gateway gets its own address from these networks, which must lead to this host; empty: Gateways share the listeners
	GatewayAddresses []netip.Prefix    `key:"gateway_addresses"`
	Access           kubernetes.Access `key:",inline"`
}

// Base is what routes take from the rest of the configuration. A reload replaces it.
type Base struct {
	Cluster       balancer.ClusterConfig // services.defaults
	Filters       filter.Config          // of services.defaults
	ReadFile      func(path string) ([]byte, error)
	Listeners     []proxy.ListenerConfig
	HTTPSPort     uint16
	TrustsProxies bool
	Addresses     []string               // all on which Jetway listens, also for peers and operators
	Hosts         map[string]bool        // the patterns of all services without their paths, except "*"
	Services      map[string]FileService // by name
}

// FileService is a service of the configuration that routes can name as their backend.
type FileService struct {
	Host       string   // its first pattern, without the path
	Namespaces []string // whose routes may use it; "*": all
}
