# PostgreSQL, Redis and the payment provider are external. Create the Secrets order-secrets, payment-secrets,
# inventory-secrets and shipping-secrets yourself, from the files of `dockyard secrets create` (see k8s/README.md).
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
  - {name: payment, behavior: merge, literals: ['DOCKYARD_PAYMENT_PEERS={"order": "order-grpc:9101", "psp": "https://provider.example.com"}']}
