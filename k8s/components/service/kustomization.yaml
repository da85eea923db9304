# The Deployment settings that all services share.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: service.yaml
    target: {kind: Deployment, labelSelector: app.kubernetes.io/component=service}
