# Adds the Prometheus scrape annotations, and exports spans to `otlp_endpoint` with OTLP over gRPC.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - {name: observability, literals: ["otlp_endpoint=http://collector.observability:4317"]}
patches:
  - target: {kind: Deployment, name: order}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: order}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8121"}}
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: observability, key: otlp_endpoint}}
  - target: {kind: Deployment, name: payment}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: payment}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8122"}}
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: observability, key: otlp_endpoint}}
  - target: {kind: Deployment, name: inventory}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: inventory}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8123"}}
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: observability, key: otlp_endpoint}}
  - target: {kind: Deployment, name: shipping}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: shipping}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8124"}}
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: observability, key: otlp_endpoint}}
  - target: {kind: Deployment, name: psp}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: psp}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8129"}}
          spec:
            containers:
              - name: service
                env:
                  - name: OTEL_EXPORTER_OTLP_ENDPOINT
                    valueFrom: {configMapKeyRef: {name: observability, key: otlp_endpoint}}
