# A Job that loads the sample catalogue and carriers, and prints what to try next.
#   kubectl -n dockyard logs --follow job/seed
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [seed.yaml, network-policy.yaml]
