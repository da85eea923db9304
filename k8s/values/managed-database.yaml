# Production with a managed PostgreSQL and Redis, behind an ingress controller. The servers' URLs are in each service's
# Secret. Choose a PostgreSQL with a synchronous standby, or a failover can lose acknowledged orders.
image: {repository: registry.example.com/dockyard, tag: 0.1.0}
auth: {issuer: https://login.example.com}
autoscaling: {enabled: true}
networkPolicy:
  egress:
    # The subnets of all instances, because a failover changes the server's address.
    postgres: {to: [{ipBlock: {cidr: 10.20.0.0/24}}]}
    redis: {to: [{ipBlock: {cidr: 10.20.1.0/24}}]}
ingress:
  enabled: true
  className: traefik
  tlsSecretName: shop-certificate
console:
  enabled: true
  url: https://ops.example.com/console
  clientId: dockyard-console
  existingSecret: console-secrets
services:
  order:
    hosts: [order.example.com]
  # Every service that has hosts gets a route. Replace these with [] to keep a service private.
  inventory: {hosts: [inventory.example.com]}
  payment: {hosts: [payment.example.com]}
  shipping: {hosts: [shipping.example.com]}
  cart: {hosts: [cart.example.com]}
  reports: {hosts: [reports.example.com]}
  storefront: {hosts: [storefront.example.com]}
