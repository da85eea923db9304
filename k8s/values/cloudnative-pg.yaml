# Production with the PostgreSQL of cloudnative-pg-cluster.yaml, a Gateway and the Prometheus Operator. The database URLs
# in the services' Secrets name the Service shop-rw.postgres, which always leads to the primary.
image: {repository: registry.example.com/dockyard, tag: 0.1.0}
auth: {issuer: https://login.example.com}
otlpEndpoint: http://collector.observability:4317
autoscaling: {enabled: true}
networkPolicy:
  egress:
    postgres:
      to:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: postgres}}
          podSelector: {matchLabels: {cnpg.io/cluster: shop}}
gateway:
  enabled: true
  parentRefs: [{name: public, namespace: gateway, sectionName: https}]
serviceMonitor: {enabled: true}
prometheusRule: {enabled: true}
services:
  order:
    hosts: [order.example.com]
    grpcHosts: [grpc.example.com]
  # Every service that has hosts gets a route. Replace these with [] to keep a service private.
  inventory: {hosts: [inventory.example.com]}
  payment: {hosts: [payment.example.com]}
  shipping: {hosts: [shipping.example.com]}
  cart: {hosts: [cart.example.com]}
  reports: {hosts: [reports.example.com]}
  storefront: {hosts: [storefront.example.com]}
