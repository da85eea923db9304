# Stores the carts in three Cassandra nodes instead of PostgreSQL (see docs/carts.md). They need about 3 GB of memory.
#
#   export COMPOSE_FILE=docker-compose.yml:docker-compose.cassandra.yml
#   docker compose up --build --detach
#
# This is a file and not only a profile, because a profile cannot change the cart service's settings.
# The nodes have no password. Only the cart service shares their network, and they publish no port.
# To pin their image to a digest, set CASSANDRA_IMAGE in .env.

x-client: &client
  image: ${CASSANDRA_IMAGE:-docker.io/library/cassandra:5.0}
  user: "999:999"
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [cassandra]
  logging:
    options: {max-size: 10m, max-file: "3"}

x-node: &node
  <<: *client
  environment:
    CASSANDRA_SEEDS: cassandra-1
    MAX_HEAP_SIZE: 512M
    HEAP_NEWSIZE: 128M
  mem_limit: 1536m
  restart: unless-stopped
  stop_grace_period: 60s
  # A node opens its client port once it has joined the ring.
  healthcheck:
    test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/9042"]
    interval: 5s
    start_period: 5m

x-cart: &cart
  environment:
    DOCKYARD_CART_CASSANDRA_HOSTS: cassandra-1,cassandra-2,cassandra-3
  depends_on:
    cassandra-schema: {condition: service_completed_successfully}
  networks:
    cassandra:

services:
  cassandra-1:
    <<: *node
    volumes: ["cassandra-1-data:/var/lib/cassandra"]

  # Only one node can join the ring at a time.
  cassandra-2:
    <<: *node
    depends_on: {cassandra-1: {condition: service_healthy}}
    volumes: ["cassandra-2-data:/var/lib/cassandra"]

  cassandra-3:
    <<: *node
    depends_on: {cassandra-2: {condition: service_healthy}}
    volumes: ["cassandra-3-data:/var/lib/cassandra"]

  # Copies the schema into a volume, for the same reason as the job `config-files`.
  cassandra-files:
    image: ${DOCKYARD_IMAGE:-dockyard}-tools:${DOCKYARD_VERSION:-local}
    pull_policy: never
    entrypoint: [cp, services/cart/cassandra.cql, /config]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    network_mode: none
    depends_on: {secrets: {condition: service_completed_successfully}}
    volumes: ["cassandra-config:/config"]

  cassandra-schema:
    <<: *client
    command: [cqlsh, cassandra-1, --request-timeout=60, --file=/config/cassandra.cql]
    environment: {HOME: /tmp}
    restart: "no"
    depends_on:
      cassandra-3: {condition: service_healthy}
      cassandra-files: {condition: service_completed_successfully}
    volumes: ["cassandra-config:/config:ro"]

  cart: *cart
  cart-2: *cart

networks:
  cassandra: {internal: true}

volumes:
  cassandra-config:
  cassandra-1-data:
  cassandra-2-data:
  cassandra-3-data:
