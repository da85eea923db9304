apiVersion: apps/v1
kind: Deployment
metadata:
  name: payment
  labels: {app.kubernetes.io/name: payment, app.kubernetes.io/component: service}
spec:
  # gRPC clients cache DNS results for up to 30 seconds. Let them discover the new pod before an old one stops.
  minReadySeconds: 30
  selector: {matchLabels: {app.kubernetes.io/name: payment}}
  template:
    metadata: {labels: {app.kubernetes.io/name: payment}}
    spec:
      serviceAccountName: payment
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: payment}}
      initContainers:
        - name: schema
          args: [payment, migrate]
          envFrom: [{configMapRef: {name: payment}}, {configMapRef: {name: auth}, prefix: DOCKYARD_PAYMENT_}]
      containers:
        - name: service
          args: [payment]
          envFrom: [{configMapRef: {name: payment}}, {configMapRef: {name: auth}, prefix: DOCKYARD_PAYMENT_}]
          ports:
            - {name: http, containerPort: 8102}
            - {name: grpc, containerPort: 9102}
            - {name: internal-grpc, containerPort: 9112}
            - {name: admin-http, containerPort: 8122}
            - {name: admin-grpc, containerPort: 9122}
          resources: {requests: {cpu: 250m, memory: 160Mi}, limits: {memory: 160Mi}}
      volumes:
        - {name: secrets, secret: {secretName: payment-secrets}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: payment}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: payment}
spec:
  selector: {app.kubernetes.io/name: payment}
  ports:
    - {name: http, port: 8102, targetPort: http}
    - {name: grpc, port: 9102, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
# The internal port, for other services only. The Service is headless, so that the client balances across the pods.
apiVersion: v1
kind: Service
metadata: {name: payment-grpc}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: payment}
  ports:
    - {name: grpc, port: 9112, targetPort: internal-grpc, appProtocol: kubernetes.io/h2c}
---
# The admin API and metrics. Do not expose this Service to clients.
apiVersion: v1
kind: Service
metadata: {name: payment-admin}
spec:
  selector: {app.kubernetes.io/name: payment}
  ports:
    - {name: http, port: 8122, targetPort: admin-http}
    - {name: grpc, port: 9122, targetPort: admin-grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: payment}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: payment}}
