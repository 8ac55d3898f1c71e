package source

import (
	"encoding/json"
	"strings"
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
		Endpoints   []kubeEndpoint
		Ports       []kubePort
	}

	kubeMetadata struct {
		Namespace, Name string
		Annotations     kubeTags
		Labels          struct {
			Service string `json:"kubernetes.io/service-name"`
		}
	}

	kubeEndpoint struct {
		Addresses  []string
		Conditions struct{ Ready, Serving, Terminating *bool }
		TargetRef  struct{ Kind, Name string }
		Zone       string
	}

	kubePort struct {
		Name, Protocol, AppProtocol string
		Port                        uint16
	}

	// kubeTags has the annotations for Jetway, without their prefix.
	kubeTags map[string]string
)

func (s kubeService) Key() string { return s.Metadata.Namespace + "/" + s.Metadata.Name }
func (s kubeSlice) Key() string   { return s.Metadata.Namespace + "/" + s.Metadata.Name }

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

// state reports whether the pod gets requests, and whether it is ending. A pod that
// ends can still serve its sessions.
func (e *kubeEndpoint) state() (serves, terminating bool) {
	is := func(condition *bool, missing bool) bool {
		if condition == nil {
			return missing
		}
		return *condition
	}
	ready := is(e.Conditions.Ready, true)
	terminating = is(e.Conditions.Terminating, false)
	return ready || terminating && is(e.Conditions.Serving, true), terminating
}
