# The simulated payment provider. Like a real one, it is not part of the base.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [psp.yaml]
components: [../components/service]
configMapGenerator:
  - {name: psp, envs: [psp.env]}
