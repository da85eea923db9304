# docs/observability.md has a runbook for each alert. Severity `page` needs immediate action, and `ticket` can wait
# until the next working day.
groups:
  # The SLO: over 30 days, 99% of the placed orders are confirmed or rejected within five seconds. The denominator is
  # placed orders, so that an order that never finishes also counts as late.
  - name: order latency SLO
    rules:
      - record: dockyard:orders_late:ratio_rate5m
        expr: |
          clamp_min(1 - sum(rate(dockyard_order_duration_seconds_bucket{le="5.0"}[5m]))
                      / (sum(rate(dockyard_orders_placed_total[5m])) > 0), 0)
      - record: dockyard:orders_late:ratio_rate30m
        expr: |
          clamp_min(1 - sum(rate(dockyard_order_duration_seconds_bucket{le="5.0"}[30m]))
                      / (sum(rate(dockyard_orders_placed_total[30m])) > 0), 0)
      - record: dockyard:orders_late:ratio_rate1h
        expr: |
          clamp_min(1 - sum(rate(dockyard_order_duration_seconds_bucket{le="5.0"}[1h]))
                      / (sum(rate(dockyard_orders_placed_total[1h])) > 0), 0)
      - record: dockyard:orders_late:ratio_rate6h
        expr: |
          clamp_min(1 - sum(rate(dockyard_order_duration_seconds_bucket{le="5.0"}[6h]))
                      / (sum(rate(dockyard_orders_placed_total[6h])) > 0), 0)
      # This burn rate uses up the 30-day error budget in two days (Google, "The Site Reliability Workbook", chapter 5).
      - alert: OrderLatencyFastBurn
        expr: dockyard:orders_late:ratio_rate1h > 14.4 * 0.01 and dockyard:orders_late:ratio_rate5m > 14.4 * 0.01
        labels: {severity: page}
        annotations: {summary: "{{ $value | humanizePercentage }} of the orders in the last hour missed the latency SLO"}
      # This burn rate uses up the error budget in five days.
      - alert: OrderLatencySlowBurn
        expr: dockyard:orders_late:ratio_rate6h > 6 * 0.01 and dockyard:orders_late:ratio_rate30m > 6 * 0.01
        labels: {severity: ticket}
        annotations: {summary: "{{ $value | humanizePercentage }} of the orders in the last six hours missed the latency SLO"}

  - name: services
    rules:
      - alert: ServiceDown
        expr: up{job="dockyard"} == 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} is not responding at {{ $labels.instance }}"}
      - alert: ErrorRateHigh
        expr: |
          sum by (service) (rate(dockyard_http_requests_total{status=~"5..", route=~"/v1/.*"}[5m]))
            / (sum by (service) (rate(dockyard_http_requests_total{route=~"/v1/.*"}[5m])) > 0) > 0.05
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} returns 5xx for {{ $value | humanizePercentage }} of its requests"}
      - alert: BackgroundTaskFailing
        expr: max by (service, component) (dockyard_lag_seconds{component=~"task .*"}) > 30
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} has been failing for {{ $value | humanizeDuration }}"}
      - alert: WorkerStuck
        expr: max by (service, worker) (dockyard_worker_stuck_seconds) > 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }}: the worker {{ $labels.worker }} is stuck"}
      - alert: CircuitBreakerOpen
        expr: max by (service, peer) (avg_over_time(dockyard_circuit_breaker_open[2m])) > 0.5
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: the circuit breaker for {{ $labels.peer }} is open"}
      - alert: PeerCallsRefused
        expr: |
          sum by (service) (rate(dockyard_grpc_calls_total{
            method=~"dockyard.v1.(Participant|Coordinator)Service/.*", code=~"UNAUTHENTICATED|PERMISSION_DENIED"}[2m])) > 0
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} refuses the credentials of calls to its internal port"}
      - alert: DatabasePoolExhausted
        expr: avg_over_time(dockyard_database_connections[5m]) / dockyard_database_connections_max > 0.9
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: the {{ $labels.pool }} database connection pool is nearly exhausted"}
      - alert: ClockSkewHigh
        expr: abs(dockyard_clock_skew_seconds) > 5
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "the clocks of {{ $labels.service }} and {{ $labels.peer }} differ by {{ $value | humanizeDuration }}"}

  - name: backlog
    rules:
      - alert: ParkedItemsPresent
        expr: max by (service, component) (dockyard_parked_items) > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $value }} {{ $labels.component }} need an operator"}
      - alert: SagasStranded
        expr: max by (service) (dockyard_sagas_stranded) > 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }}: {{ $value }} sagas wait for a release that declares their steps"}
      - alert: ProcessingLagHigh
        expr: max by (service, component) (dockyard_lag_seconds{component!~"task .*"}) > 60
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} lags by {{ $value | humanizeDuration }}"}
