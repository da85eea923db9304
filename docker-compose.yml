# The platform on one machine: the services, PostgreSQL, Redis, Jaeger and a sample catalogue.
#
#   docker compose up --build --detach
#   docker compose logs seed                     prints what to try next
#   docker compose run --rm dockyard token ada   prints an access token, signed with a development key
#   http://127.0.0.1:16686                       Jaeger
#
# `--profile observability` adds tail sampling, metrics, alerts and dashboards (docs/observability.md). `--profile replicas`
# adds a second replica of each service (docs/replicas.md). docs/deployment.md lists the variables.

x-service: &service
  image: &service-image ${DOCKYARD_IMAGE:-dockyard}:${DOCKYARD_VERSION:-local}
  pull_policy: never
  user: "65532:65532"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # Time for a graceful shutdown: the service fails its readiness check and finishes the work in flight.
  stop_grace_period: 30s
  logging: &logging
    options: {max-size: 10m, max-file: "3"}

# Exactly one job builds each image, and the other users of that image never pull it. Concurrent builds of one tag fail
# on Docker's containerd image store.
x-build: &build
  context: .
  dockerfile: deploy/Dockerfile
  args:
    BASE: ${PYTHON_IMAGE:-docker.io/library/python:3.11-slim-bookworm}

x-job: &job
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: "no"
  mem_limit: 192m
  logging: *logging

x-tool: &tool
  <<: *job
  image: &tools-image ${DOCKYARD_IMAGE:-dockyard}-tools:${DOCKYARD_VERSION:-local}
  pull_policy: never

x-migration: &migration
  <<: *job
  image: *service-image
  pull_policy: never
  user: "65532:65532"
  depends_on:
    service-image: {condition: service_completed_successfully}
    databases: {condition: service_completed_successfully}

x-observer: &observer
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  logging: *logging

