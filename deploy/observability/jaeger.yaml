# Jaeger with in-memory storage for the newest traces, and its query API and UI.
extensions:
  jaeger_storage:
    backends:
      newest:
        # The oldest trace is dropped first. This many fit the container's 512 MiB.
        memory: {max_traces: 5000}
  jaeger_query:
    storage: {traces: newest}
    # Jaeger does not trace its own queries.
    enable_tracing: false
    http:
      endpoint: ${env:JAEGER_LISTEN:-0.0.0.0:16686}
    grpc:
      endpoint: ${env:JAEGER_GRPC_LISTEN:-127.0.0.1:16685}

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: ${env:OTLP_LISTEN:-0.0.0.0:4317}

exporters:
  jaeger_storage_exporter:
    trace_storage: newest

service:
  extensions: [jaeger_storage, jaeger_query]
  telemetry:
    metrics: {level: none}
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [jaeger_storage_exporter]
