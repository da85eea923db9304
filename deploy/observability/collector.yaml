# Receives the spans of all services, applies tail sampling, and exports the sampled traces to Jaeger. It needs an
# OpenTelemetry Collector with the tail_sampling processor, such as the Jaeger binary or the contrib distribution.
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: ${env:OTLP_LISTEN:-0.0.0.0:4317}

processors:
  memory_limiter:
    check_interval: 1s
    # Enough for 30 seconds of traces at 400 orders per second and 26 KB per order.
    limit_mib: 400
  # A trace is sampled if any policy matches.
  tail_sampling:
    # A span is exported only when it ends, so slow spans arrive late. A saga that will be parked has had its first
    # failure by this time. Spans that arrive after the decision follow the decision for their trace.
    decision_wait: 30s
    num_traces: 50000
    decision_cache:
      sampled_cache_size: 500000
    policies:
      - name: failed
        type: status_code
        status_code: {status_codes: [ERROR]}
      - name: slow
        type: latency
        latency: {threshold_ms: 1000}
      # Includes orders that succeeded, but not on the first attempt.
      - name: retried
        type: ottl_condition
        ottl_condition:
          error_mode: ignore
          spanevent: ['name == "attempt failed" or name == "circuit breaker open" or name == "takeover"']
      # Every coordination mode publishes this event for a rejected order.
      - name: rejected
        type: string_attribute
        string_attribute: {key: cloudevents.event_type, values: [shop.events.v1.OrderRejected]}
      # The client forces sampling with the header `tracestate: dockyard=keep`.
      - name: forced
        type: trace_state
        trace_state: {key: dockyard, values: [keep]}
      - name: a tenth of the rest
        type: probabilistic
        probabilistic: {sampling_percentage: 10}

exporters:
  otlp:
    endpoint: ${env:JAEGER_OTLP:-jaeger-otlp:4317}
    tls: {insecure: true}

service:
  telemetry:
    metrics: {level: none}
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, tail_sampling]
      exporters: [otlp]
