# What each alert means and what to do about it is in docs/observability.md, under its name. `page` wakes somebody, `ticket` can
# wait until morning.
groups:
  # The objective: of all orders taken in 30 days, 99 % are confirmed or rejected within five seconds. An order that never
  # ends is late as well, so orders taken are what is counted against.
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
      # At this rate the month's budget is gone in two days (Google, "The Site Reliability Workbook", chapter 5).
      - alert: OrderLatencyFastBurn
        expr: dockyard:orders_late:ratio_rate1h > 14.4 * 0.01 and dockyard:orders_late:ratio_rate5m > 14.4 * 0.01
        labels: {severity: page}
        annotations: {summary: "{{ $value | humanizePercentage }} of the last hour's orders did not end in time"}
      # And at this one in five days.
      - alert: OrderLatencySlowBurn
        expr: dockyard:orders_late:ratio_rate6h > 6 * 0.01 and dockyard:orders_late:ratio_rate30m > 6 * 0.01
        labels: {severity: ticket}
        annotations: {summary: "{{ $value | humanizePercentage }} of the last six hours' orders did not end in time"}

  - name: services
    rules:
      - alert: ServiceDown
        expr: up{job="dockyard"} == 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} does not answer at {{ $labels.instance }}"}
      - alert: ErrorRateHigh
        expr: |
          sum by (service) (rate(dockyard_http_requests_total{status=~"5..", route=~"/v1/.*"}[5m]))
            / (sum by (service) (rate(dockyard_http_requests_total{route=~"/v1/.*"}[5m])) > 0) > 0.05
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} fails {{ $value | humanizePercentage }} of its requests"}
      - alert: BackgroundTaskFailing
        expr: max by (service, component) (dockyard_lag_seconds{component=~"task .*"}) > 30
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} has failed again and again for {{ $value | humanizeDuration }}"}
      - alert: CircuitBreakerOpen
        expr: max by (service, peer) (avg_over_time(dockyard_circuit_breaker_open[2m])) > 0.5
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }} has given up calling {{ $labels.peer }} for now"}
      - alert: DatabasePoolExhausted
        expr: avg_over_time(dockyard_database_connections[5m]) / dockyard_database_connections_max > 0.9
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }} uses nearly all of its {{ $labels.pool }} connections to its database"}
      - alert: ClockSkewHigh
        expr: abs(dockyard_clock_skew_seconds) > 5
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.peer }}'s clock is {{ $value | humanizeDuration }} from that of {{ $labels.service }}"}

  - name: backlog
    rules:
      - alert: ParkedItemsPresent
        expr: max by (service, component) (dockyard_parked_items) > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $value }} {{ $labels.component }} wait for an operator"}
      - alert: ProcessingLagHigh
        expr: max by (service, component) (dockyard_lag_seconds{component!~"task .*"}) > 60
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} is {{ $value | humanizeDuration }} behind"}
