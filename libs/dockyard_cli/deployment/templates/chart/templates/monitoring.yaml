{{- /* In a dependency, the chart's name is its alias, which may not be a valid name for an object. */}}
{{- $name := .Chart.Name | lower | replace "_" "-" | quote }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: {{ $name }}, labels: {{ include "dockyard.internal.quote" .Values.serviceMonitor.labels }}}
spec:
  selector: {matchLabels: {app.kubernetes.io/component: admin}}
  endpoints:
    - port: http
      relabelings:
        # Another chart's Service may have the same label.
        - action: keep
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
          regex: {{ include "dockyard.internal.services" . | fromJson | keys | sortAlpha | join "|" | quote }}
        # The alerts and the dashboards expect these two labels.
        - {targetLabel: job, replacement: dockyard}
        - {targetLabel: service, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: {{ $name }}, labels: {{ include "dockyard.internal.quote" .Values.prometheusRule.labels }}}
spec:
  groups:
    {{- range $path, $_ := .Files.Glob "alerts/*" }}
    {{- required (print $path " is not a file of rule groups") ($.Files.Get $path | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
