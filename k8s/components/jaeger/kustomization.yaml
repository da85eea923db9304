# Jaeger with in-memory storage. Every service sends it every trace.
#   kubectl -n dockyard port-forward service/jaeger 16686
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [jaeger.yaml, network-policy.yaml]
configMapGenerator:
  # config.yaml is a copy of deploy/observability/jaeger.yaml: kustomize does not read files outside this directory.
  - {name: jaeger-config, files: [config.yaml]}
  - {name: jaeger-endpoint, literals: ["otlp_endpoint=http://jaeger:4317"]}
patches:
  - target: {kind: Deployment, labelSelector: app.kubernetes.io/component=service}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: jaeger-endpoint, key: otlp_endpoint}}
