apiVersion: apps/v1
kind: Deployment
metadata: {name: jaeger}
spec:
  # Traces are in memory, so two pods would each have a part of every trace.
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: jaeger}}
  template:
    metadata: {labels: {app.kubernetes.io/name: jaeger}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: jaeger
          image: docker.io/jaegertracing/jaeger:2.12.0
          args: [--config=/etc/jaeger/config.yaml]
          env: [{name: GOMEMLIMIT, value: 400MiB}]
          ports:
            - {name: http, containerPort: 16686}
            - {name: otlp, containerPort: 4317}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 512Mi}}
          readinessProbe: &probe {httpGet: {path: /api/services, port: http}, timeoutSeconds: 5}
          livenessProbe: {<<: *probe, periodSeconds: 10, failureThreshold: 6}
          volumeMounts:
            - {name: config, mountPath: /etc/jaeger, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: config, configMap: {name: jaeger-config}}
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: jaeger}
spec:
  selector: {app.kubernetes.io/name: jaeger}
  ports:
    - {name: http, port: 16686, targetPort: http}
    - {name: otlp, port: 4317, targetPort: otlp, appProtocol: kubernetes.io/h2c}
