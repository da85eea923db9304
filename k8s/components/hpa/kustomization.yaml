# Scales each service from two to four replicas by CPU usage.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [hpa.yaml]
