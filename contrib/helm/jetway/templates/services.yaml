{{- if not .Values.daemonSet }}
{{- $spec := .Values.service.spec }}
{{- if eq $spec.type "ClusterIP" }}{{ $spec = omit $spec "externalTrafficPolicy" }}{{ end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
  annotations: {{- merge (include "jetway.udpAnnotation" . | fromYaml) (.Values.service.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- toYaml $spec | nindent 2 }}
  selector: {{- include "jetway.labels" . | nindent 4 }}
  ports:
    {{- range (include "jetway.config" . | fromYaml).loadbalancer.listeners }}
    {{- $port := regexFind "[0-9]+$" .address }}
    {{- $public := .public_port | default $port }}
    - {name: port-{{ $public }}, port: {{ $public }}, targetPort: {{ $port }}}
    {{- if has (toString $public) (toStrings $.Values.udpPorts) }}
    - {name: udp-{{ $public }}, port: {{ $public }}, targetPort: {{ $port }}, protocol: UDP}
    {{- end }}
    {{- end }}
{{- end }}
---
# The load balancers find each other by the name of the port jetway-peer.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- include "jetway.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "jetway.labels" . | nindent 4 }}
  ports:
    - {name: jetway-peer, port: {{ regexFind "[0-9]+$" (.Values.config.standby | default dict | dig "listen" "") | default 7947 }}}
    - {name: admin, port: 9280}
{{- if .Values.serviceMonitor.enabled }}
---
{{- $secret := .Values.secret | default .Release.Name }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- merge (include "jetway.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "jetway.labels" . | nindent 6 }}
  endpoints:
    - port: admin
      scheme: https
      honorLabels: true # or else the name of this Service replaces Jetway's label "service"
      tlsConfig: {serverName: jetway, ca: {secret: {name: {{ $secret }}, key: admin.crt}}}
      authorization: {credentials: {name: {{ $secret }}, key: prometheus.token}}
{{- end }}
