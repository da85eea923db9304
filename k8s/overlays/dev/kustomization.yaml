# The whole platform in one namespace, for evaluation. Create the secrets first:
#   dockyard secrets create k8s/overlays/dev/secrets --development-key
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dockyard
resources: [../../base]
components:
  - ../../components/development
  - ../../components/audit
  # Remove a line to run without Jaeger or without the sample catalogue.
  - ../../components/jaeger
  - ../../components/seed
generators: [secret-files.yaml]
images:
  - {name: dockyard, newName: dockyard, newTag: local}
  - {name: dockyard-tools, newName: dockyard-tools, newTag: local}
configMapGenerator:
  # The services accept the tokens of `dockyard token`. The key in tools-secrets can sign for any user.
  - {name: auth-settings, literals: [AUTH_DEVELOPMENT_KEY_FILE=/secrets/auth_development_key]}
