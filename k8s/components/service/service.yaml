apiVersion: apps/v1
kind: Deployment
metadata: {name: any}
spec:
  revisionHistoryLimit: 5
  # A new process answers before an old one is told to leave; one that cannot start leaves the old ones alone.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than a process takes at most: SHUTDOWN_DELAY_SECONDS, then DRAIN_SECONDS, and a moment to end.
      terminationGracePeriodSeconds: 40
      # The image's user has a number; any other will do.
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        # In the pod and not a Job: nobody starts before the schema is there, whoever rolls out what in whichever order.
        # Of several at once one works and the others wait; older code leaves a newer schema as it is.
        - name: schema
          image: dockyard
          securityContext: &nothing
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
          securityContext: *nothing
          startupProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60}
          readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2}
          # 200 seconds of silence: to end a process that would have gone on costs more than to wait for one that does not.
          livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 20}
          volumeMounts: *files
      volumes:
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
