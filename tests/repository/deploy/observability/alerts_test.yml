# Input for `promtool test rules`: series that fire each alert, and similar ones that must not.
rule_files: [../../../../deploy/observability/alerts.yml]
evaluation_interval: 1m
group_eval_order: [order latency SLO, outages, services, backlog]

tests:
  - name: a service whose replicas are down for more than a minute pages once
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1 1 0 1 1 1 1 1"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1 1 0 0 0 0 1 1"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="b"}', values: "1 1 0 0 0 0 1 1"}
    alert_rule_test:
      - {alertname: ServiceDown, eval_time: 2m, exp_alerts: []}
      - alertname: ServiceDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page, service: payment}
            exp_annotations: {summary: "payment has no replica, or one that does not respond"}
      - {alertname: ServiceDown, eval_time: 6m, exp_alerts: []}

  - name: a service that has lost its pods or never had one pages, and its consumers stay quiet
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1 stale"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="consumer shipping-orders"}', values: "0+60x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="consumer payment-orders"}', values: "0+60x20"}
    alert_rule_test:
      - alertname: ServiceDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, service: shipping}
            exp_annotations: {summary: "shipping has no replica, or one that does not respond"}
          - exp_labels: {severity: page, service: cart}
            exp_annotations: {summary: "cart has no replica, or one that does not respond"}
      - alertname: ProcessingLagHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: consumer payment-orders}
            exp_annotations: {summary: "order: consumer payment-orders lags by 5m 0s"}

  - name: a database outage pages once, and an intermittent fault silences nothing
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_dependency_check_age_seconds{service="order", dependency="database", instance="a"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_dependency_check_age_seconds{service="order", dependency="database", instance="b"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_dependency_check_age_seconds{service="payment", dependency="database", instance="a"}', values: "0 40 0 40 0 40 0"}
      - {series: 'dockyard_lag_seconds{service="order", component="outbox"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_lag_seconds{service="order", component="task Relay"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_lag_seconds{service="payment", component="outbox"}', values: "0+60x20"}
      - {series: 'dockyard_http_requests_total{service="order", route="/v1/orders", status="503"}', values: "0+60x11 660x8"}
    alert_rule_test:
      - alertname: DatabaseUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, service: order}
            exp_annotations: {summary: "order is not ready, because it cannot use its database"}
      - alertname: ProcessingLagHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, service: payment, component: outbox}
            exp_annotations: {summary: "payment: outbox lags by 5m 0s"}
      - {alertname: BackgroundTaskFailing, eval_time: 5m, exp_alerts: []}
      - {alertname: ErrorRateHigh, eval_time: 10m, exp_alerts: []}
      - {alertname: DatabaseUnavailable, eval_time: 11m, exp_alerts: []}
      - {alertname: ErrorRateHigh, eval_time: 16m, exp_alerts: []}

  - name: a Redis outage pages once, and silences only the lag of events
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_dependency_check_age_seconds{service="order", dependency="redis", instance="a"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_dependency_check_age_seconds{service="payment", dependency="redis", instance="a"}', values: "0+60x10 0x9"}
      - {series: 'dockyard_lag_seconds{service="order", component="outbox"}', values: "0+60x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="consumer payment-orders"}', values: "0+60x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="timers"}', values: "0+60x20"}
    alert_rule_test:
      - alertname: RedisUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations: {summary: "Redis does not respond to 2 of the services"}
      - alertname: ProcessingLagHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: timers}
            exp_annotations: {summary: "order: timers lags by 5m 0s"}

  - name: all requests to a peer fail, which is not so for some or a single one
    interval: 1m
    input_series:
      - {series: 'dockyard_http_client_duration_seconds_count{service="payment", peer="psp", outcome="failed"}', values: "0+5x10"}
      - {series: 'dockyard_http_client_duration_seconds_count{service="payment", peer="psp", outcome="ok"}', values: "7x10"}
      - {series: 'dockyard_http_client_duration_seconds_count{service="payment", peer="flaky", outcome="failed"}', values: "0+5x10"}
      - {series: 'dockyard_http_client_duration_seconds_count{service="payment", peer="flaky", outcome="ok"}', values: "0+5x10"}
      - {series: 'dockyard_http_client_duration_seconds_count{service="payment", peer="quiet", outcome="failed"}', values: "0x3 1x6"}
    alert_rule_test:
      - alertname: HttpPeerUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, service: payment, peer: psp}
            exp_annotations: {summary: "payment: all requests to psp fail"}

  - name: the only order of a quiet hour is in flight during a scrape
    interval: 1m
    input_series:
      - {series: 'dockyard_orders_placed_total{coordination="tcc"}', values: "0x9 1x10"}
      - {series: 'dockyard_order_duration_seconds_bucket{coordination="tcc", le="5.0"}', values: "0x10 1x9"}
    alert_rule_test:
      - {alertname: OrderLatencyFastBurn, eval_time: 10m, exp_alerts: []}
      - {alertname: OrderLatencySlowBurn, eval_time: 10m, exp_alerts: []}
      - {alertname: OrderLatencyFastBurn, eval_time: 15m, exp_alerts: []}

  - name: all orders meet the SLO, then none does
    interval: 1m
    input_series:
      - {series: 'dockyard_orders_placed_total{coordination="tcc"}', values: "0+60x360"}
      - {series: 'dockyard_order_duration_seconds_bucket{coordination="tcc", le="5.0"}', values: "0+60x300 18000x60"}
    alert_rule_test:
      - {alertname: OrderLatencyFastBurn, eval_time: 5h, exp_alerts: []}
      - {alertname: OrderLatencySlowBurn, eval_time: 5h, exp_alerts: []}
      - alertname: OrderLatencyFastBurn
        eval_time: 5h30m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations: {summary: "50% of the orders in the last hour missed the latency SLO"}
      - alertname: OrderLatencySlowBurn
        eval_time: 6h
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {summary: "16.67% of the orders in the last six hours missed the latency SLO"}

  - name: 0.5% of the orders are late, which is within the SLO
    interval: 1m
    input_series:
      - {series: 'dockyard_orders_placed_total{coordination="tcc"}', values: "0+200x360"}
      - {series: 'dockyard_order_duration_seconds_bucket{coordination="tcc", le="5.0"}', values: "0+199x360"}
    alert_rule_test:
      - {alertname: OrderLatencyFastBurn, eval_time: 6h, exp_alerts: []}
      - {alertname: OrderLatencySlowBurn, eval_time: 6h, exp_alerts: []}

  - name: server errors count, but client errors and readiness checks do not
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_http_requests_total{service="order", route="/v1/orders", status="201"}', values: "0+90x20"}
      - {series: 'dockyard_http_requests_total{service="order", route="/v1/orders", status="500"}', values: "0+10x20"}
      - {series: 'dockyard_http_requests_total{service="psp", route="/v1/charges", status="422"}', values: "0+90x20"}
      - {series: 'dockyard_http_requests_total{service="psp", route="/readyz", status="503"}', values: "0+90x20"}
    alert_rule_test:
      - alertname: ErrorRateHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, service: order}
            exp_annotations: {summary: order returns 5xx for 10% of its requests}

  - name: lag, a failing task and parked sagas
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="outbox"}', values: "0 4 70 130 190 0"}
      - {series: 'dockyard_lag_seconds{service="order", component="projection order_view"}', values: "0 4 8 0 4 8"}
      - {series: 'dockyard_lag_seconds{service="order", component="task Relay"}', values: "0 0 40 100 160 0"}
      - {series: 'dockyard_parked_items{service="order", component="sagas"}', values: "0 0 2 2 2 0"}
      - {series: 'dockyard_parked_items{service="payment", component="messages"}', values: "0 0 0 0 0 0"}
    alert_rule_test:
      - alertname: ProcessingLagHigh
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: outbox}
            exp_annotations: {summary: "order: outbox lags by 3m 10s"}
      - alertname: BackgroundTaskFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: task Relay}
            exp_annotations: {summary: "order: task Relay has been failing for 2m 40s"}
      - alertname: ParkedItemsPresent
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: sagas}
            exp_annotations: {summary: "order: 2 sagas need an operator"}
      - {alertname: ProcessingLagHigh, eval_time: 5m, exp_alerts: []}
      - {alertname: BackgroundTaskFailing, eval_time: 5m, exp_alerts: []}
      - {alertname: ParkedItemsPresent, eval_time: 5m, exp_alerts: []}

  - name: sagas are stranded for longer than a takeover takes
    interval: 1m
    input_series:
      - {series: 'dockyard_sagas_stranded{service="order", instance="a"}', values: "0 3 0 2 2 2 0"}
    alert_rule_test:
      - {alertname: SagasStranded, eval_time: 1m, exp_alerts: []}
      - alertname: SagasStranded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, service: order}
            exp_annotations: {summary: "order: 2 sagas wait for a release that declares their steps"}
      - {alertname: SagasStranded, eval_time: 6m, exp_alerts: []}

  - name: stuck workers page once, and their lag stays quiet
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="order", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="payment", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="inventory", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="shipping", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="cart", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="reports", instance="a"}', values: "1x20"}
      - {series: 'up{job="dockyard", service="storefront", instance="a"}', values: "1x20"}
      - {series: 'dockyard_lag_seconds{service="order", component="outbox"}', values: "0+60x20"}
      - {series: 'dockyard_worker_stuck_seconds{service="order", worker="handler place"}', values: "0 10 70 130 0"}
      - {series: 'dockyard_worker_stuck_seconds{service="order", worker="publishing order"}', values: "0 10 70 130 0"}
    alert_rule_test:
      - alertname: WorkerStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, service: order}
            exp_annotations: {summary: "order is not ready, because a worker is stuck"}
      - {alertname: ProcessingLagHigh, eval_time: 3m, exp_alerts: []}
      - {alertname: WorkerStuck, eval_time: 4m, exp_alerts: []}

  - name: an open circuit breaker, an exhausted pool and clock skew
    interval: 1m
    input_series:
      - {series: 'dockyard_circuit_breaker_open{service="order", peer="payment"}', values: "0x4 1x15"}
      - {series: 'dockyard_circuit_breaker_open{service="order", peer="shipping"}', values: "0x4 1 0x14"}
      - {series: 'dockyard_database_connections{service="order", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_database_max_connections{service="order", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_database_connections{service="payment", pool="ordinary"}', values: "4x20"}
      - {series: 'dockyard_database_max_connections{service="payment", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_clock_skew_seconds{service="order", peer="payment"}', values: "-60x20"}
      - {series: 'dockyard_clock_skew_seconds{service="order", peer="shipping"}', values: "0.2x20"}
    alert_rule_test:
      - alertname: CircuitBreakerOpen
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, peer: payment}
            exp_annotations: {summary: "order: the circuit breaker for payment is open"}
      - alertname: DatabasePoolExhausted
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, pool: ordinary}
            exp_annotations: {summary: "order: the ordinary database connection pool is nearly exhausted"}
      - alertname: ClockSkewHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, peer: payment}
            exp_annotations: {summary: the clocks of order and payment differ by 1m 0s}

  - name: only lasting refusals on the internal port page
    interval: 1m
    input_series:
      - series: 'dockyard_grpc_calls_total{service="payment", method="dockyard.v1.ParticipantService/Execute", code="UNAUTHENTICATED"}'
        values: "0+60x20"
      - series: 'dockyard_grpc_calls_total{service="shipping", method="dockyard.v1.ParticipantService/Execute", code="PERMISSION_DENIED"}'
        values: "0x13 1x6"
      - series: 'dockyard_grpc_calls_total{service="order", method="shop.v1.OrderService/PlaceOrder", code="UNAUTHENTICATED"}'
        values: "0+60x20"
    alert_rule_test:
      - alertname: PeerCallsRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, service: payment}
            exp_annotations: {summary: payment refuses the credentials of calls to its internal port}
