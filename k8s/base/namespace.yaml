apiVersion: v1
kind: Namespace
metadata:
  name: dockyard
  labels:
    pod-security.kubernetes.io/enforce: restricted
    # Warn when a Deployment is applied, not only later when its pods are rejected.
    pod-security.kubernetes.io/warn: restricted
    pod-security.kubernetes.io/audit: restricted
