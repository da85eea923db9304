{{- if and .Values.networkPolicy.enabled (not .Values.development.enabled) }}
{{- $clients := dict "redis" (dict "dockyard/uses-redis" "true") "externalPeers" (dict "dockyard/has-external-peers" "true") }}
{{- range $server, $rule := .Values.networkPolicy.egress }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-{{ kebabcase $server }}}
spec:
  {{- with get $clients $server }}
  podSelector: {matchLabels: {{ toJson . }}}
  {{- else }}
  podSelector: {{ include "dockyard.internal.servicePods" $ }}
  {{- end }}
  policyTypes: [Egress]
  egress:
    - to: {{ include "dockyard.internal.quote" $rule.to }}
      ports:
        {{- range $rule.ports }}
        - {port: {{ . }}}
        {{- end }}
{{- end }}
{{- end }}
