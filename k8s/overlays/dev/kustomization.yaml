# The whole platform in one namespace, for evaluation. Create the secrets first:
#   dockyard secrets create k8s/overlays/dev/secrets
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dockyard
resources: [../../base, ../../psp, postgres.yaml, redis.yaml, databases.yaml, network-policy.yaml]
components:
  - ../../components/network-policy
  - ../../components/audit
  # Remove a line to run without Jaeger or without the sample catalogue.
  - ../../components/jaeger
  - ../../components/seed
images:
  - {name: dockyard, newName: dockyard, newTag: local}
  - {name: dockyard-tools, newName: dockyard-tools, newTag: local}
configMapGenerator:
  - {name: payment, behavior: merge, literals: ['DOCKYARD_PAYMENT_PEERS={"order": "order-grpc:9101", "psp": "http://psp:8109"}']}
secretGenerator:
  - name: order-secrets
    files: [secrets/order/database_url, secrets/order/redis_url, secrets/order/redis_namespace, secrets/order/card_public_key]
  - name: payment-secrets
    files: [secrets/payment/database_url, secrets/payment/redis_url, secrets/payment/redis_namespace, secrets/payment/card_private_keys]
  - name: inventory-secrets
    files: [secrets/inventory/database_url, secrets/inventory/redis_url, secrets/inventory/redis_namespace]
  - name: shipping-secrets
    files: [secrets/shipping/database_url, secrets/shipping/redis_url, secrets/shipping/redis_namespace]
  - name: psp-secrets
    files: [secrets/psp/database_url]
  - name: postgres-secrets
    files: [secrets/postgres/password, secrets/postgres/admin_url]
  - name: redis-secrets
    files: [secrets/redis/redis.conf]
  - name: tools-secrets
    files: [secrets/tools/target.json]
