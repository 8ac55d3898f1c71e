{{- /* Helm 3 and "kubectl apply" merge ports by their number alone. If they add or remove a port for UDP, the one for TCP
with that number is lost, also in a rollback. So http3 changes no port, and udpPorts is fixed when its object is created. */}}

{{- /* The object that has the public ports. */}}
{{- define "jetway.public" -}}
{{ .Values.daemonSet | ternary "DaemonSet" "Service" }}
{{- end }}

{{- /* Its annotation with udpPorts. An upgrade that would change it fails. */}}
{{- define "jetway.udpAnnotation" -}}
{{- $pairs := list }}
{{- range (include "jetway.config" . | fromYaml).loadbalancer.listeners }}
{{- $port := regexFind "[0-9]+$" .address }}
{{- $public := .public_port | default $port | toString }}
{{- if has $public (toStrings $.Values.udpPorts) }}{{ $pairs = append $pairs (printf "%s:%s" $public $port) }}{{ end }}
{{- end }}
{{- if ne (len $pairs) (len (toStrings .Values.udpPorts)) }}{{ fail "each of udpPorts must be the public port of a listener" }}{{ end }}
{{- $next := sortAlpha $pairs | join "," }}
{{- $kind := include "jetway.public" . }}
{{- with lookup (.Values.daemonSet | ternary "apps/v1" "v1") $kind .Release.Namespace .Release.Name }}
{{- $now := dig "metadata" "annotations" "jetway.dev/udp-ports" "" . }}
{{- if ne $now $next }}
{{- fail (printf `this upgrade would change the UDP ports (public:listener) from [%s] to [%s], and so could remove a TCP port. Keep udpPorts and its listeners as they were; with http3, Helm's notes then have a command that opens the UDP port. Or first run "kubectl -n %s delete %s %s", which interrupts all clients and can change their address` $now $next $.Release.Namespace (lower $kind) $.Release.Name) }}
{{- end }}
{{- end }}
{{- with $next }}jetway.dev/udp-ports: {{ quote . }}{{ end }}
{{- end }}

{{- /* A command for each listener with http3 whose UDP port is not open. Helm does not know such a port, and leaves it alone. */}}
{{- define "jetway.udpCommands" -}}
{{- $kind := include "jetway.public" . }}
{{- $live := lookup (.Values.daemonSet | ternary "apps/v1" "v1") $kind .Release.Namespace .Release.Name }}
{{- $open := toStrings .Values.udpPorts }}
{{- range $owner := dig "spec" "template" "spec" "containers" (list $live.spec) $live | compact }}
{{- range $owner.ports }}
{{- if eq .protocol "UDP" }}{{ $open = append $open (.hostPort | default .port | toString) }}{{ end }}
{{- end }}
{{- end }}
{{- range (include "jetway.config" . | fromYaml).loadbalancer.listeners }}
{{- $port := regexFind "[0-9]+$" .address | int }}
{{- $public := .public_port | default $port | int }}
{{- if and .http3 (not (has (toString $public) $open)) }}
{{- $add := dict "path" "/spec/ports/-" "value" (dict "name" (printf "udp-%d" $public) "port" $public "targetPort" $port "protocol" "UDP") }}
{{- if $.Values.daemonSet }}
{{- $add = dict "path" "/spec/template/spec/containers/0/ports/-" "value" (dict "hostPort" $public "containerPort" $port "protocol" "UDP") }}
{{- end }}
  kubectl -n {{ $.Release.Namespace }} patch {{ lower $kind }} {{ $.Release.Name }} --type=json -p '[{{ set $add "op" "add" | toJson }}]'
{{- end }}
{{- end }}
{{- end }}
