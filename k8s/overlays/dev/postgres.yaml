apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  selector: {matchLabels: {app.kubernetes.io/name: postgres}}
  template:
    metadata: {labels: {app.kubernetes.io/name: postgres}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: postgres
          image: docker.io/library/postgres:17-bookworm
          args:
            - postgres
            - --listen_addresses=*
            - --max_connections=300
            # Two-phase commit needs one per participant for each order in flight.
            - --max_prepared_transactions=256
            - --shared_buffers=128MB
            # Query plans do not depend on detailed statistics (ADR 29), and collecting them takes seconds of CPU time.
            - --default_statistics_target=10
          env:
            - {name: POSTGRES_PASSWORD_FILE, value: /secrets/password}
            - {name: PGDATA, value: /var/lib/postgresql/data/cluster}
          ports: [{name: postgres, containerPort: 5432}]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 512Mi}}
          readinessProbe: &probe
            exec: {command: [pg_isready, --quiet, --host=127.0.0.1, --username=postgres]}
            timeoutSeconds: 5
          # Allows enough time for crash recovery.
          livenessProbe: {<<: *probe, periodSeconds: 10, failureThreshold: 60}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: run, mountPath: /var/run/postgresql}
            - {name: run, mountPath: /tmp}
      volumes:
        - {name: secrets, secret: {secretName: postgres-secrets}}
        - {name: run, emptyDir: {sizeLimit: 64Mi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec:
  selector: {app.kubernetes.io/name: postgres}
  ports: [{name: postgres, port: 5432, targetPort: postgres}]
