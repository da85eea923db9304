{{- define "dockyard.internal.hookPod" -}}
{{- if .Values.pod }}{{ include "dockyard.internal.podFields" . }}{{ end }}
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{- define "dockyard.internal.hookContainer" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
resources: {requests: {cpu: 25m, memory: 192Mi}, limits: {memory: 192Mi}}
{{- end -}}

# `helm test` checks that each service is ready and can be reached through its Service.
apiVersion: v1
kind: Pod
metadata:
  name: helm-test
  labels: {app.kubernetes.io/name: helm-hooks}
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  {{- include "dockyard.internal.hookPod" . | nindent 2 }}
  containers:
    - name: test
      image: {{ include "dockyard.internal.image" . }}
      command:
        - python3
        - -c
        - |
          import sys, urllib.request
          for url in sys.argv[1:]:
              print(url, flush=True)
              urllib.request.urlopen(url, timeout=30)
      args:
        {{- range $name, $service := include "dockyard.internal.services" . | fromJson }}
        - http://{{ $name }}:{{ $service.ports.http }}/readyz
        {{- end }}
      {{- include "dockyard.internal.hookContainer" . | nindent 6 }}
{{- if and .Values.development.enabled .Values.development.seed }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: helm-seed
  annotations: {helm.sh/hook: post-install, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: 3
  template:
    metadata: {labels: {app.kubernetes.io/name: helm-hooks}}
    spec:
      {{- include "dockyard.internal.hookPod" . | nindent 6 }}
      containers:
        - name: seed
          image: {{ include "dockyard.internal.toolsImage" . }}
          args: {{ include "dockyard.internal.quote" .Values.development.seed }}
          env: [{name: DOCKYARD_HOME, value: /secrets/target.json}]
          {{- include "dockyard.internal.hookContainer" . | nindent 10 }}
          volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: secrets, secret: {secretName: tools-secrets}}
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# The hooks may call the public HTTP port of each service.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: helm-hooks}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: helm-hooks}}
  policyTypes: [Egress]
  egress:
    {{- range $name, $service := include "dockyard.internal.services" . | fromJson }}
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}}]
      ports: [{port: {{ $service.ports.http }}}]
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: helm-hooks-to-services}
spec:
  podSelector: {{ include "dockyard.internal.servicePods" . }}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: helm-hooks}}}]
      ports: [{port: http}]
{{- end }}
