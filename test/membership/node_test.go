package membership

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"jetway/test/harness"
)

// podSpec has what node needs of a pod.
type podSpec struct {
	Metadata struct{ Name, Namespace, UID, DeletionTimestamp string }
	Spec     struct {
		NodeName   string
		Containers []struct {
			Image string
			Env   []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			VolumeMounts []struct{ Name, MountPath string }
		}
		Volumes []struct {
			Name              string
			Secret, ConfigMap volumeSource
		}
	}
}

type volumeSource struct {
	Name, SecretName string
	Items            []struct{ Key, Path string }
}

// node does the work of the scheduler and the kubelet for the conformance suite. A pod with its image echo-basic is a process of
// that program, behind an address of its own. Other pods only become ready.
type node struct {
	*cluster
	echo    string
	started int
	stops   map[string][]func() // by UID
}

// runNode runs the pods of all namespaces until the test ends.
func (c *cluster) runNode(echo string) {
	n := &node{cluster: c, echo: echo, stops: map[string][]func(){}}
	stop, done := make(chan struct{}), make(chan struct{})
	c.t.Cleanup(func() { close(stop); <-done })
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				for uid := range n.stops {
					n.end(uid)
				}
				return
			case <-time.After(500 * time.Millisecond):
				n.step()
			}
		}
	}()
}

// step brings each pod one step further. What fails is tried again in the next one.
func (n *node) step() {
	var pods struct{ Items []podSpec }
	n.request(http.MethodGet, "/api/v1/pods", "", &pods)
	for _, p := range pods.Items {
		m := p.Metadata
		path := "/api/v1/namespaces/" + m.Namespace + "/pods/" + m.Name
		switch _, runs := n.stops[m.UID]; {
		case m.DeletionTimestamp != "":
			n.end(m.UID)
			n.request(http.MethodDelete, path+"?gracePeriodSeconds=0", "", nil)
		case p.Spec.NodeName == "":
			n.request(http.MethodPost, path+"/binding", fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": "node"}}`, m.Name), nil)
		case !runs:
			if err := n.start(&p, path); err != nil {
				n.end(m.UID)
			}
		}
	}
}

func (n *node) end(uid string) {
	for _, stop := range n.stops[uid] {
		stop()
	}
	delete(n.stops, uid)
}

func (n *node) start(p *podSpec, path string) error {
	root := filepath.Join(n.files, p.Metadata.UID)
	if err := n.mount(p, root); err != nil {
		return err
	}
	n.started++
	ip := fmt.Sprintf("10.99.%d.%d", 1+n.started/250, 1+n.started%250)
	if n.stops[p.Metadata.UID] = nil; strings.Contains(p.Spec.Containers[0].Image, "echo-basic") {
		if err := n.startEcho(p, root, ip); err != nil {
			return err
		}
	}
	return n.request(http.MethodPatch, path+"/status", fmt.Sprintf(`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}], "conditions": [{"type": "Ready", "status": "True"}]}}`, ip), nil)
}

// startEcho starts the program. It listens on all addresses, so it gets other ports, to which those of the pod lead.
func (n *node) startEcho(p *podSpec, root, ip string) error {
	cmd, uid := exec.Command(n.echo), p.Metadata.UID
	for _, e := range p.Spec.Containers[0].Env {
		switch {
		case e.ValueFrom.FieldRef.FieldPath == "metadata.name":
			e.Value = p.Metadata.Name
		case e.ValueFrom.FieldRef.FieldPath == "metadata.namespace":
			e.Value = p.Metadata.Namespace
		case filepath.IsAbs(e.Value):
			e.Value = root + e.Value
		}
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}
	for i, port := range [][2]string{{"3000", "HTTP_PORT"}, {"3001", "H2C_PORT"}, {"8443", "HTTPS_PORT"}} {
		own := 12000 + 3*n.started + i
		ln, err := net.Listen("tcp", ip+":"+port[0])
		if err != nil {
			return err
		}
		cmd.Env, n.stops[uid] = append(cmd.Env, fmt.Sprint(port[1], "=", own)), append(n.stops[uid], func() { ln.Close() })
		go passConnections(ln, harness.Loopback(own))
	}
	if err := harness.StartCommand(cmd); err != nil {
		return err
	}
	n.stops[uid] = append(n.stops[uid], func() { cmd.Process.Kill(); cmd.Wait() })
	return nil
}

func passConnections(ln net.Listener, to string) {
	for {
		outer, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer outer.Close()
			if inner, err := net.Dial("tcp", to); err == nil {
				go func() { defer inner.Close(); io.Copy(inner, outer) }()
				io.Copy(outer, inner)
			}
		}()
	}
}

// mount writes the files of Secrets and ConfigMaps below root.
func (n *node) mount(p *podSpec, root string) error {
	for _, at := range p.Spec.Containers[0].VolumeMounts {
		for _, v := range p.Spec.Volumes {
			if v.Name != at.Name {
				continue
			}
			files, err := n.filesOf(p.Metadata.Namespace, v.Secret, v.ConfigMap)
			if err == nil {
				err = os.MkdirAll(root+at.MountPath, 0o700)
			}
			for name, text := range files {
				if err == nil {
					err = os.WriteFile(filepath.Join(root, at.MountPath, name), text, 0o600)
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *node) filesOf(namespace string, secret, configMap volumeSource) (files map[string][]byte, err error) {
	files = map[string][]byte{}
	if secret.SecretName != "" {
		err = n.request(http.MethodGet, "/api/v1/namespaces/"+namespace+"/secrets/"+secret.SecretName, "", &struct{ Data map[string][]byte }{files})
	} else if configMap.Name != "" {
		var object struct{ Data map[string]string }
		err = n.request(http.MethodGet, "/api/v1/namespaces/"+namespace+"/configmaps/"+configMap.Name, "", &object)
		for name, text := range object.Data {
			files[name] = []byte(text)
		}
	}
	for _, item := range append(secret.Items, configMap.Items...) {
		files[item.Path] = files[item.Key]
	}
	return files, err
}
