# The whole platform in one namespace, for evaluation. Create the secrets first:
#   dockyard secrets create k8s/overlays/dev/secrets --development-key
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
  # The services accept the tokens of `dockyard token`. The key in tools-secrets can sign for any user.
  - {name: auth, literals: [AUTH_DEVELOPMENT_KEY_FILE=/secrets/auth_development_key]}
  - {name: payment, behavior: merge, literals: ['DOCKYARD_PAYMENT_PEERS={"order": "order-grpc:9111", "psp": "http://psp:8109"}']}
secretGenerator:
  - name: order-secrets
    files:
      - secrets/order/database_url
      - secrets/order/redis_url
      - secrets/order/redis_namespace
      - secrets/order/card_public_key
      - secrets/order/peer_secrets
      - secrets/order/auth_development_key
  - name: payment-secrets
    files:
      - secrets/payment/database_url
      - secrets/payment/redis_url
      - secrets/payment/redis_namespace
      - secrets/payment/card_private_keys
      - secrets/payment/psp_api_key
      - secrets/payment/peer_secrets
      - secrets/payment/auth_development_key
  - name: inventory-secrets
    files:
      - secrets/inventory/database_url
      - secrets/inventory/redis_url
      - secrets/inventory/redis_namespace
      - secrets/inventory/peer_secrets
      - secrets/inventory/auth_development_key
  - name: shipping-secrets
    files:
      - secrets/shipping/database_url
      - secrets/shipping/redis_url
      - secrets/shipping/redis_namespace
      - secrets/shipping/peer_secrets
      - secrets/shipping/auth_development_key
  - name: psp-secrets
    files:
      - secrets/psp/database_url
      - secrets/psp/api_key
      - secrets/psp/peer_secrets
      - secrets/psp/auth_development_key
  - name: postgres-secrets
    files: [secrets/postgres/password, secrets/postgres/admin_url]
  - name: redis-secrets
    files: [secrets/redis/redis.conf]
  - name: tools-secrets
    files: [secrets/tools/target.json]
