apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: default-deny}
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
# Every pod may query DNS.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: allow-dns}
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
    - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]
      ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
---
# The order service calls the participants, and they query it for the outcome of an order. Both use the internal ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: order}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: order}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [payment, inventory, shipping]}
      ports: [{port: 9111}]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: payment}}}]
      ports: [{port: 9112}]
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: inventory}}}]
      ports: [{port: 9113}]
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: shipping}}}]
      ports: [{port: 9114}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: payment}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: payment}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9112}]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9111}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: inventory}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: inventory}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9113}]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9111}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: shipping}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: shipping}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9114}]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: order}}}]
      ports: [{port: 9111}]
---
# Namespaces labelled dockyard=callers, such as that of an ingress controller, may reach the public ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: callers}
spec:
  podSelector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [order, payment, inventory, shipping]}]
  policyTypes: [Ingress]
  ingress:
    - from: [{namespaceSelector: {matchLabels: {dockyard: callers}}}]
      ports:
        - {port: 8101, endPort: 8104}
        - {port: 9101, endPort: 9104}
---
# Namespaces labelled dockyard=operators may reach the admin ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: operators}
spec:
  podSelector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [order, payment, inventory, shipping]}]
  policyTypes: [Ingress]
  ingress:
    - from: [{namespaceSelector: {matchLabels: {dockyard: operators}}}]
      ports:
        - {port: 8121, endPort: 8124}
        - {port: 9121, endPort: 9124}
---
# Namespaces labelled dockyard=observers may scrape metrics and receive spans.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: observers}
spec:
  podSelector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [order, payment, inventory, shipping, psp]}]
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{namespaceSelector: {matchLabels: {dockyard: observers}}}]
      ports: [{port: 8121, endPort: 8129}]
  egress:
    - to: [{namespaceSelector: {matchLabels: {dockyard: observers}}}]
      ports: [{port: 4317}]
