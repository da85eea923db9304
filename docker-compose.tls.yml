# Enables mutual TLS (mTLS) between the services, and for the CLI and Prometheus on the admin ports:
#
#   export COMPOSE_FILE=docker-compose.yml:docker-compose.tls.yml
#   docker compose up --build --detach
#
# `docker compose up secrets` renews the certificates without a restart.

services:
  secrets:
    command: [secrets, create, /secrets, --development-key, --tls]
    volumes: ["prometheus-secrets:/secrets/prometheus"]
  order: &order
    environment: {DOCKYARD_ORDER_TLS_DIRECTORY: /secrets/tls}
  order-2: *order
  payment: &payment
    environment: {DOCKYARD_PAYMENT_TLS_DIRECTORY: /secrets/tls}
  payment-2: *payment
  inventory: &inventory
    environment: {DOCKYARD_INVENTORY_TLS_DIRECTORY: /secrets/tls}
  inventory-2: *inventory
  shipping: &shipping
    environment: {DOCKYARD_SHIPPING_TLS_DIRECTORY: /secrets/tls}
  shipping-2: *shipping
  psp:
    environment: {DOCKYARD_PSP_TLS_DIRECTORY: /secrets/tls}
  dockyard:
    environment: {DOCKYARD_TLS_DIRECTORY: /secrets/tls}
  prometheus:
    volumes:
      - ./deploy/observability/prometheus-tls.yml:/etc/dockyard/prometheus.yml:ro
      - prometheus-secrets:/secrets:ro

volumes:
  prometheus-secrets:
