# Takes the spans of all services, keeps the traces that tell something, and hands them to Jaeger. It needs an
# OpenTelemetry Collector with the processor tail_sampling: Jaeger's own program is one, and so is the contrib distribution.
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: ${env:OTLP_LISTEN:-0.0.0.0:4317}

processors:
  memory_limiter:
    check_interval: 1s
    # Half a minute of 400 orders a second, at 26 KB each.
    limit_mib: 400
  # One policy that says yes is enough.
  tail_sampling:
    # A span is sent when it has ended. What is slow shows late, and what will be parked has
    # failed for the first time by then; whatever comes later shares the fate of its trace.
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
      # The order succeeded in the end, but not at the first attempt.
      - name: retried
        type: ottl_condition
        ottl_condition:
          error_mode: ignore
          spanevent: ['name == "attempt failed" or name == "circuit breaker open" or name == "takeover"']
      # The same in every style: what the other services were told.
      - name: rejected
        type: string_attribute
        string_attribute: {key: cloudevents.event_type, values: [dockyard.events.v1.OrderRejected]}
      # The caller wants to see this one: tracestate: dockyard=keep
      - name: asked for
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
