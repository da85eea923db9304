{{- /* Every route leads to the Service with the service's own name, which has only the public ports. */}}
{{- range $name, $service := .Values.services }}
{{- /* In development, every visitor of a service with sample users can act as them, so it gets no route. */}}
{{- $hasSampleUsers := and $.Values.development.enabled (hasKey $service.developmentEnv (print $service.envPrefix "SAMPLE_TOKENS_FILE")) }}
{{- if not (or $service.simulator $hasSampleUsers) }}
{{- if and $.Values.gateway.enabled $service.hosts }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: {{ $name }}}
spec:
  parentRefs: {{ include "dockyard.internal.quote" $.Values.gateway.parentRefs }}
  hostnames: {{ toJson $service.hosts }}
  rules:
    - backendRefs: [{name: {{ $name }}, port: {{ $service.ports.http }}}]
      # The service has its own limits. A gateway's default, such as 15 s, would cut long waits and event streams.
      timeouts: {request: 0s}
{{- end }}
{{- if and $.Values.gateway.enabled $service.grpcHosts }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: {{ $name }}}
spec:
  parentRefs: {{ include "dockyard.internal.quote" $.Values.gateway.parentRefs }}
  hostnames: {{ toJson $service.grpcHosts }}
  rules: [{backendRefs: [{name: {{ $name }}, port: {{ $service.ports.grpc }}}]}]
{{- end }}
{{- if and $.Values.ingress.enabled $service.hosts }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: {{ $name }}, annotations: {{ include "dockyard.internal.quote" $.Values.ingress.annotations }}}
spec:
  {{- with $.Values.ingress.className }}
  ingressClassName: {{ include "dockyard.internal.quote" . }}
  {{- end }}
  tls: [{hosts: {{ toJson $service.hosts }}, secretName: {{ include "dockyard.internal.quote" $.Values.ingress.tlsSecretName }}}]
  rules:
    {{- range $service.hosts }}
    - host: {{ quote . }}
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: {{ $name }}, port: {number: {{ $service.ports.http }}}}}}]
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
