# Adds a Kafka broker, to which the shop exports its orders' events and from which it imports deliveries. See
# docs/how-to/connect-to-kafka.md.
#
#   export COMPOSE_FILE=docker-compose.yml:deploy/docker-compose.kafka.yml
#   docker compose up --build --detach
#
# The broker has no TLS and no password, and publishes no port. To pin its image to a digest, set KAFKA_IMAGE in .env.

x-kafka: &kafka
  image: ${KAFKA_IMAGE:-docker.io/apache/kafka:4.4.0}
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [kafka]
  logging:
    options: {max-size: 10m, max-file: "3"}

x-settings: &settings
  DOCKYARD_KAFKA_SERVERS: kafka:9092
  DOCKYARD_KAFKA_NAMESPACE: shop
  DOCKYARD_KAFKA_TLS: "false"

x-client: &client
  environment: *settings
  networks:
    kafka:

services:
  kafka:
    <<: *kafka
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_HEAP_OPTS: -Xmx512m
    mem_limit: 1g
    restart: unless-stopped
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/9092"]
      interval: 5s
      start_period: 5m
    volumes: ["kafka-data:/var/lib/kafka/data"]

  kafka-topics:
    <<: *kafka
    entrypoint: [bash, -ec]
    command:
      - |
        for topic in shop.orders warehouse.deliveries; do
          /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --create --if-not-exists --partitions 6 --topic $$topic
        done
    restart: "no"
    depends_on: {kafka: {condition: service_healthy}}

  service-image:
    build:
      args: {REQUIREMENTS: runtime-kafka.txt}

  # The order service's Redis user must be allowed to subscribe to the orders.
  secrets:
    environment: *settings

  order: *client
  order-2: *client
  inventory: *client
  inventory-2: *client

networks:
  kafka: {internal: true}

volumes:
  kafka-data:
