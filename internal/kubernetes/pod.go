package kubernetes

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"jetway/internal/text"
)

// podSizeMax is above the size of any object that Kubernetes stores.
const podSizeMax = 4 << 20

// Pod tells a pod from all others, also from the next one with its name: CLUSTER/NAMESPACE/NAME/UID. The UID can be empty.
type Pod string

// NewPod returns the pod of an endpoint. cluster is from Access.Cluster.
func NewPod(cluster, namespace string, e *Endpoint) Pod {
	return Pod(strings.Join([]string{cluster, namespace, e.TargetRef.Name, e.TargetRef.UID}, "/"))
}

func (p Pod) part(i int) string { return append(strings.Split(string(p), "/"), "", "", "")[i] }

// Cluster returns the result of Access.Cluster for it.
func (p Pod) Cluster() string { return p.part(0) }

// Name returns its name, without the namespace.
func (p Pod) Name() string { return p.part(2) }

// Cluster returns a word that differs between clusters. It follows from their CAs, because all pods have one address for
// the API server.
func (a *Access) Cluster() string {
	mark := []byte(a.Server)
	if cfg, _, err := a.restConfig(); err == nil && len(cfg.CAData) > 0 {
		mark = cfg.CAData
	} else if err == nil && cfg.CAFile != "" {
		mark, _ = text.Read(cfg.CAFile, text.SmallFile) // without it, no request works
	}
	return fmt.Sprintf("%.6x", sha256.Sum256(mark))
}

// podObject is what Jetway reads of a pod.
type podObject struct {
	Metadata struct {
		UID         string
		Annotations map[string]string
	}
	Status struct{ Phase string }
}

func (c *Client) getPod(ctx context.Context, p Pod) (pod podObject, _ error) {
	body, err := c.Do(ctx, http.MethodGet, "/api/v1/namespaces/"+url.PathEscape(p.part(1))+"/pods/"+url.PathEscape(p.Name()), nil)
	if err != nil {
		return pod, err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, podSizeMax)).Decode(&pod); err != nil {
		return podObject{}, fmt.Errorf("cannot read the pod: %w", err)
	}
	return pod, nil
}

// Annotation returns an annotation of a pod of its cluster; empty: it has none with this name.
func (c *Client) Annotation(ctx context.Context, p Pod, name string) (string, error) {
	pod, err := c.getPod(ctx, p)
	return pod.Metadata.Annotations[name], err
}

// HasEnded reports whether the API server says that a pod of its cluster is gone, or will never run again.
func (c *Client) HasEnded(ctx context.Context, p Pod) (bool, error) {
	pod, err := c.getPod(ctx, p)
	if IsRefused(err, http.StatusNotFound) && err.Error() == fmt.Sprintf("pods %q not found", p.Name()) { // a proxy has other words
		return true, nil
	} else if err != nil {
		return false, err
	}
	isOther := p.part(3) != "" && pod.Metadata.UID != "" && pod.Metadata.UID != p.part(3)
	return isOther || pod.Status.Phase == "Failed" || pod.Status.Phase == "Succeeded", nil
}
