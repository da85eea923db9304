# PostgreSQL, Redis, the identity provider and the payment provider are external. Create the Secrets order-secrets,
# payment-secrets, inventory-secrets and shipping-secrets yourself, from the files of `dockyard secrets create`
# (see k8s/README.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dockyard
resources: [../../base, network-policy.yaml]
components:
  - ../../components/network-policy
  - ../../components/hpa
  - ../../components/observability
images:
  - {name: dockyard, newName: registry.example.com/dockyard, newTag: 0.1.0}
configMapGenerator:
  # Every service gets these settings. None starts until AUTH_ISSUER is the https URL of your identity provider.
  # docs/authentication.md explains the other AUTH_ settings that a provider may need.
  - name: auth
    literals:
      - AUTH_ISSUER=REPLACE_WITH_YOUR_ISSUER_URL
      - AUTH_AUDIENCE=dockyard
  # Replace the first of each service's allowed hosts with the name under which your ingress serves it.
  - name: order
    behavior: merge
    literals:
      - DOCKYARD_ORDER_ALLOWED_HOSTS=order.example.com,localhost,127.0.0.1,order,order-admin,*.dockyard,*.dockyard.svc,*.dockyard.svc.cluster.local
      # A customer could use two-phase commit to lock a product for other customers.
      - DOCKYARD_ORDER_ALLOW_TWO_PHASE=false
  - name: payment
    behavior: merge
    literals:
      - DOCKYARD_PAYMENT_ALLOWED_HOSTS=payment.example.com,localhost,127.0.0.1,payment,payment-admin,*.dockyard,*.dockyard.svc,*.dockyard.svc.cluster.local
      - 'DOCKYARD_PAYMENT_PEERS={"order": "order-grpc:9111", "psp": "https://provider.example.com"}'
  - name: inventory
    behavior: merge
    literals:
      - DOCKYARD_INVENTORY_ALLOWED_HOSTS=inventory.example.com,localhost,127.0.0.1,inventory,inventory-admin,*.dockyard,*.dockyard.svc,*.dockyard.svc.cluster.local
  - name: shipping
    behavior: merge
    literals:
      - DOCKYARD_SHIPPING_ALLOWED_HOSTS=shipping.example.com,localhost,127.0.0.1,shipping,shipping-admin,*.dockyard,*.dockyard.svc,*.dockyard.svc.cluster.local
