# The database for cloudnative-pg.yaml. This is a manifest for `kubectl apply`, not a values file: outside the release,
# `helm uninstall` cannot delete it. It needs CloudNativePG 1.28 or newer, and configures no backups.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: shop
  # Not the services' namespace, whose network policies would block replication and the operator.
  namespace: postgres
spec:
  instances: 3
  storage: {size: 20Gi}
  affinity: {podAntiAffinityType: required}
  # For `dockyard databases create`. The password is in the Secret shop-superuser. Disable this afterwards.
  enableSuperuserAccess: true
  postgresql:
    synchronous:
      # A commit waits for one of the two standbys.
      method: any
      number: 1
      # Without a standby, writes wait. With `preferred`, they would be acknowledged and could be lost.
      dataDurability: required
      # Promote a standby only if it is known to have every acknowledged commit.
      failoverQuorum: true
    parameters:
      # 17 for each replica: six services with four replicas and one more during a rollout, and 20 spare.
      max_connections: "530"
      # Two-phase commit needs one per participant for each transaction in flight.
      max_prepared_transactions: "256"
      # The details of an error quote rows, which may hold personal data.
      log_error_verbosity: terse
