# The seed Job may call the public HTTP port of each service.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: seed}}
  policyTypes: [Egress]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 8101}]
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: payment}}}]
      ports: [{port: 8102}]
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: inventory}}}]
      ports: [{port: 8103}]
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: shipping}}}]
      ports: [{port: 8104}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed-to-order}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: order}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: seed}}}]
      ports: [{port: 8101}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed-to-payment}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: payment}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: seed}}}]
      ports: [{port: 8102}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed-to-inventory}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: inventory}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: seed}}}]
      ports: [{port: 8103}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: seed-to-shipping}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: shipping}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: seed}}}]
      ports: [{port: 8104}]
