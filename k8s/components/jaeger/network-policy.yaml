# The services may send spans to Jaeger. Its UI needs no rule: `kubectl port-forward` bypasses network policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: jaeger}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: jaeger}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [order, payment, inventory, shipping, psp]}
      ports: [{port: 4317}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: to-jaeger}
spec:
  podSelector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [order, payment, inventory, shipping, psp]}]
  policyTypes: [Egress]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: jaeger}}}]
      ports: [{port: 4317}]
