package ingress

import (
	"crypto/tls"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/internal/kubernetes"
)

// These types have the fields that Jetway needs. Only those that it writes back have tags.

// objects is a copy of the cluster, by NAMESPACE/NAME. No object changes, except for what it remembers of its own content.
type objects struct {
	IngressClasses map[string]*ingressClass
	Ingresses      map[string]*ingress
	GatewayClasses map[string]*gatewayClass
	Gateways       map[string]*gateway
	ListenerSets   map[string]*listenerSet
	HTTPRoutes     map[string]*route
	GRPCRoutes     map[string]*route
	Grants         map[string]*referenceGrant
	TLSPolicies    map[string]*tlsPolicy
	Namespaces     map[string]*namespace
	Services       map[string]*service
	Slices         map[string]*endpointSlice
	Secrets        map[string]*secret
	ConfigMaps     map[string]*configMap
	NginxSettings  map[string]*settingsMap // all ConfigMaps in the namespace of that of ingress-nginx
	Pods           map[string]*pod         // of Jetway
	Nodes          map[string]*node
	Losses         map[string]loss `json:",omitempty"` // of Ingresses; only saved objects have them
}

// object is a pointer to any of these types.
type object interface {
	comparable
	Key() string
	meta() *metadata
}

type header struct{ Metadata metadata }

type metadata struct {
	Namespace, Name, UID, ResourceVersion, CreationTimestamp string
	Generation                                               int64
	Labels                                                   map[string]string `json:",omitempty"`
	Annotations                                              annotations       `json:",omitempty"`

	memo *memo
	rank string // see order
}

// memo is what an Ingress or a route remembers from one translation to the next. It stays while only the status changes.
type memo struct {
	ingress *parsedIngress
	route   []parsedRule
	status  verdicts
}

func (m *metadata) remembered() *memo {
	if m.memo == nil { // the object is not from a watch
		m.memo = new(memo)
	}
	return m.memo
}

func (h *header) Key() string     { return h.Metadata.Namespace + "/" + h.Metadata.Name }
func (h *header) meta() *metadata { return &h.Metadata }

// oldestFirst returns objects in the order in which they win conflicts.
func oldestFirst[T object](all map[string]T) []T {
	return sortedBy(all, func(o T) string { return o.meta().order() })
}

// sortedBy leaves out the objects for which order returns nothing.
func sortedBy[T object](all map[string]T, order func(T) string) []T {
	type entry struct { // sorting these reads much less memory
		order  string
		object T
	}
	entries := make([]entry, 0, len(all))
	for _, o := range all {
		if key := order(o); key != "" {
			entries = append(entries, entry{key, o})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.order, b.order) })
	list := make([]T, len(entries))
	for i, e := range entries {
		list[i] = e.object
	}
	return list
}

// order is lowest for the object that wins a conflict.
func (m *metadata) order() string {
	if m.rank == "" {
		m.rank = m.CreationTimestamp + " " + m.Namespace + " " + m.Name
	}
	return m.rank
}

// annotations has only those for controllers of Ingress objects, because others can be large or secret.
type annotations map[string]string

func (a *annotations) UnmarshalJSON(data []byte) error {
	var all map[string]string
	err := json.Unmarshal(data, &all)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if wrong.Field == "" {
			return fmt.Errorf("the annotations have the type %s; expected names with values", wrong.Value)
		}
		return fmt.Errorf("the annotation %s has the type %s; expected text", jsontext.Pointer(wrong.Field).LastToken(), wrong.Value)
	}
	maps.DeleteFunc(all, func(name, _ string) bool {
		prefix, short, _ := strings.Cut(strings.ToLower(name), "/")
		return name != classAnnotation && name != plainAnnotation && !strings.Contains(short, "source-range") && !isGuardName(short) && !strings.HasPrefix(short, "skipper-") &&
			!containsOneOf(prefix, "ingress", "nginx", "haproxy", "konghq", "traefik", "apisix", "higress", "appprotect", "ngrok")
	})
	if len(all) > 0 {
		*a = all
	}
	return err
}

