# The seed Job may call the public HTTP port of each service, except the simulated payment provider.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: seed}}
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/component: service}
            matchExpressions: [{key: app.kubernetes.io/name, operator: NotIn, values: [psp]}]
      ports: [{port: http}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed-to-services}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/component: service}
    matchExpressions: [{key: app.kubernetes.io/name, operator: NotIn, values: [psp]}]
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: seed}}}]
      ports: [{port: http}]
