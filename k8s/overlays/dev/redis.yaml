apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  # Never run two pods at once: the services would be split between two brokers.
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: redis}}
  template:
    metadata: {labels: {app.kubernetes.io/name: redis}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: redis
          image: docker.io/library/redis:7.2-bookworm
          # No persistence: the outboxes publish lost events again. When memory is full, writes fail and no key is
          # evicted.
          args: [redis-server, /secrets/redis.conf, --save, "", --maxmemory, 128mb, --maxmemory-policy, noeviction]
          ports: [{name: redis, containerPort: 6379}]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 100m, memory: 192Mi}, limits: {memory: 192Mi}}
          # Without a password the response is NOAUTH, which still shows that the server is up.
          readinessProbe: &probe {exec: {command: [redis-cli, ping]}, timeoutSeconds: 5}
          livenessProbe: {<<: *probe, periodSeconds: 10, failureThreshold: 6}
          volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - {name: secrets, secret: {secretName: redis-secrets}}
        - {name: data, emptyDir: {sizeLimit: 64Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  selector: {app.kubernetes.io/name: redis}
  ports: [{name: redis, port: 6379, targetPort: redis}]
