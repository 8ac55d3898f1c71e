package source

import (
	"encoding/json"
	"math"
	"strings"

	"jetway/internal/kubernetes"
)

// These types have the fields of Kubernetes objects that Jetway needs.
type (
	kubeService struct {
		Metadata kubeMetadata
		Spec     struct{ Ports []kubePort }
	}

	kubeSlice struct { // an EndpointSlice: some of the pods of a Service
		Metadata    kubeMetadata
		AddressType string
		Endpoints   []kubernetes.Endpoint
		Ports       []kubePort
	}

	kubeMetadata struct {
		Namespace, Name, UID string
		Annotations          kubeTags
		Labels               struct {
			Service string `json:"kubernetes.io/service-name"`
		}
	}

	kubePort struct {
		Name, Protocol, AppProtocol string
		Port                        int // see number
	}

	// kubeTags has the annotations for Jetway, without their prefix.
	kubeTags map[string]string
)

func (s kubeService) Key() string { return s.Metadata.Namespace + "/" + s.Metadata.Name }
func (s kubeSlice) Key() string   { return s.Metadata.Namespace + "/" + s.Metadata.Name }

// number returns 0 if the port has no valid one. The API server does not check that of an EndpointSlice.
func (p kubePort) number() uint16 {
	if p.Port < 0 || p.Port > math.MaxUint16 {
		return 0
	}
	return uint16(p.Port)
}

// UnmarshalJSON keeps only the annotations for Jetway, because others can be large.
func (t *kubeTags) UnmarshalJSON(data []byte) error {
	var all map[string]string
	err := json.Unmarshal(data, &all)
	for name, value := range all {
		if tag, ok := strings.CutPrefix(name, kubeAnnotationPrefix); ok {
			if *t == nil {
				*t = kubeTags{}
			}
			(*t)[tag] = value
		}
	}
	return err
}
