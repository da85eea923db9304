apiVersion: apps/v1
kind: Deployment
metadata:
  name: psp
  labels: {app.kubernetes.io/name: psp, app.kubernetes.io/component: service}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: psp}}
  template:
    metadata: {labels: {app.kubernetes.io/name: psp}}
    spec:
      serviceAccountName: psp
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: psp}}
      initContainers:
        - name: schema
          args: [psp, migrate]
          envFrom: [{configMapRef: {name: psp}}, {configMapRef: {name: auth}, prefix: DOCKYARD_PSP_}]
      containers:
        - name: service
          args: [psp]
          envFrom: [{configMapRef: {name: psp}}, {configMapRef: {name: auth}, prefix: DOCKYARD_PSP_}]
          ports:
            - {name: http, containerPort: 8109}
            - {name: admin-http, containerPort: 8129}
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 128Mi}}
      volumes:
        - {name: secrets, secret: {secretName: psp-secrets}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: psp}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: psp}
spec:
  selector: {app.kubernetes.io/name: psp}
  ports:
    - {name: http, port: 8109, targetPort: http}
---
# Metrics. Do not expose this Service to clients.
apiVersion: v1
kind: Service
metadata: {name: psp-admin}
spec:
  selector: {app.kubernetes.io/name: psp}
  ports:
    - {name: http, port: 8129, targetPort: admin-http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: psp}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: psp}}
