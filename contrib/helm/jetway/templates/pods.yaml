{{- define "jetway.labels" -}}
app.kubernetes.io/name: jetway
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* A namespace of the configuration, which can be a number there. */}}
{{- define "jetway.namespace" -}}
{{ kindIs "float64" . | ternary (int64 .) . | toString | toYaml }}
{{- end }}

{{- /* A list of the configuration as JSON. It can be written as one value, or as a text with commas. */}}
{{- define "jetway.list" -}}
{{- if kindIs "string" . }}{{ regexFindAll "[^, ]+" . -1 | default list | toJson }}
{{- else if kindIs "slice" . }}{{ toJson . }}
{{- else }}{{ list . | compact | toJson }}{{ end }}
{{- end }}

{{- define "jetway.account" -}}
{{ (.Values.serviceAccount).name | default .Release.Name }}
{{- end }}

{{- /* With --reuse-values, the values of an earlier chart lack newer keys, so they are in parentheses. */}}
{{- define "jetway.kind" -}}
{{- $volumes := (.Values.persistence).enabled }}
{{- if and $volumes .Values.daemonSet }}{{ fail "persistence is not for a DaemonSet; use database, or a hostPath in extraVolumes" }}{{ end }}
{{- .Values.daemonSet | ternary "DaemonSet" ($volumes | default false | ternary "StatefulSet" "Deployment") }}
{{- end }}

{{- /* If persistence has changed, the old pods stay until the next upgrade finds the new ones ready. Otherwise they could
end before anybody serves the clients and takes their state. */}}
{{- define "jetway.former" -}}
{{- $kind := include "jetway.kind" . }}
{{- $other := get (dict "Deployment" "StatefulSet" "StatefulSet" "Deployment") $kind }}
{{- if and $other .Release.IsUpgrade }}
{{- $old := lookup "apps/v1" $other .Release.Namespace .Release.Name }}
{{- $new := lookup "apps/v1" $kind .Release.Namespace .Release.Name }}
{{- $isOurs := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) .Release.Name }}
{{- if and $isOurs (dig "status" "readyReplicas" 0 $old) (not (dig "status" "readyReplicas" 0 $new)) }}
{{- toYaml (dict "apiVersion" "apps/v1" "kind" $other "metadata" (pick $old.metadata "name" "labels") "spec" $old.spec) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "jetway.container" -}}
name: jetway
image: {{ .Values.image }}
args: [run]
ports:
  {{- range (include "jetway.config" . | fromYaml).loadbalancer.listeners }}
  {{- $port := regexFind "[0-9]+$" .address }}
  {{- $public := .public_port | default $port }}
  - containerPort: {{ $port }}
  {{- if $.Values.daemonSet }}
    hostPort: {{ $public }}
  {{- if has (toString $public) (toStrings $.Values.udpPorts) }}
  - {containerPort: {{ $port }}, hostPort: {{ $public }}, protocol: UDP}
  {{- end }}
  {{- end }}
  {{- end }}
# Ready means that Jetway knows its members and is not stopping.
readinessProbe:
  exec: {command: [jetway, health]}
  periodSeconds: 5
  timeoutSeconds: 3
# Only for a process that hangs for a minute, or waits so long for its first orders. It must not end a busy one.
livenessProbe:
  exec: {command: [jetway, health, --timeout, 10s]}
  periodSeconds: 10
  timeoutSeconds: 11
  failureThreshold: 6
