package ingress

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/app/certificate"
	"jetway/internal/kubernetes"
)

// Files checks the objects of manifests.
func (c Check) Files(manifests []kubernetes.Manifest) (*Report, error) {
	o, invalid := new(objects), new(Report)
	for _, m := range manifests {
		var err error
		switch m.Metadata.Namespace = cmp.Or(m.Metadata.Namespace, "default"); m.APIVersion + " " + m.Kind {
		case "networking.k8s.io/v1 Ingress":
			if err := addManifest(&o.Ingresses, m); err != nil {
				invalid.add(m.Metadata.Namespace, m.Metadata.Name, Reason{refused, "Kubernetes would not accept it: " + err.Error(), "correct it; the values of annotations need quotes"})
			}
		case "extensions/v1beta1 Ingress", "networking.k8s.io/v1beta1 Ingress":
			invalid.add(m.Metadata.Namespace, m.Metadata.Name, Reason{refused, "Kubernetes 1.22 has removed the apiVersion " + m.APIVersion, "check the cluster instead, or convert it to networking.k8s.io/v1"})
		case "networking.k8s.io/v1 IngressClass":
			m.Metadata.Namespace = ""
			err = addManifest(&o.IngressClasses, m)
		case "v1 Service":
			err = addManifest(&o.Services, m)
		case "v1 ConfigMap":
			if problem := addManifest(&o.NginxSettings, m); strings.Contains(m.Metadata.Name, nginxClass) { // of the others, one that is missed is reported
				err = problem
			}
		case "v1 Secret":
			addSecret(o, m)
		case gatewayGroup + "/v1beta1 ReferenceGrant", gatewayGroup + "/v1 ReferenceGrant":
			err = addManifest(&o.Grants, m)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the %s %q: %w", m.Kind, m.Metadata.Name, err)
		}
	}
	if err := c.presume(o); err != nil {
		return nil, err
	}
	r := c.report(o, "default", true)
	r.Objects = append(r.Objects, invalid.Objects...)
	return r, nil
}

func addManifest[T object](all *map[string]T, m kubernetes.Manifest) error {
	var o T
	if err := json.Unmarshal(m.JSON, &o); err != nil {
		return err
	}
	if *all == nil {
		*all = map[string]T{}
	}
	o.meta().Namespace = m.Metadata.Namespace
	(*all)[o.Key()] = o
	return nil
}

// addSecret leaves out one that is encrypted or has placeholders, like one that is not in the files.
func addSecret(o *objects, m kubernetes.Manifest) {
	var written struct {
		Data       map[string][]byte
		StringData map[string]string
		Sops       *struct{}
	}
	if json.Unmarshal(m.JSON, &written) != nil || written.Sops != nil {
		return
	}
	data := map[string][]byte{}
	maps.Copy(data, written.Data)
	for name, value := range written.StringData {
		data[name] = []byte(value)
	}
	m.JSON = jsonOf(struct {
		Metadata struct{ Namespace, Name string }
		Data     map[string][]byte
	}{m.Metadata, data})()
	addManifest(&o.Secrets, m) // it has just been encoded
}

// presume adds the classes and Secrets that a cluster would have beside the files.
func (c Check) presume(o *objects) error {
	stand, err := certificate.SelfSigned(&x509.Certificate{})
	if err != nil {
		return err
	}
	users := []byte("user:{SHA}" + strings.Repeat("A", 27) + "=")
	valid := secretData{CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: stand.Certificate[0]}), Users: users, UserMap: users}
	if o.Secrets == nil {
		o.Secrets = map[string]*secret{}
	}
	if o.IngressClasses == nil {
		o.IngressClasses = map[string]*ingressClass{}
	}
	addClass := func(name string) *ingressClass {
		if o.IngressClasses["/"+name] == nil {
			o.IngressClasses["/"+name] = &ingressClass{header{metadata{Name: name}}, struct{ Controller string }{nginxController}}
		}
		return o.IngressClasses["/"+name]
	}
	if !hasDefaultClass(o) {
		addClass(nginxClass).Metadata.Annotations = annotations{defaultAnnotation: "true"}
	}
	for _, in := range o.Ingresses {
		if class := classOf(in); strings.Contains(class, nginxClass) || slices.Contains(c.Classes, class) {
			addClass(class)
		}
		for _, annotation := range []string{"auth-secret", "auth-tls-secret", "proxy-ssl-secret"} {
			namespace, name := kubernetes.SplitName(strings.TrimSpace(in.Metadata.Annotations[nginxPrefix+annotation]), in.Metadata.Namespace)
			if key := namespace + "/" + name; name != "" && o.Secrets[key] == nil {
				o.Secrets[key] = &secret{header: header{metadata{Namespace: namespace, Name: name}}, Data: valid}
			}
		}
	}
	return nil
}
