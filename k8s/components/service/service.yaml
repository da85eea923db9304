apiVersion: apps/v1
kind: Deployment
metadata: {name: any}
spec:
  revisionHistoryLimit: 5
  # An old pod stops only after its replacement is ready. If the new version cannot start, the old pods keep running.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than a graceful shutdown: SHUTDOWN_DELAY_SECONDS, then DRAIN_SECONDS, plus a margin.
      terminationGracePeriodSeconds: 40
      # The image has a numeric user id, but runs as any non-root user.
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        # An init container, not a Job, so that no pod starts before its migration, in any rollout order. Concurrent
        # migrations run one at a time, and older code leaves a newer schema unchanged.
        - name: schema
          image: dockyard
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 100m, memory: 192Mi}, limits: {memory: 192Mi}}
          volumeMounts: &files
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: service
          image: dockyard
          securityContext: *restricted
          startupProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2}
          # Tolerates 200 seconds without a response. Killing a slow process costs more than waiting for one that hangs.
          livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 20}
          volumeMounts: *files
      volumes:
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
