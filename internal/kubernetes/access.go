package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"jetway/internal/command"
	"jetway/internal/problem"
)

const (
	serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	kubeconfigWanted  = "the output of kubectl config view --raw --minify"
)

// Access says where the API server is and how to authenticate. Without a Server, it
// is the service account of the pod in which Jetway runs.
type Access struct {
	// how to reach the API server from outside of the cluster; empty: the service account of the pod; for `ingress`, another server in it needs a restart
	Kubeconfig string           `key:"kubeconfig" is:"file"` // package config gives it to UseKubeconfig
	Settings   command.Settings `key:",inline"`              // for the program in its exec

	Server    string // URL
	Namespace string // that of Jetway itself
	text      string // of Kubeconfig
	podDir    string // has the files of the service account; empty: it is not used

	// Dial replaces the network in tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// SplitName splits NAMESPACE/NAME. Without a namespace, the object is in own, the
// namespace of Jetway.
func SplitName(text, own string) (namespace, name string) {
	if namespace, name, ok := strings.Cut(text, "/"); ok {
		return namespace, name
	}
	return own, text
}

// IsOnLoopback reports whether the cluster runs on this machine, as in tests.
func (a *Access) IsOnLoopback() bool {
	server, err := url.Parse(a.Server)
	return err == nil && net.ParseIP(server.Hostname()).IsLoopback()
}

// InPod returns the Access of the service account, if a has no server.
func (a Access) InPod() (Access, error) { return a.inPod(serviceAccountDir, os.Getenv) }

func (a Access) inPod(dir string, env func(string) string) (Access, error) {
	if a.Server != "" {
		a.Namespace = cmp.Or(a.Namespace, "default")
		return a, nil
	}
	host, port := env("KUBERNETES_SERVICE_HOST"), env("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return a, errors.New("not in a pod; outside of the cluster Jetway needs a kubeconfig")
	}
	namespace, err := os.ReadFile(dir + "namespace")
	if err != nil {
		return a, fmt.Errorf("the pod has no service account: %w; check automountServiceAccountToken", err)
	}
	return Access{Server: "https://" + net.JoinHostPort(host, port), podDir: dir, Namespace: strings.TrimSpace(string(namespace))}, nil
}

// UseKubeconfig checks the text of the file a.Kubeconfig, and uses its current context. It runs no
// program. An error continues a sentence that begins with the file.
func (a *Access) UseKubeconfig(text []byte) error {
	a.text = string(text)
	file, err := a.parse()
	if err != nil {
		return err
	}
	cfg, _, err := a.restConfig()
	if err == nil {
		a.Server, a.Namespace = cfg.Host, file.Contexts[file.CurrentContext].Namespace
	}
	return err
}

// parse returns the kubeconfig, with absolute paths. Its current context has a server.
func (a *Access) parse() (*api.Config, error) {
	file, err := clientcmd.Load([]byte(a.text))
	if err != nil { // it can quote a secret
		return nil, problem.New(`is not a kubeconfig; "kubectl config view" shows the mistake`, kubeconfigWanted)
	}
	if c := file.Contexts[file.CurrentContext]; c == nil || file.Clusters[c.Cluster] == nil || !strings.Contains(file.Clusters[c.Cluster].Server, "://") {
		return nil, problem.New("has no server for its current-context", kubeconfigWanted)
	}
	dir, err := filepath.Abs(filepath.Dir(a.Kubeconfig))
	if err != nil {
		return nil, err
	}
	return file, clientcmd.ResolveConfigPaths(file, dir)
}

// restConfig returns the settings of the transport. Files with certificates are read when they are used.
func (a *Access) restConfig() (cfg *rest.Config, tokenFile string, err error) {
	switch {
	case a.podDir != "":
		return &rest.Config{Host: a.Server, TLSClientConfig: rest.TLSClientConfig{CAFile: a.podDir + "ca.crt"}}, a.podDir + "token", nil
	case a.Kubeconfig == "":
		return &rest.Config{Host: a.Server}, "", nil
	}
	file, err := a.parse()
	if err != nil {
		return nil, "", err
	}
	current := file.Contexts[file.CurrentContext]
	cluster, user := file.Clusters[current.Cluster], cmp.Or(file.AuthInfos[current.AuthInfo], api.NewAuthInfo())
	hasOwn := user.Token != "" || user.TokenFile != "" ||
		user.ClientCertificate != "" || len(user.ClientCertificateData) > 0
	switch {
	case user.AuthProvider != nil:
		return nil, "", problem.New("has an auth-provider, which Jetway does not support", "exec, a token or a client certificate")
	case !hasOwn && user.Exec == nil && strings.HasPrefix(cluster.Server, "https:"):
		return nil, "", problem.New("has no credentials for its current-context", "exec, a token or a client certificate")
	case hasOwn:
		user.Exec = nil
	}
	if cfg, err = clientcmd.NewDefaultClientConfig(*file, &clientcmd.ConfigOverrides{}).ClientConfig(); err != nil {
		return nil, "", fmt.Errorf("cannot be used: %w", err)
	}
	return cfg, cfg.BearerTokenFile, nil
}
