# Egress to the servers outside the cluster. Restrict each `to` to the addresses of your servers, and check the ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-postgres}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/component: service}}
  policyTypes: [Egress]
  egress:
    - to: [{ipBlock: {cidr: 0.0.0.0/0}}]
      ports: [{port: 5432}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-redis}
spec:
  podSelector: {matchLabels: {dockyard/uses-redis: "true"}}
  policyTypes: [Egress]
  egress:
    - to: [{ipBlock: {cidr: 0.0.0.0/0}}]
      ports: [{port: 6379}]
---
# The services that have `external_peers` in dockyard.toml, or call a service that is simulated in development.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-external-peers}
spec:
  podSelector: {matchLabels: {dockyard/has-external-peers: "true"}}
  policyTypes: [Egress]
  egress:
    - to: [{ipBlock: {cidr: 0.0.0.0/0}}]
      ports: [{port: 443}]
---
# Every service fetches the identity provider's signing keys.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-issuer}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/component: service}}
  policyTypes: [Egress]
  egress:
    - to: [{ipBlock: {cidr: 0.0.0.0/0}}]
      ports: [{port: 443}]
