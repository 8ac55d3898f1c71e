{{- /* Jetway may see which pods belong to which Service, in the namespaces that it uses. */}}
{{- $kubernetes := dig "membership" "kubernetes" dict .Values.config | default dict }}
{{- $namespaces := concat (list .Release.Namespace) (include "jetway.list" $kubernetes.namespaces | fromJsonArray) }}
{{- range $kubernetes.services }}
{{- if contains "/" .name }}{{ $namespaces = append $namespaces (splitList "/" .name | first) }}{{ end }}
{{- end }}
{{- $cluster := "" }}
{{- if has "*" $namespaces }}{{ $namespaces = list "*" }}{{ $cluster = "Cluster" }}{{ end }}
{{- if dig "create" true (.Values.serviceAccount | default dict) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "jetway.account" . }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- range uniq $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $cluster }}Role
metadata:
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}
  {{- if not $cluster }}
  namespace: {{ include "jetway.namespace" . }}
  {{- end }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $cluster }}RoleBinding
metadata:
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}
  {{- if not $cluster }}
  namespace: {{ include "jetway.namespace" . }}
  {{- end }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $cluster }}Role
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "jetway.account" $ }}
    namespace: {{ toYaml $.Release.Namespace }}
{{- end }}
---
# A load balancer that is silent leaves the list when its pod is gone.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-peers
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-peers
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-peers
subjects:
  - kind: ServiceAccount
    name: {{ include "jetway.account" . }}
    namespace: {{ toYaml .Release.Namespace }}
{{- /* It may start and stop pods only where the configuration names a Deployment. */}}
{{- $scaled := dict }}
{{- range regexFindAll `"kubernetes":\{"deployment":"[^"]+` (toJson .Values.config) -1 }}
{{- $parts := splitList `"` . | last | splitList "/" }}
{{- $namespace := eq (len $parts) 2 | ternary (first $parts) $.Release.Namespace }}
{{- $_ := set $scaled $namespace (append (get $scaled $namespace | default list) (last $parts)) }}
{{- end }}
{{- range $namespace, $deployments := $scaled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}-scale
  namespace: {{ toYaml $namespace }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: {{ uniq $deployments | toJson }}
    verbs: [get, patch]
  # Kubernetes cannot limit "patch pods" to the annotation that Jetway sets.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}-scale
  namespace: {{ toYaml $namespace }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $.Release.Namespace }}-{{ $.Release.Name }}-scale
subjects:
  - kind: ServiceAccount
    name: {{ include "jetway.account" $ }}
    namespace: {{ toYaml $.Release.Namespace }}
{{- end }}