func containsOneOf(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

type (
	namespace struct {
		header
		Status struct{ Phase string } `json:",omitzero"`
	}

	service struct {
		header
		Spec struct {
			Type, ClusterIP, SessionAffinity string
			ExternalName                     string `json:",omitempty"`
			ExternalIPs                      []string
			Ports                            []servicePort
		}
		Status balancerStatus
	}

	servicePort struct {
		Name, Protocol, AppProtocol string
		Port                        int
		TargetPort                  json.RawMessage `json:",omitempty"` // a number or a name
	}

	balancerStatus struct {
		LoadBalancer struct {
			Ingress []balancerAddress `json:"ingress"`
		} `json:"loadBalancer"`
	}

	balancerAddress struct {
		IP       string `json:"ip,omitempty"`
		Hostname string `json:"hostname,omitempty"`
	}

	endpointSlice struct {
		header
		AddressType string
		Ports       []servicePort
		Endpoints   []kubernetes.Endpoint

		of string // see service
	}

	secret struct {
		header
		Data secretData

		pair    *tls.Certificate // see certificate
		problem error
	}

	configMap struct {
		header
		Data struct {
			CA string `json:"ca.crt,omitempty"`
		}
	}

	settingsMap struct {
		header
		Data map[string]string
	}

	pod struct {
		header
		Spec   struct{ NodeName string }
		Status struct{ Phase, HostIP string }
	}

	node struct {
		header
		Status struct {
			Addresses []struct{ Type, Address string }
		}
	}
)

// isDeleted reports whether a namespace is gone or on its way, which a finalizer can hold up for ever. n can be nil.
func (n *namespace) isDeleted() bool { return n == nil || n.Status.Phase == "Terminating" }

// service returns the key of the Service to which the slice belongs.
func (s *endpointSlice) service() string {
	if s.of == "" { // the first call comes before another goroutine has the slice
		s.of = s.Metadata.Namespace + "/" + s.Metadata.Labels["kubernetes.io/service-name"]
	}
	return s.of
}

type (
	ingressClass struct {
		header
		Spec struct{ Controller string }
	}

	ingress struct {
		header
		Spec struct {
			IngressClassName string
			DefaultBackend   *ingressBackend
			TLS              []struct {
				Hosts      []string
				SecretName string
			}
			Rules []struct {
				Host string
				HTTP struct{ Paths []ingressPath }
			}
		}
		Status balancerStatus
	}

	ingressPath struct {
		Path, PathType string
		Backend        ingressBackend
	}

	ingressBackend struct {
		Service struct {
			Name string
			Port struct {
				Name   string
				Number int
			}
		}
		Resource *struct{ APIGroup, Kind, Name string }
	}
)

type (
	// reference names another object. The API server has filled in group and kind.
	reference struct {
		Group       string `json:"group"`
		Kind        string `json:"kind"`
		Namespace   string `json:"namespace,omitempty"`
		Name        string `json:"name"`
		SectionName string `json:"sectionName,omitempty"`
		Port        int    `json:"port,omitempty"`
	}

	gatewayClass struct {
		header
		Spec struct {
			ControllerName string
			ParametersRef  *reference
		}
		Status classStatus
	}

	gateway struct {
		header
		Spec struct {
			GatewayClassName string
			Listeners        []listenerSpec
			Addresses        []wantedAddress
			AllowedListeners struct{ Namespaces namespaceFilter }
			Infrastructure   struct {
				ParametersRef       *reference
				Labels, Annotations map[string]string `json:",omitempty"`
			}
			TLS struct {
				Backend  struct{ ClientCertificateRef *reference }
				Frontend struct {
					Default frontendTLS
					PerPort []struct {
						Port int
						TLS  frontendTLS
					}
				}
			}
		}
		Status gatewayStatus
	}

	gatewayAddress struct {
		Type  string `json:"type"`
		Value string `json:"value"`
	}

	wantedAddress struct {
		gatewayAddress
		Routability string `json:"routability,omitempty"`
	}

	frontendTLS struct{ Validation *clientValidation }

	clientValidation struct {
		CACertificateRefs []reference
		Mode              string
	}

	listenerSet struct {
		header
		Spec struct {
			ParentRef reference
			Listeners []listenerSpec
		}
		Status listenersStatus
	}

	listenerSpec struct {
		Name, Hostname, Protocol string
		Port                     int
		TLS                      struct {
			CertificateRefs    []reference
			FrontendValidation *clientValidation `json:",omitempty"` // up to version 1.3 of the API
		}
		AllowedRoutes struct {
			Namespaces namespaceFilter
			Kinds      []routeKind
		}
		Filters map[string][]struct{ Type string } `json:",omitempty"`
	}

	routeKind struct {
		Group string `json:"group"`
		Kind  string `json:"kind"`
	}

	namespaceFilter struct {
		From     string
		Selector *struct {
			MatchLabels      map[string]string
			MatchExpressions []struct {
				Key, Operator string
				Values        []string
			}
		}
	}

	referenceGrant struct {
		header
		Spec struct{ From, To []reference }
	}

	tlsPolicy struct {
		header
		Spec struct {
			TargetRefs []reference
			Validation struct {
				CACertificateRefs                 []reference
				WellKnownCACertificates, Hostname string
				SubjectAltNames                   []struct{ Hostname, URI string }
			}
		}
		Status policyStatus
	}
)

type (
	// route is an HTTPRoute or a GRPCRoute.
	route struct {
		header
		Spec struct {
			ParentRefs []reference
			Hostnames  []string
			Rules      []routeRule
		}
		Status routeStatus
	}

	routeRule struct {
		Name               string
		Matches            []routeMatch
		Filters            []routeFilter
		BackendRefs        []backendRef
		Timeouts           struct{ Request, BackendRequest string }
		Retry              *struct{}              `json:",omitempty"`
		SessionPersistence *struct{ Type string } `json:",omitempty"`
	}

	routeMatch struct {
		Path                 valueMatch
		Headers, QueryParams []valueMatch
		Method               json.RawMessage `json:",omitempty"` // a text for HTTP, an object for gRPC
	}

	valueMatch struct{ Type, Name, Value string }

	backendRef struct {
		reference
		Weight  *int
		Filters []routeFilter
	}

	headerModifier struct {
		Set, Add []valueMatch
		Remove   []string
	}

	pathModifier struct{ Type, ReplaceFullPath, ReplacePrefixMatch string }

	routeFilter struct {
		Type                                          string
		RequestHeaderModifier, ResponseHeaderModifier headerModifier
		RequestRedirect, URLRewrite                   struct {
			Scheme, Hostname string
			Port, StatusCode int
			Path             pathModifier
		}
		CORS struct {
			AllowOrigins, AllowMethods, AllowHeaders, ExposeHeaders []string
			AllowCredentials                                        bool
			MaxAge                                                  int
		}
	}
)
