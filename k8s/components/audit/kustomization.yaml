# Runs `dockyard audit` every night. It reads all databases, including that of the simulated payment provider. A failed
# Job means that the audit found a violation or could not run.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [audit.yaml]
