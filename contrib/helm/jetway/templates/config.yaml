{{- $config := include "jetway.config" . | fromYaml }}
{{- /* What Jetway must not forget, as in Config.NeedsState. */}}
{{- $tenants := $config.tenants | default dict }}
{{- $directory := $tenants.directory | default dict }}
{{- $needsState := or (not (has (toString $directory.store | lower) (list "<nil>" "false" "no" "off"))) $directory.settings_column }}
{{- range $tenants.plans }}
{{- if or (.).daily_quota (.).monthly_quota (.).minute_quota }}{{ $needsState = true }}{{ end }}
{{- end }}
{{- range append (values ($config.services | default dict)) $tenants }}
{{- if contains `"api_key":` (toJson (.).identify) }}{{ $needsState = true }}{{ end }}
{{- end }}
{{- if and $needsState (not $config.store) (not (kindIs "bool" (.Values.persistence).enabled)) }}
{{- fail "with stored tenants, API keys or quotas, the state must outlive the pods: set persistence.enabled to true, or database.secret; to accept that tenants, revocations and bills are lost when all pods end, set persistence.enabled to false" }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
{{- $admin := dict "address" "0.0.0.0:9280" "tls" (dict "cert_file" "admin.crt" "key_file" "admin.key") "token_file" "admin.tokens" }}
{{- $_ := mergeOverwrite $config.loadbalancer (dict "admin" $admin) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
data:
  loadbalancer.conf: |
    {{- toYaml $config | nindent 4 }}
{{- if not .Values.secret }}
---
{{- /* An upgrade keeps the keys that the Secret already has. */}}
{{- $keys := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data | default dict }}
{{- if not (hasKey $keys "peer.key") }}
{{- $_ := set $keys "peer.key" (randBytes 32 | b64enc) }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (not (hasKey $keys "admin.key")) }}
{{- $pair := genSelfSignedCert "jetway" nil (list "jetway") 3650 }}
{{- $token := randBytes 32 }}
{{- $_ := set $keys "admin.crt" (b64enc $pair.Cert) }}
{{- $_ := set $keys "admin.key" (b64enc $pair.Key) }}
{{- $_ := set $keys "admin.tokens" (printf "prometheus %s read" $token | b64enc) }}
{{- $_ := set $keys "prometheus.token" (b64enc $token) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "jetway.labels" . | nindent 4 }}
  {{- if $config.store }}
  annotations:
    helm.sh/resource-policy: keep # the certificates in the database are encrypted with peer.key
  {{- end }}
data: {{- toYaml $keys | nindent 2 }}
{{- end }}
