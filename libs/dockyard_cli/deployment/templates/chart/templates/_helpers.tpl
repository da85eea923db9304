{{- /* All charts of a release share the names of templates, so these have a prefix that a parent chart would not choose. */}}

{{- /* A string value as text. Helm passes it as a number or a boolean if it looks like one, and prints a large number with an exponent. */}}
{{- define "dockyard.internal.text" }}
  {{- if and (kindIs "float64" .) (ge (float64 .) 9007199254740992.0) }}
    {{- fail (printf "the value %v has more digits than a number can hold: put it in quotes" .) }}
  {{- end }}
  {{- ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{- /* A value as JSON, in which each number and boolean is a string, except in the fields that are numbers in Kubernetes. */}}
{{- define "dockyard.internal.quote" }}
  {{- $items := list }}
  {{- if kindIs "map" . }}
    {{- range $key, $value := . }}
      {{- $items = append $items (printf "%s:%s" (toJson $key) (include "dockyard.internal.quote" $value)) }}
    {{- end }}
    {{- printf "{%s}" (join "," $items) }}
  {{- else if kindIs "slice" . }}
    {{- range $item := . }}
      {{- $json := include "dockyard.internal.quote" $item }}
      {{- if kindIs "map" $item }}
        {{- $json = mergeOverwrite (fromJson $json) (pick $item "port" "tolerationSeconds" "weight") | toJson }}
      {{- end }}
      {{- $items = append $items $json }}
    {{- end }}
    {{- printf "[%s]" (join "," $items) }}
  {{- else if kindIs "invalid" . }}
    {{- "null" }}
  {{- else }}
    {{- include "dockyard.internal.text" . | toJson }}
  {{- end }}
{{- end }}

{{- define "dockyard.internal.podFields" }}{{ include "dockyard.internal.quote" .Values.pod | fromJson | toYaml }}{{ end }}

{{- /* Two selectors for network policies. A dependency shares its namespace with other charts, so it selects its pods by name. */}}
{{- define "dockyard.internal.servicePods" }}
  {{- if contains "/charts/" .Template.BasePath }}
    {{- include "dockyard.internal.namedPods" (include "dockyard.internal.services" . | fromJson | keys) }}
  {{- else }}
    {{- "{matchLabels: {app.kubernetes.io/component: service}}" }}
  {{- end }}
{{- end }}

{{- define "dockyard.internal.allPods" }}
  {{- if contains "/charts/" .Template.BasePath }}
    {{- $names := append (include "dockyard.internal.services" . | fromJson | keys) "helm-hooks" }}
    {{- if .Values.development.enabled }}
      {{- $names = concat $names (list "console" "postgres" "redis" "tools") }}
    {{- else if .Values.console.enabled }}
      {{- $names = append $names "console" }}
    {{- end }}
    {{- include "dockyard.internal.namedPods" $names }}
  {{- else }}
    {{- "{}" }}
  {{- end }}
{{- end }}

{{- define "dockyard.internal.namedPods" -}}
{matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: {{ sortAlpha . | toJson }}}]}
{{- end }}

{{- define "dockyard.internal.image" }}{{ .Values.image.repository }}:{{ include "dockyard.internal.text" .Values.image.tag }}{{ end }}

{{- /* The tools image has another digest than the service image. */}}
{{- define "dockyard.internal.toolsImage" }}{{ .Values.image.repository }}-tools:{{ include "dockyard.internal.text" .Values.image.tag | splitList "@" | first }}{{ end }}

{{- /* The settings with which the services verify tokens, as JSON. */}}
{{- define "dockyard.internal.auth" }}
  {{- if .Values.development.enabled }}
    {{- dict "AUTH_DEVELOPMENT_KEY_FILE" "/secrets/auth_development_key" | toJson }}
  {{- else }}
    {{- dict "AUTH_ISSUER" .Values.auth.issuer "AUTH_AUDIENCE" .Values.auth.audience | include "dockyard.internal.quote" }}
  {{- end }}
{{- end }}

{{- /* The services of this release by name, as JSON. Each has its final `env`, `replicas` and CPU requests. */}}
{{- define "dockyard.internal.services" }}
  {{- $services := dict }}
  {{- range $name, $service := deepCopy .Values.services }}
    {{- $env := $service.env }}
    {{- if $.Values.development.enabled }}
      {{- $env = mergeOverwrite $env $service.developmentEnv }}
      {{- /* Small requests let a rollout fit on a node with two CPUs. */}}
      {{- $service = merge (dict "cpu" "25m" "migrationCpu" "25m") $service }}
    {{- end }}
    {{- range $settings := list $.Values.settings $service.settings }}
      {{- range $key, $value := $settings }}
        {{- $_ := set $env (print $service.envPrefix $key) $value }}
      {{- end }}
    {{- end }}
    {{- $hostsKey := print $service.envPrefix "ALLOWED_HOSTS" }}
    {{- $namespace := $.Release.Namespace }}
    {{- $hosts := list (get $env $hostsKey) (print $name "." $namespace) (print $name "-admin." $namespace) }}
    {{- $hosts = concat $hosts (list (print "*." $namespace ".svc") (print "*." $namespace ".svc.cluster.local")) }}
    {{- $_ := set $env $hostsKey (concat $hosts $service.hosts | join ",") }}
    {{- with $.Values.otlpEndpoint }}
      {{- $_ := set $env "OTEL_EXPORTER_OTLP_ENDPOINT" . }}
    {{- end }}
    {{- $env = include "dockyard.internal.quote" $env | fromJson }}
    {{- $_ := set $service "env" $env }}
    {{- range $key := list "existingSecret" "existingOwnerSecret" }}
      {{- $_ := set $service $key (get $service $key | include "dockyard.internal.text") }}
    {{- end }}
    {{- $_ := set $service "checksum" (print (toJson $env) (include "dockyard.internal.auth" $) | sha256sum) }}
    {{- $replicas := $service.replicas | default $.Values.replicas }}
    {{- $_ := set $service "replicas" (ternary 1 (ternary 0 $replicas $.Values.autoscaling.enabled) $service.simulator) }}
    {{- if or $.Values.development.enabled (not $service.simulator) }}
      {{- $_ := set $services $name $service }}
    {{- end }}
  {{- end }}
  {{- toJson $services }}
{{- end }}
