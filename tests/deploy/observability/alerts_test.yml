# `promtool test rules`: each alert with what sets it off, beside the same that does not.
rule_files: [../../../deploy/observability/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a service that is away for longer than a minute
    interval: 1m
    input_series:
      - {series: 'up{job="dockyard", service="psp", instance="a"}', values: "1 1 0 0 0 0 1 1"}
      - {series: 'up{job="dockyard", service="order", instance="b"}', values: "1 1 0 1 1 1 1 1"}
    alert_rule_test:
      - {alertname: ServiceDown, eval_time: 2m, exp_alerts: []}
      - alertname: ServiceDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page, job: dockyard, service: psp, instance: a}
            exp_annotations: {summary: psp does not answer at a}
      - {alertname: ServiceDown, eval_time: 6m, exp_alerts: []}

  - name: all orders end in time, until none does any more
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
            exp_annotations: {summary: "50% of the last hour's orders did not end in time"}
      - alertname: OrderLatencySlowBurn
        eval_time: 6h
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {summary: "16.67% of the last six hours' orders did not end in time"}

  - name: one order in two hundred is late, which the objective allows
    interval: 1m
    input_series:
      - {series: 'dockyard_orders_placed_total{coordination="tcc"}', values: "0+200x360"}
      - {series: 'dockyard_order_duration_seconds_bucket{coordination="tcc", le="5.0"}', values: "0+199x360"}
    alert_rule_test:
      - {alertname: OrderLatencyFastBurn, eval_time: 6h, exp_alerts: []}
      - {alertname: OrderLatencySlowBurn, eval_time: 6h, exp_alerts: []}

  - name: requests that fail, and requests that are refused
    interval: 1m
    input_series:
      - {series: 'dockyard_http_requests_total{service="order", route="/v1/orders", status="201"}', values: "0+90x20"}
      - {series: 'dockyard_http_requests_total{service="order", route="/v1/orders", status="500"}', values: "0+10x20"}
      - {series: 'dockyard_http_requests_total{service="psp", route="/v1/charges", status="422"}', values: "0+90x20"}
      - {series: 'dockyard_http_requests_total{service="psp", route="/readyz", status="503"}', values: "0+90x20"}
    alert_rule_test:
      - alertname: ErrorRateHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, service: order}
            exp_annotations: {summary: order fails 10% of its requests}

  - name: what is behind, what fails and what is parked
    interval: 1m
    input_series:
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
            exp_annotations: {summary: "order: outbox is 3m 10s behind"}
      - alertname: BackgroundTaskFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: task Relay}
            exp_annotations: {summary: "order: task Relay has failed again and again for 2m 40s"}
      - alertname: ParkedItemsPresent
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, component: sagas}
            exp_annotations: {summary: "order: 2 sagas wait for an operator"}
      - {alertname: ProcessingLagHigh, eval_time: 5m, exp_alerts: []}
      - {alertname: BackgroundTaskFailing, eval_time: 5m, exp_alerts: []}
      - {alertname: ParkedItemsPresent, eval_time: 5m, exp_alerts: []}

  - name: a peer that is away, connections that are used up, and clocks
    interval: 1m
    input_series:
      - {series: 'dockyard_circuit_breaker_open{service="order", peer="payment"}', values: "0x4 1x15"}
      - {series: 'dockyard_circuit_breaker_open{service="order", peer="shipping"}', values: "0x4 1 0x14"}
      - {series: 'dockyard_database_connections{service="order", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_database_connections_max{service="order", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_database_connections{service="payment", pool="ordinary"}', values: "4x20"}
      - {series: 'dockyard_database_connections_max{service="payment", pool="ordinary"}', values: "8x20"}
      - {series: 'dockyard_clock_skew_seconds{service="order", peer="payment"}', values: "-60x20"}
      - {series: 'dockyard_clock_skew_seconds{service="order", peer="shipping"}', values: "0.2x20"}
    alert_rule_test:
      - alertname: CircuitBreakerOpen
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, peer: payment}
            exp_annotations: {summary: order has given up calling payment for now}
      - alertname: DatabasePoolExhausted
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, pool: ordinary}
            exp_annotations: {summary: order uses nearly all of its ordinary connections to its database}
      - alertname: ClockSkewHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, service: order, peer: payment}
            exp_annotations: {summary: "payment's clock is 1m 0s from that of order"}
