# Denies all traffic, except what is allowed here and in the overlay's network-policy.yaml.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [network-policy.yaml]
