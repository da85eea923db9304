# docs/operate/observability.md has a runbook for each alert. Severity `page` needs immediate action, and `ticket` can wait
# until the next working day.
groups:
  # The SLO: over 30 days, 99% of the placed orders get a result within five seconds. The denominator is placed orders,
  # so that an order that never finishes also counts as late. So does an order in flight, which is why the alerts wait.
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
        for: 2m
        labels: {severity: page}
        annotations: {summary: "{{ $value | humanizePercentage }} of the orders in the last hour missed the latency SLO"}
      # This burn rate uses up the error budget in five days.
      - alert: OrderLatencySlowBurn
        expr: dockyard:orders_late:ratio_rate6h > 6 * 0.01 and dockyard:orders_late:ratio_rate30m > 6 * 0.01
        for: 2m
        labels: {severity: ticket}
        annotations: {summary: "{{ $value | humanizePercentage }} of the orders in the last six hours missed the latency SLO"}

  # Each of these pages once, however many replicas are affected, and silences the alerts for its symptoms.
  - name: outages
    rules:
      # A service without a running replica has no series `up`, so each service that must run is listed here.
      - alert: ServiceDown
        expr: |
          min by (service) (up{job="dockyard"}) == 0
            or min by (service) (
              absent(up{job="dockyard", service="order"})
              or absent(up{job="dockyard", service="payment"})
              or absent(up{job="dockyard", service="inventory"})
              or absent(up{job="dockyard", service="shipping"})
              or absent(up{job="dockyard", service="cart"})
              or absent(up{job="dockyard", service="reports"})
              or absent(up{job="dockyard", service="storefront"})
            )
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} has no replica, or one that does not respond"}
      - alert: DatabaseUnavailable
        expr: max by (service) (dockyard_dependency_check_age_seconds{dependency="database"}) > 30
        for: 30s
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} is not ready, because it cannot use its database"}
      - alert: RedisUnavailable
        expr: count(max by (service) (dockyard_dependency_check_age_seconds{dependency="redis"}) > 30)
        for: 30s
        labels: {severity: page}
        annotations: {summary: "Redis does not respond to {{ $value }} of the services"}
      - alert: WorkerStuck
        expr: max by (service) (dockyard_worker_stuck_seconds) > 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} is not ready, because a worker is stuck"}
      # The services that have paged. A fault that has not paged, such as an intermittent one, silences nothing.
      - record: dockyard:service_outage
        expr: max by (service) (ALERTS{alertname=~"ServiceDown|DatabaseUnavailable|WorkerStuck", alertstate="firing"})

  - name: services
    rules:
      # The errors of an outage stay in the rate for five minutes, so the silence outlasts the outage.
      - alert: ErrorRateHigh
        expr: |
          sum by (service) (rate(dockyard_http_requests_total{status=~"5..", route=~"/v1/.*"}[5m]))
            / (sum by (service) (rate(dockyard_http_requests_total{route=~"/v1/.*"}[5m])) > 0) > 0.05
            unless on (service) max_over_time(dockyard:service_outage[2m])
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} returns 5xx for {{ $value | humanizePercentage }} of its requests"}
      - alert: BackgroundTaskFailing
        expr: |
          max by (service, component) (dockyard_lag_seconds{component=~"task .*"}) > 30
            unless on (service) dockyard:service_outage
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} has been failing for {{ $value | humanizeDuration }}"}
      - alert: CircuitBreakerOpen
        expr: max by (service, peer) (avg_over_time(dockyard_circuit_breaker_open[2m])) > 0.5
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: the circuit breaker for {{ $labels.peer }} is open"}
      # With little traffic, a circuit breaker opens late.
      - alert: HttpPeerUnavailable
        expr: |
          sum by (service, peer) (rate(dockyard_http_client_duration_seconds_count{outcome="failed"}[2m])) > 0
            unless sum by (service, peer) (rate(dockyard_http_client_duration_seconds_count{outcome="ok"}[2m])) > 0
        for: 3m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: all requests to {{ $labels.peer }} fail"}
      - alert: PeerCallsRefused
        expr: |
          sum by (service) (rate(dockyard_grpc_calls_total{
            method=~"dockyard.v1.(Participant|Coordinator)Service/.*", code=~"UNAUTHENTICATED|PERMISSION_DENIED"}[2m])) > 0
        for: 5m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.service }} refuses the credentials of calls to its internal port"}
      - alert: DatabasePoolExhausted
        expr: avg_over_time(dockyard_database_connections[5m]) / dockyard_database_max_connections > 0.9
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
      # The publisher reports the lag of `consumer SUBSCRIBER-TOPIC`, so an outage of either service explains it.
      - alert: ProcessingLagHigh
        expr: |
          max by (service, component) (dockyard_lag_seconds{component!~"task .*"}) > 60
            unless on (service) dockyard:service_outage
            unless on (component) (
              label_replace(
                max by (component) (dockyard_lag_seconds{component=~"consumer .*"}),
                "service", "$1", "component", "consumer ([^-]+)-.*")
              and on (service) dockyard:service_outage)
            unless on (component) (
              dockyard_lag_seconds{component=~"outbox|consumer .*"}
              and on () ALERTS{alertname="RedisUnavailable", alertstate="firing"})
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "{{ $labels.service }}: {{ $labels.component }} lags by {{ $value | humanizeDuration }}"}
