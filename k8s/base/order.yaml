apiVersion: apps/v1
kind: Deployment
metadata:
  name: order
  labels: {app.kubernetes.io/name: order, app.kubernetes.io/component: service}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: order}}
  template:
    metadata: {labels: {app.kubernetes.io/name: order}}
    spec:
      serviceAccountName: order
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: order}}
      initContainers:
        - name: schema
          args: [order, migrate]
          envFrom: [{configMapRef: {name: order}}, {configMapRef: {name: auth}, prefix: DOCKYARD_ORDER_}]
      containers:
        - name: service
          args: [order]
          envFrom: [{configMapRef: {name: order}}, {configMapRef: {name: auth}, prefix: DOCKYARD_ORDER_}]
          ports:
            - {name: http, containerPort: 8101}
            - {name: grpc, containerPort: 9101}
            - {name: internal-grpc, containerPort: 9111}
            - {name: admin-http, containerPort: 8121}
            - {name: admin-grpc, containerPort: 9121}
          resources: {requests: {cpu: 500m, memory: 160Mi}, limits: {memory: 160Mi}}
      volumes:
        - {name: secrets, secret: {secretName: order-secrets}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: order}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: order}
spec:
  selector: {app.kubernetes.io/name: order}
  ports:
    - {name: http, port: 8101, targetPort: http}
    - {name: grpc, port: 9101, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
# The internal port, for other services only. The Service is headless, so that the client balances across the pods.
apiVersion: v1
kind: Service
metadata: {name: order-grpc}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: order}
  ports:
    - {name: grpc, port: 9111, targetPort: internal-grpc, appProtocol: kubernetes.io/h2c}
---
# The admin API and metrics. Do not expose this Service to clients.
apiVersion: v1
kind: Service
metadata: {name: order-admin}
spec:
  selector: {app.kubernetes.io/name: order}
  ports:
    - {name: http, port: 8121, targetPort: admin-http}
    - {name: grpc, port: 9121, targetPort: admin-grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: order}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: order}}