# Standard OpenTelemetry variables. Those without a value are taken from your environment, if they are set there.
x-tracing: &tracing
  OTEL_EXPORTER_OTLP_ENDPOINT: ${OTEL_EXPORTER_OTLP_ENDPOINT-http://jaeger-otlp:4317}
  OTEL_EXPORTER_OTLP_PROTOCOL:
  OTEL_EXPORTER_OTLP_HEADERS:
  OTEL_RESOURCE_ATTRIBUTES:
  OTEL_TRACES_SAMPLER:
  OTEL_TRACES_SAMPLER_ARG:
  # Docker may pass its own proxy settings to containers. These hosts are internal.
  no_proxy: jaeger-otlp,collector,psp-http

x-healthy: &healthy
  interval: 10s
  timeout: 5s
  retries: 3
  start_period: 30s

services:
  # Infrastructure and setup jobs.

  # Builds the image of the services, and exits.
  service-image:
    <<: *job
    image: *service-image
    build: {<<: *build, target: service}
    entrypoint: ["true"]
    network_mode: none

  secrets:
    <<: *job
    image: *tools-image
    build: {<<: *build, target: tools}
    command: [secrets, create, /secrets, --development-key]
    network_mode: none
    volumes: &all-secrets
      - order-secrets:/secrets/order
      - payment-secrets:/secrets/payment
      - inventory-secrets:/secrets/inventory
      - shipping-secrets:/secrets/shipping
      - psp-secrets:/secrets/psp
      - postgres-secrets:/secrets/postgres
      - redis-secrets:/secrets/redis
      - tools-secrets:/secrets/tools

  postgres:
    image: ${POSTGRES_IMAGE:-docker.io/library/postgres:17-bookworm}
    command:
      - postgres
      - --listen_addresses=*
      - --max_connections=200
      # Two-phase commit needs one per participant for each order in flight.
      - --max_prepared_transactions=256
      - --shared_buffers=128MB
      # Query plans do not depend on detailed statistics (ADR 29), and collecting them takes seconds of CPU time.
      - --default_statistics_target=10
      # A backup needs the WAL that is written while it runs.
      - --wal_keep_size=1GB
    environment:
      POSTGRES_PASSWORD_FILE: /secrets/password
      PGDATA: /var/lib/postgresql/data
    user: "999:999"
    read_only: true
    tmpfs: [/tmp, "/var/run/postgresql:uid=999,gid=999"]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 60s
    shm_size: 64m
    mem_limit: 512m
    logging: *logging
    depends_on: {secrets: {condition: service_completed_successfully}}
    healthcheck:
      <<: *healthy
      test: [CMD, pg_isready, --quiet, --host=127.0.0.1, --username=postgres]
      interval: 3s
    volumes: ["postgres-data:/var/lib/postgresql/data", "postgres-secrets:/secrets:ro"]
    networks: [order-data, payment-data, inventory-data, shipping-data, psp-data]

  redis:
    image: ${REDIS_IMAGE:-docker.io/library/redis:7.2-bookworm}
    # No persistence: the outboxes publish lost events again. When memory is full, writes fail and no key is evicted.
    command: [redis-server, /secrets/redis.conf, --save, "", --maxmemory, 128mb, --maxmemory-policy, noeviction]
    user: "999:999"
    read_only: true
    tmpfs: [/data]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    mem_limit: 192m
    logging: *logging
    depends_on: {secrets: {condition: service_completed_successfully}}
    healthcheck:
      <<: *healthy
      # Without a password the response is NOAUTH, which still shows that the server is up.
      test: [CMD, redis-cli, ping]
      interval: 3s
    volumes: ["redis-secrets:/secrets:ro"]
    networks: [order-data, payment-data, inventory-data, shipping-data]

  databases:
    <<: *tool
    command: [databases, create, /secrets]
    depends_on: {postgres: {condition: service_healthy}}
    volumes: *all-secrets
    networks: [order-data]

  order-schema:
    <<: *migration
    command: [order, migrate]
    environment: {DOCKYARD_ORDER_DATABASE_URL_FILE: /secrets/database_url}
    volumes: ["order-secrets:/secrets:ro"]
    networks: [order-data]

  payment-schema:
    <<: *migration
    command: [payment, migrate]
    environment: {DOCKYARD_PAYMENT_DATABASE_URL_FILE: /secrets/database_url}
    volumes: ["payment-secrets:/secrets:ro"]
    networks: [payment-data]

  inventory-schema:
    <<: *migration
    command: [inventory, migrate]
    environment: {DOCKYARD_INVENTORY_DATABASE_URL_FILE: /secrets/database_url}
    volumes: ["inventory-secrets:/secrets:ro"]
    networks: [inventory-data]

  shipping-schema:
    <<: *migration
    command: [shipping, migrate]
    environment: {DOCKYARD_SHIPPING_DATABASE_URL_FILE: /secrets/database_url}
    volumes: ["shipping-secrets:/secrets:ro"]
    networks: [shipping-data]

  psp-schema:
    <<: *migration
    command: [psp, migrate]
    environment: {DOCKYARD_PSP_DATABASE_URL_FILE: /secrets/database_url}
    volumes: ["psp-secrets:/secrets:ro"]
    networks: [psp-data]

  # The services. Only their public ports are published: the admin and internal ports stay in the networks below.

  order: &order
    <<: *service
    command: [order]
    environment:
      <<: *tracing
      DOCKYARD_ORDER_HOST: 0.0.0.0
      DOCKYARD_ORDER_HTTP_PORT: 8101
      DOCKYARD_ORDER_GRPC_PORT: 9101
      DOCKYARD_ORDER_INTERNAL_GRPC_PORT: 9111
      DOCKYARD_ORDER_ADMIN_HTTP_PORT: 8121
      DOCKYARD_ORDER_ADMIN_GRPC_PORT: 9121
      DOCKYARD_ORDER_ALLOWED_HOSTS: localhost,127.0.0.1,order,order-admin,order-2,order-2-admin
      DOCKYARD_ORDER_AUTH_DEVELOPMENT_KEY_FILE: /secrets/auth_development_key
      DOCKYARD_ORDER_DATABASE_URL_FILE: /secrets/database_url
      DOCKYARD_ORDER_REDIS_URL_FILE: /secrets/redis_url
      DOCKYARD_ORDER_REDIS_NAMESPACE_FILE: /secrets/redis_namespace
      DOCKYARD_ORDER_CARD_PUBLIC_KEY_FILE: /secrets/card_public_key
      DOCKYARD_ORDER_PEERS: '{"inventory": "inventory-grpc:9113", "payment": "payment-grpc:9112", "shipping": "shipping-grpc:9114"}'
      DOCKYARD_ORDER_PEER_SECRETS_FILE: /secrets/peer_secrets
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}01:8101", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}01:9101"]
    mem_limit: 160m
    depends_on:
      order-schema: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck: {<<: *healthy, test: [CMD, python, -IS, libs/dockyard/runtime/readiness_probe.py, "8101"]}
    volumes: ["order-secrets:/secrets:ro"]
    networks:
      front:
      order-data: {aliases: [order-admin]}
      order-payment: &called-order {aliases: [order-grpc]}
      order-inventory: *called-order
      order-shipping: *called-order

  payment: &payment
    <<: *service
    command: [payment]
    environment:
      <<: *tracing
      DOCKYARD_PAYMENT_HOST: 0.0.0.0
      DOCKYARD_PAYMENT_HTTP_PORT: 8102
      DOCKYARD_PAYMENT_GRPC_PORT: 9102
      DOCKYARD_PAYMENT_INTERNAL_GRPC_PORT: 9112
      DOCKYARD_PAYMENT_ADMIN_HTTP_PORT: 8122
      DOCKYARD_PAYMENT_ADMIN_GRPC_PORT: 9122
      DOCKYARD_PAYMENT_ALLOWED_HOSTS: localhost,127.0.0.1,payment,payment-admin,payment-2,payment-2-admin
      DOCKYARD_PAYMENT_AUTH_DEVELOPMENT_KEY_FILE: /secrets/auth_development_key
      DOCKYARD_PAYMENT_DATABASE_URL_FILE: /secrets/database_url
      DOCKYARD_PAYMENT_REDIS_URL_FILE: /secrets/redis_url
      DOCKYARD_PAYMENT_REDIS_NAMESPACE_FILE: /secrets/redis_namespace
      DOCKYARD_PAYMENT_CARD_PRIVATE_KEYS_FILE: /secrets/card_private_keys
      DOCKYARD_PAYMENT_PSP_API_KEY_FILE: /secrets/psp_api_key
      DOCKYARD_PAYMENT_PEERS: '{"order": "order-grpc:9111", "psp": "http://psp-http:8109"}'
      DOCKYARD_PAYMENT_PEER_SECRETS_FILE: /secrets/peer_secrets
      DOCKYARD_PAYMENT_CALLERS: '["order"]'
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}02:8102", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}02:9102"]
    mem_limit: 160m
    depends_on:
      payment-schema: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck: {<<: *healthy, test: [CMD, python, -IS, libs/dockyard/runtime/readiness_probe.py, "8102"]}
    volumes: ["payment-secrets:/secrets:ro"]
    networks:
      front:
      payment-data: {aliases: [payment-admin]}
      payment-psp:
      order-payment: {aliases: [payment-grpc]}

  inventory: &inventory
    <<: *service
    command: [inventory]
    environment:
      <<: *tracing
      DOCKYARD_INVENTORY_HOST: 0.0.0.0
      DOCKYARD_INVENTORY_HTTP_PORT: 8103
      DOCKYARD_INVENTORY_GRPC_PORT: 9103
      DOCKYARD_INVENTORY_INTERNAL_GRPC_PORT: 9113
      DOCKYARD_INVENTORY_ADMIN_HTTP_PORT: 8123
      DOCKYARD_INVENTORY_ADMIN_GRPC_PORT: 9123
      DOCKYARD_INVENTORY_ALLOWED_HOSTS: localhost,127.0.0.1,inventory,inventory-admin,inventory-2,inventory-2-admin
      DOCKYARD_INVENTORY_AUTH_DEVELOPMENT_KEY_FILE: /secrets/auth_development_key
      DOCKYARD_INVENTORY_DATABASE_URL_FILE: /secrets/database_url
      DOCKYARD_INVENTORY_REDIS_URL_FILE: /secrets/redis_url
      DOCKYARD_INVENTORY_REDIS_NAMESPACE_FILE: /secrets/redis_namespace
      DOCKYARD_INVENTORY_PEERS: '{"order": "order-grpc:9111"}'
      DOCKYARD_INVENTORY_PEER_SECRETS_FILE: /secrets/peer_secrets
      DOCKYARD_INVENTORY_CALLERS: '["order"]'
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}03:8103", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}03:9103"]
    mem_limit: 160m
    depends_on:
      inventory-schema: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck: {<<: *healthy, test: [CMD, python, -IS, libs/dockyard/runtime/readiness_probe.py, "8103"]}
    volumes: ["inventory-secrets:/secrets:ro"]
    networks:
      front:
      inventory-data: {aliases: [inventory-admin]}
      order-inventory: {aliases: [inventory-grpc]}

  shipping: &shipping
    <<: *service
    command: [shipping]
    environment:
      <<: *tracing
      DOCKYARD_SHIPPING_HOST: 0.0.0.0
      DOCKYARD_SHIPPING_HTTP_PORT: 8104
      DOCKYARD_SHIPPING_GRPC_PORT: 9104
      DOCKYARD_SHIPPING_INTERNAL_GRPC_PORT: 9114
      DOCKYARD_SHIPPING_ADMIN_HTTP_PORT: 8124
      DOCKYARD_SHIPPING_ADMIN_GRPC_PORT: 9124
      DOCKYARD_SHIPPING_ALLOWED_HOSTS: localhost,127.0.0.1,shipping,shipping-admin,shipping-2,shipping-2-admin
      DOCKYARD_SHIPPING_AUTH_DEVELOPMENT_KEY_FILE: /secrets/auth_development_key
      DOCKYARD_SHIPPING_DATABASE_URL_FILE: /secrets/database_url
      DOCKYARD_SHIPPING_REDIS_URL_FILE: /secrets/redis_url
      DOCKYARD_SHIPPING_REDIS_NAMESPACE_FILE: /secrets/redis_namespace
      DOCKYARD_SHIPPING_PEERS: '{"order": "order-grpc:9111"}'
      DOCKYARD_SHIPPING_PEER_SECRETS_FILE: /secrets/peer_secrets
      DOCKYARD_SHIPPING_CALLERS: '["order"]'
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}04:8104", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}04:9104"]
    mem_limit: 160m
    depends_on:
      shipping-schema: {condition: service_completed_successfully}
      redis: {condition: service_healthy}
    healthcheck: {<<: *healthy, test: [CMD, python, -IS, libs/dockyard/runtime/readiness_probe.py, "8104"]}
    volumes: ["shipping-secrets:/secrets:ro"]
    networks:
      front:
      shipping-data: {aliases: [shipping-admin]}
      order-shipping: {aliases: [shipping-grpc]}

  # `--profile replicas`: a second replica of each service. Either replica can serve any request.

  order-2:
    <<: *order
    profiles: [replicas]
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}41:8101", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}41:9101"]
    networks:
      front:
      order-data: {aliases: [order-2-admin]}
      order-payment: *called-order
      order-inventory: *called-order
      order-shipping: *called-order

  payment-2:
    <<: *payment
    profiles: [replicas]
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}42:8102", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}42:9102"]
    networks:
      front:
      payment-data: {aliases: [payment-2-admin]}
      payment-psp:
      order-payment: {aliases: [payment-grpc]}

  inventory-2:
    <<: *inventory
    profiles: [replicas]
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}43:8103", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}43:9103"]
    networks:
      front:
      inventory-data: {aliases: [inventory-2-admin]}
      order-inventory: {aliases: [inventory-grpc]}

  shipping-2:
    <<: *shipping
    profiles: [replicas]
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}44:8104", "127.0.0.1:${DOCKYARD_GRPC_PORT_PREFIX:-91}44:9104"]
    networks:
      front:
      shipping-data: {aliases: [shipping-2-admin]}
      order-shipping: {aliases: [shipping-grpc]}

  psp:
    <<: *service
    command: [psp]
    environment:
      <<: *tracing
      DOCKYARD_PSP_HOST: 0.0.0.0
      DOCKYARD_PSP_HTTP_PORT: 8109
      DOCKYARD_PSP_ADMIN_HTTP_PORT: 8129
      DOCKYARD_PSP_ALLOWED_HOSTS: localhost,127.0.0.1,psp,psp-admin,psp-http
      DOCKYARD_PSP_AUTH_DEVELOPMENT_KEY_FILE: /secrets/auth_development_key
      DOCKYARD_PSP_API_KEY_FILE: /secrets/api_key
      DOCKYARD_PSP_PEER_SECRETS_FILE: /secrets/peer_secrets
      DOCKYARD_PSP_DATABASE_URL_FILE: /secrets/database_url
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}09:8109"]
    mem_limit: 128m
    depends_on: {psp-schema: {condition: service_completed_successfully}}
    healthcheck: {<<: *healthy, test: [CMD, python, -IS, libs/dockyard/runtime/readiness_probe.py, "8109"]}
    volumes: ["psp-secrets:/secrets:ro"]
    networks:
      front:
      psp-data: {aliases: [psp-admin]}
      payment-psp: {aliases: [psp-http]}

  # The CLI, inside the services' networks: `docker compose run --rm dockyard audit`.

  dockyard:
    <<: *tool
    profiles: [tools]
    environment: {DOCKYARD_HOME: /secrets/target.json}
    volumes: ["tools-secrets:/secrets:ro"]
    networks: [order-data, payment-data, inventory-data, shipping-data, psp-data]

  # Loads the sample catalogue and carriers, prints what to try next, and exits. DOCKYARD_SEED_REPLICAS=0 skips it.

  seed:
    <<: *tool
    scale: ${DOCKYARD_SEED_REPLICAS:-1}
    entrypoint: [sh, -ec]
    command:
      - |
        dockyard seed --public-url http://127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}01
        echo
        echo "Run each command in a container:  docker compose run --rm dockyard order place lamp=1"
        echo "Get a token for curl or /docs:    docker compose run --rm dockyard token ada"
        echo "See the traces in Jaeger:         http://127.0.0.1:${DOCKYARD_PORT_PREFIX:-166}86"
    environment: {DOCKYARD_HOME: /secrets/target.json}
    depends_on:
      order: {condition: service_healthy}
      payment: {condition: service_healthy}
      inventory: {condition: service_healthy}
      shipping: {condition: service_healthy}
      psp: {condition: service_healthy}
    volumes: ["tools-secrets:/secrets:ro"]
    networks: [order-data, payment-data, inventory-data, shipping-data]

  # Idles. Its dependency makes `docker compose up --detach` return only when the sample data can be ordered, and fail if
  # seeding fails. It must keep running, because `up --wait` reports a job that exits with no dependents as an error.

  ready:
    <<: *tool
    entrypoint: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
    depends_on: {seed: {condition: service_completed_successfully}}
    network_mode: none

  # Jaeger keeps the newest traces in memory. It joins each service's own network, so the services need no shared one.

  jaeger:
    <<: *observer
    image: ${JAEGER_IMAGE:-docker.io/jaegertracing/jaeger:2.12.0}
    command: [--config=/etc/dockyard/jaeger.yaml]
    environment: {GOMEMLIMIT: 400MiB}
    user: "65532:65532"
    # 16686 by default. An instance with its own port prefix, such as 83, uses 8386.
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-166}86:16686"]
    mem_limit: 512m
    volumes: &observing ["./deploy/observability:/etc/dockyard:ro"]
    networks:
      front:
      order-data: &receives-spans {aliases: [jaeger-otlp]}
      payment-data: *receives-spans
      inventory-data: *receives-spans
      shipping-data: *receives-spans
      psp-data: *receives-spans
      observers: {aliases: [jaeger-otlp, jaeger-http]}

  # `--profile observability`. For tail sampling, also set OTEL_EXPORTER_OTLP_ENDPOINT=http://collector:4317.

  collector:
    <<: *observer
    profiles: [observability]
    image: ${COLLECTOR_IMAGE:-docker.io/jaegertracing/jaeger:2.12.0}
    command: [--config=/etc/dockyard/collector.yaml]
    environment: {GOMEMLIMIT: 400MiB}
    user: "65532:65532"
    mem_limit: 512m
    volumes: *observing
    networks: &beside-services
      order-data:
      payment-data:
      inventory-data:
      shipping-data:
      psp-data:
      observers:

  prometheus:
    <<: *observer
    profiles: [observability]
    image: ${PROMETHEUS_IMAGE:-docker.io/prom/prometheus:v3.5.0}
    command:
      - --config.file=/etc/dockyard/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
      - --storage.tsdb.retention.size=4GB
    user: "65534:65534"
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}90:9090"]
    mem_limit: 512m
    volumes: ["./deploy/observability:/etc/dockyard:ro", "prometheus-data:/prometheus"]
    networks:
      <<: *beside-services
      front:
      observers: {aliases: [prometheus-http]}

  grafana:
    <<: *observer
    profiles: [observability]
    image: ${GRAFANA_IMAGE:-docker.io/grafana/grafana:12.2.0}
    # Grafana is stateless: data sources and dashboards come from files. Anonymous users have read access.
    environment:
      GF_PATHS_PROVISIONING: /etc/dockyard/grafana
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/dockyard/dashboards/overview.json
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    user: "472:0"
    tmpfs: [/tmp, "/var/lib/grafana:uid=472"]
    ports: ["127.0.0.1:${DOCKYARD_PORT_PREFIX:-81}30:3000"]
    mem_limit: 384m
    volumes: *observing
    networks: [front, observers]

# One internal network for each pair that communicates. Services call each other by aliases that exist only in these
# networks, such as order-grpc, because the plain name could resolve to `front`, which blocks traffic between
# containers.
networks:
  order-data: {internal: true}
  payment-data: {internal: true}
  inventory-data: {internal: true}
  shipping-data: {internal: true}
  psp-data: {internal: true}
  order-payment: {internal: true}
  order-inventory: {internal: true}
  order-shipping: {internal: true}
  payment-psp: {internal: true}
  observers: {internal: true}
  # Publishes ports on the host. Containers cannot reach each other through this network.
  front:
    driver_opts: {com.docker.network.bridge.enable_icc: "false"}

volumes:
  postgres-data:
  prometheus-data:
  order-secrets:
  payment-secrets:
  inventory-secrets:
  shipping-secrets:
  psp-secrets:
  postgres-secrets:
  redis-secrets:
  tools-secrets:
