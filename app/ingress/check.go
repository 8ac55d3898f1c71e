package ingress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/rs/zerolog"

	"jetway/internal/kubernetes"
	"jetway/proxy"
)

// Check predicts what Jetway would make of the Ingress objects of ingress-nginx. It runs the translation that serves them, and changes nothing.
type Check struct {
	Settings Settings
	Base     *Base    // nil: as in the chart, with all classes of ingress-nginx and its ConfigMap
	Classes  []string // more classes of ingress-nginx
}

// Report is the result of a Check.
type Report struct {
	Objects  []Verdict `json:"objects"`
	Problems []string  `json:"problems"` // that concern all objects, and must be solved first
	Notes    []string  `json:"notes"`
}

// Verdict is about one Ingress.
type Verdict struct {
	Namespace string   `json:"namespace"`
	Name      string   `json:"name"`
	Result    string   `json:"result"` // the worst one of its reasons
	Reasons   []Reason `json:"reasons"`
}

// Reason is one thing that Jetway says about an object.
type Reason struct {
	Result string `json:"result"`
	Text   string `json:"text"`
	WayOut string `json:"way_out,omitempty"`
}

const (
	same      = "same"
	different = "different"
	refused   = "refused" // all of it, or a part
)

// Fails reports whether requests that work now would fail.
func (r *Report) Fails() bool {
	return len(r.Problems) > 0 || slices.ContainsFunc(r.Objects, func(v Verdict) bool { return v.Result == refused })
}

// Cluster checks the objects of the API server.
func (c Check) Cluster(ctx context.Context) (*Report, error) {
	access, err := c.Settings.Access.InPod()
	if err != nil {
		return nil, err
	}
	watched := c.settings()
	s := newStore(&watched, access.Namespace)
	if watched.NginxConfigMap == "" {
		s.addSettings("")
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { s.run(ctx, &kubernetes.Connector{Access: c.Settings.Access}, zerolog.Nop()) })
	for {
		o := s.snapshot()
		if err := s.problem(); err != nil {
			return nil, err
		} else if o != nil {
			return c.report(o, access.Namespace, false), nil
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// settings returns those with which Jetway will run, apart from what report finds out.
func (c Check) settings() Settings {
	s := c.Settings
	if c.Base == nil {
		s.Controller, s.GatewayAPI = "jetway.dev/controller", true
	}
	return s
}

// report checks objects. With areSome, those that are missing may exist.
func (c Check) report(o *objects, namespace string, areSome bool) *Report {
	r := &Report{Objects: []Verdict{}, Problems: []string{}}
	settings, base, theirs := c.settings(), c.Base, c.classesIn(o)
	if base == nil {
		settings.Classes = slices.Sorted(maps.Keys(theirs))
		base = &Base{Listeners: []proxy.ListenerConfig{{Name: "http", PublicPort: 80}, {Name: "https", PublicPort: 443, TLS: new(proxy.TLSConfig)}}, HTTPSPort: 443}
		r.Notes = append(r.Notes, fmt.Sprintf("This is the result with ingress.classes: [%s].", strings.Join(settings.Classes, ", ")))
		if len(settings.Classes) > 1 {
			r.Notes = append(r.Notes, "All these classes would have one address. Give an internal one its own release of the chart.")
		}
	}
	switch found := findSettings(o); {
	case settings.NginxConfigMap != "":
	case found == nil:
		r.Notes = append(r.Notes, "No ConfigMap of ingress-nginx was read. If yours has settings, name it with --config-map and in ingress.nginx_config_map.")
	case c.Base == nil:
		settings.NginxConfigMap = found[0]
		r.Notes = append(r.Notes, fmt.Sprintf("This is the result with ingress.nginx_config_map: %s.", found[0]))
		if len(found) > 1 {
			r.Problems = append(r.Problems, fmt.Sprintf("Several ConfigMaps of ingress-nginx have settings: %s. Choose one with --config-map.", strings.Join(found, ", ")))
		}
	default:
		r.Problems = append(r.Problems, fmt.Sprintf("The ConfigMap %s of ingress-nginx has settings, but ingress.nginx_config_map names none.", found[0]))
	}
	t := translate(input{objects: o, settings: &settings, base: base, namespace: namespace, findings: map[*metadata][]*fault{}})
	for _, note := range t.dialect.notes {
		r.Notes = append(r.Notes, "For all objects, "+note+".")
	}
	if key := t.dialect.behindProxy; key != "" {
		r.Problems = append(r.Problems, fmt.Sprintf("With %s, ingress-nginx is behind a proxy. Set trusted_proxies or proxy_protocol in the configuration, and check with -c.", key))
	}
	for _, note := range t.configMapNotes {
		r.Notes = append(r.Notes, note+".")
	}
	others := 0
	for _, key := range slices.Sorted(maps.Keys(o.Ingresses)) {
		switch in := o.Ingresses[key]; {
		case in.Metadata.remembered().ingress != nil:
			reasons := reasonsFor(in, t.findings[&in.Metadata], areSome)
			if theirs[classOf(in)] && in.parsed().dialect == nil {
				reasons = append(reasons, Reason{refused, "Jetway does not take " + classOf(in) + " for a class of ingress-nginx, so it follows neither its matching nor its ConfigMap",
					"give the class an IngressClass with the controller " + nginxController})
			}
			r.add(in.Metadata.Namespace, in.Metadata.Name, reasons...)
		case theirs[classOf(in)]:
			r.add(in.Metadata.Namespace, in.Metadata.Name, Reason{refused, "Jetway does not serve the class " + classOf(in), "add it to ingress.classes"})
		case classOf(in) == "" && !hasDefaultClass(o):
			r.add(in.Metadata.Namespace, in.Metadata.Name, Reason{refused, "it has no class, and no IngressClass is the default", "set its ingressClassName, or make a class the default"})
		default:
			others++
		}
	}
	if others > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("Ingress objects in the classes of other controllers, which are left out: %d. --class adds a class.", others))
	}
	if areSome {
		r.Notes = append(r.Notes, "Services and Secrets that are not in the files count as valid.")
	}
	r.Notes = append(r.Notes, "By default, Jetway has no limit for bodies and sends no HSTS. Its timeouts and error pages are its own.")
	return r
}

// classesIn returns the classes of ingress-nginx.
func (c Check) classesIn(o *objects) map[string]bool {
	all := map[string]bool{nginxClass: true}
	for _, name := range c.Classes {
		all[name] = true
	}
	for _, class := range o.IngressClasses {
		if isOfNginx(class.Metadata.Name, class.Spec.Controller) {
			all[class.Metadata.Name] = true
		}
	}
	for _, in := range o.Ingresses {
		if name := classOf(in); o.IngressClasses["/"+name] == nil && isOfNginx(name, "") {
			all[name] = true
		}
	}
	return all
}

func hasDefaultClass(o *objects) bool {
	return slices.ContainsFunc(oldestFirst(o.IngressClasses), func(c *ingressClass) bool { return c.Metadata.Annotations[defaultAnnotation] == "true" })
}

// findSettings returns the ConfigMaps that look like that of ingress-nginx, and mean something to Jetway.
func findSettings(o *objects) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(o.NginxSettings)) {
		m := &o.NginxSettings[key].Metadata
		if m.Labels["app.kubernetes.io/name"] != "ingress-nginx" && !containsOneOf(m.Name, "ingress-nginx-controller", "nginx-ingress-controller", "nginx-configuration", "nginx-load-balancer-conf") {
			continue
		}
		t := &translation{input: input{objects: o, settings: new(Settings), base: new(Base)}}
		t.knownDialect = t.readDialect()
		if t.settings.NginxConfigMap = key; t.readDialect() != t.knownDialect {
			keys = append(keys, key)
		}
	}
	return keys
}