# Clients still come for some seconds after Kubernetes has removed the pod from its Service.
# Jetway stops after that.
lifecycle:
  preStop: {sleep: {seconds: 10}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
  - {name: config, mountPath: /etc/jetway, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- if (.Values.persistence).enabled }}
  - {name: state, mountPath: {{ required "persistence needs config.loadbalancer.state_dir" .Values.config.loadbalancer.state_dir | quote }}}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- define "jetway.pod" -}}
{{- $noTime := toDate "2006" "2000" }}
{{- $drain := sub (mustDateModify .Values.config.loadbalancer.timeouts.drain $noTime | unixEpoch) (unixEpoch $noTime) }}
serviceAccountName: {{ include "jetway.account" . }}
enableServiceLinks: false
terminationGracePeriodSeconds: {{ add 10 $drain 20 }} # preStop, timeouts.drain, and a reserve
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- if (.Values.persistence).enabled }}
  fsGroupChangePolicy: OnRootMismatch # otherwise each start opens the private files to the group
  {{- end }}
  seccompProfile: {type: RuntimeDefault}
topologySpreadConstraints: # on different nodes
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "jetway.labels" . | nindent 8 }}
containers:
  - {{- mergeOverwrite (include "jetway.container" . | fromYaml) .Values.container | toYaml | nindent 4 }}
volumes:
  - name: config
    projected:
      defaultMode: 0440
      sources:
        - configMap: {name: {{ .Release.Name }}}
        - secret: {name: {{ .Values.secret | default .Release.Name }}}
        {{- with (.Values.database).secret }}
        - secret: {name: {{ quote . }}, items: [{key: {{ $.Values.database.key | default "dsn" | quote }}, path: database.dsn}]}
        {{- end }}
        {{- with .Values.files }}{{ toYaml . | nindent 8 }}{{ end }}
  - {name: tmp, emptyDir: {}}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- with include "jetway.former" . }}
{{ . }}
---
{{- end }}
apiVersion: apps/v1
kind: {{ include "jetway.kind" . }}
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
  {{- with and .Values.daemonSet (include "jetway.udpAnnotation" .) }}
  annotations: {{- nindent 4 . }}
  {{- end }}
spec:
  selector:
    matchLabels: {{- include "jetway.labels" . | nindent 6 }}
  {{- if .Values.daemonSet }}
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  {{- else }}
  {{- if not (.Values.autoscaling).enabled }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  {{- if (.Values.persistence).enabled }}
  serviceName: {{ .Release.Name }}-peers
  podManagementPolicy: Parallel # after all have ended, none waits for another
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.persistence.size | default "2Gi" }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- else }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- end }}
  {{- end }}
  template:
    metadata:
      labels: {{- merge (include "jetway.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
        # A new pod waits only for the state of pods that have standby.
        jetway.dev/standby: {{ not (empty .Values.config.standby) | quote }}
        # Pods are replaced if this changes: Jetway cannot change these keys while it runs.
        jetway.dev/restart: {{ list .Values.config.standby (dig "membership" "gossip" "" .Values.config) .Values.serviceMonitor.enabled (pick .Values.config.loadbalancer "installation" "state_dir" "admin" "limits" "name" "event_loops" "splice") | toJson | sha256sum }}
        {{- with (include "jetway.config" . | fromYaml).ingress }}
        jetway.dev/restart-ingress: {{ toJson . | sha256sum }}
        {{- end }}
    spec: {{- mergeOverwrite (include "jetway.pod" . | fromYaml) .Values.pod | toYaml | nindent 6 }}
{{- if not .Values.daemonSet }}
---
# Kubernetes ends only one load balancer at a time when it empties nodes.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "jetway.labels" . | nindent 6 }}
{{- end }}
{{- with .Values.autoscaling }}
{{- if .enabled }}
{{- if $.Values.daemonSet }}{{ fail "autoscaling is for a Deployment, but daemonSet is set" }}{{ end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $.Release.Name }}
  labels: {{- include "jetway.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ include "jetway.kind" $ }}, name: {{ $.Release.Name }}}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    {{- range $name, $target := dict "cpu" .targetCPUUtilizationPercentage "memory" .targetMemoryUtilizationPercentage }}
    {{- if $target }}
    - {type: Resource, resource: {name: {{ $name }}, target: {type: Utilization, averageUtilization: {{ $target }}}}}
    {{- end }}
    {{- end }}
  {{- with .behavior }}
  behavior: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
