# The four services. An overlay provides PostgreSQL, Redis, the payment provider, the secrets, and the ConfigMap
# `auth` with the settings that all services use to verify tokens.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [namespace.yaml, order.yaml, payment.yaml, inventory.yaml, shipping.yaml]
components: [../components/service]
configMapGenerator:
  - {name: order, envs: [order.env]}
  - {name: payment, envs: [payment.env]}
  - {name: inventory, envs: [inventory.env]}
  - {name: shipping, envs: [shipping.env]}