func (r *Report) add(namespace, name string, reasons ...Reason) {
	v := Verdict{namespace, name, same, []Reason{}}
	for _, result := range []string{refused, different, same} {
		for _, one := range reasons {
			if one.Result == result && !slices.Contains(v.Reasons, one) {
				v.Reasons = append(v.Reasons, one)
				v.Result = v.Reasons[0].Result
			}
		}
	}
	r.Objects = append(r.Objects, v)
}

func reasonsFor(in *ingress, faults []*fault, areSome bool) (list []Reason) {
	for _, f := range faults {
		switch {
		case f.isHarmless && areSome && f.lacks != "":
		case f.isHarmless:
			list = append(list, Reason{Result: same, Text: clip(f.message)})
		case strings.HasSuffix(f.reason, "Ignored"), f.reason == "Unguarded":
			list = append(list, Reason{different, clip(f.message), cmp.Or(f.wayOut, "correct it, or do without it")})
		default:
			list = append(list, Reason{refused, clip(f.message), cmp.Or(f.wayOut, map[string]string{"HostReserved": "remove the host from the configuration or from the Ingress",
				"NoHTTPS": "add a listener with tls", "RefNotPermitted": "add the namespace to route_namespaces"}[f.reason], "change the object as the reason says")})
		}
	}
	note := func(applies bool, text string) {
		if applies {
			list = append(list, Reason{Result: same, Text: text})
		}
	}
	p := in.parsed()
	note(!p.rangeOrLogin && (p.allow != nil || p.deny != nil || p.location.and(p.server).access != nil), "clients outside of its source ranges get 404, not 403")
	note(p.limit != nil, "clients above its limits get 429, not 503")
	note(p.options.Sticky, "its session cookie gets another name, so sessions begin anew once")
	note(classOf(in) == "" && areSome, "it has no class, so that of ingress-nginx must be the default one")
	return list
}
