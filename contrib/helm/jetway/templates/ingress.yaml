{{- /* The configuration, with what Ingress objects need: a listener for HTTPS, and gRPC without TLS. */}}
{{- define "jetway.config" -}}
{{- $config := deepCopy .Values.config }}
{{- if .Values.ingress.enabled }}
{{- $own := dict "controller" (printf "jetway.dev/%s" (eq .Release.Name "jetway" | ternary "controller" .Release.Name)) }}
{{- if .Values.daemonSet }}
{{- $_ := set $own "pod_labels" (printf "app.kubernetes.io/name=jetway,app.kubernetes.io/instance=%s" .Release.Name) }}
{{- else }}
{{- $_ := set $own "service" .Release.Name }}
{{- end }}
{{- $_ := set $config "ingress" (mergeOverwrite $own ($config.ingress | default dict)) }}
{{- $secure := false }}
{{- range $config.loadbalancer.listeners }}
{{- if or (hasKey . "tls") .tls_in_front }}{{ $secure = true }}{{ else if not .http2 }}{{ $_ := set . "http2" "always" }}{{ end }}
{{- end }}
{{- if not $secure }}
{{- $_ := set $config.loadbalancer "listeners" (append $config.loadbalancer.listeners (dict "address" ":8443" "public_port" 443 "tls" dict)) }}
{{- end }}
{{- else if not $config.services }}
{{- fail "set config.services, or ingress.enabled" }}
{{- end }}
{{- if (.Values.database).secret }}
{{- $store := $config.store | default dict }}
{{- if or (kindIs "string" $store) $store.dsn $store.dsn_file }}{{ fail "database.secret and config.store both name a database; keep one" }}{{ end }}
{{- $_ := set $config "store" (set $store "dsn_file" "database.dsn") }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- define "jetway.routeRules" }}
  - {apiGroups: [""], resources: [services, secrets{{ if .gateways }}, configmaps{{ end }}], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [patch]}
  {{- if .gateways }}
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gateways, listenersets, httproutes, grpcroutes, backendtlspolicies, referencegrants]
    verbs: [list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gateways/status, listenersets/status, httproutes/status, grpcroutes/status, backendtlspolicies/status]
    verbs: [patch]
  {{- end }}
{{- end }}

{{- if .Values.ingress.enabled }}
{{- $ingress := (include "jetway.config" . | fromYaml).ingress }}
{{- $with := dict "gateways" (dig "gateway_api" true $ingress) }}
{{- $name := printf "%s-%s-routes" .Release.Namespace .Release.Name }}
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
  annotations:
    ingressclass.kubernetes.io/is-default-class: {{ .Values.ingress.default | quote }}
spec:
  controller: {{ $ingress.controller }}
{{- if and $with.gateways (.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1") }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
spec:
  controllerName: {{ $ingress.controller }}
{{- end }}
{{- /* The empty namespace stands for the cluster. */}}
{{- range prepend (include "jetway.list" $ingress.namespaces | fromJsonArray | uniq) "" }}
{{- $cluster := empty . | ternary "Cluster" "" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $cluster }}Role
metadata:
  name: {{ $name }}
  {{- with . }}
  namespace: {{ include "jetway.namespace" . }}
  {{- end }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
rules:
  {{- if $cluster }}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
  {{- if $ingress.pod_labels }}
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  {{- end }}
  {{- if or $with.gateways $ingress.namespaces }}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  {{- end }}
  {{- if $with.gateways }}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [list, watch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status], verbs: [patch]}
  {{- end }}
  {{- end }}
  {{- if or . (not $ingress.namespaces) }}{{ include "jetway.routeRules" $with }}{{ end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $cluster }}RoleBinding
metadata:
  name: {{ $name }}
  {{- with . }}
  namespace: {{ include "jetway.namespace" . }}
  {{- end }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $cluster }}Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "jetway.account" $ }}, namespace: {{ toYaml $.Release.Namespace }}}
{{- end }}
{{- /* Its own pods, a Service in front of it, and the settings of ingress-nginx: each in one namespace. */}}
{{- $more := dict }}
{{- if $ingress.pod_labels }}{{ $_ := set $more "pods" .Release.Namespace }}{{ end }}
{{- if and $ingress.namespaces (contains "/" ($ingress.service | default "")) }}{{ $_ := set $more "services" (splitList "/" $ingress.service | first) }}{{ end }}
{{- with $ingress.nginx_config_map }}{{ $_ := set $more "configmaps" (contains "/" . | ternary (splitList "/" . | first) $.Release.Namespace) }}{{ end }}
{{- range $resource, $namespace := $more }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-{{ $resource }}
  namespace: {{ toYaml $namespace }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [{{ $resource }}], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-{{ $resource }}
  namespace: {{ toYaml $namespace }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-{{ $resource }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "jetway.account" $ }}, namespace: {{ toYaml $.Release.Namespace }}}
{{- end }}
{{- end }}
