# A pod in which the tests run the CLI, so that its requests reach the services as those of any other pod do.
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app.kubernetes.io/name: tools, dockyard/test-client: "true"}}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: client
      image: dockyard-tools
      command: [sleep, infinity]
      env: [{name: DOCKYARD_HOME, value: /secrets/target.json}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
  volumes: [{name: secrets, secret: {secretName: tools-secrets}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: client}
spec:
  podSelector: {matchLabels: {dockyard/test-client: "true"}}
  policyTypes: [Egress]
  egress: [{to: [{podSelector: {}}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: from-client}
spec:
  podSelector: {}
  policyTypes: [Ingress]
  ingress: [{from: [{podSelector: {matchLabels: {dockyard/test-client: "true"}}}]}]
