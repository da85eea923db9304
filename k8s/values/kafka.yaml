# Connects the shop to a Kafka cluster. Add the key `kafka_password` to the Secrets of both services.
services:
  order:
    hasExternalPeers: true
    env: &kafka
      DOCKYARD_KAFKA_SERVERS: kafka.example.com:9093
      DOCKYARD_KAFKA_NAMESPACE: shop
      DOCKYARD_KAFKA_USERNAME: shop
      DOCKYARD_KAFKA_PASSWORD_FILE: /secrets/kafka_password
  inventory:
    hasExternalPeers: true
    env: *kafka
networkPolicy:
  egress:
    externalPeers: {ports: [443, 9093]}
