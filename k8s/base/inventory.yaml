apiVersion: apps/v1
kind: Deployment
metadata:
  name: inventory
  labels: {app.kubernetes.io/name: inventory, app.kubernetes.io/component: service}
spec:
  # gRPC clients cache DNS results for up to 30 seconds. Let them discover the new pod before an old one stops.
  minReadySeconds: 30
  selector: {matchLabels: {app.kubernetes.io/name: inventory}}
  template:
    metadata: {labels: {app.kubernetes.io/name: inventory}}
    spec:
      serviceAccountName: inventory
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: inventory}}
      initContainers:
        - name: schema
          args: [inventory, migrate]
          envFrom: [{configMapRef: {name: inventory}}, {configMapRef: {name: auth}, prefix: DOCKYARD_INVENTORY_}]
      containers:
        - name: service
          args: [inventory]
          envFrom: [{configMapRef: {name: inventory}}, {configMapRef: {name: auth}, prefix: DOCKYARD_INVENTORY_}]
          ports:
            - {name: http, containerPort: 8103}
            - {name: grpc, containerPort: 9103}
            - {name: internal-grpc, containerPort: 9113}
            - {name: admin-http, containerPort: 8123}
            - {name: admin-grpc, containerPort: 9123}
          resources: {requests: {cpu: 200m, memory: 160Mi}, limits: {memory: 160Mi}}
      volumes:
        - {name: secrets, secret: {secretName: inventory-secrets}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: inventory}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: inventory}
spec:
  selector: {app.kubernetes.io/name: inventory}
  ports:
    - {name: http, port: 8103, targetPort: http}
    - {name: grpc, port: 9103, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
# The internal port, for other services only. The Service is headless, so that the client balances across the pods.
apiVersion: v1
kind: Service
metadata: {name: inventory-grpc}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: inventory}
  ports:
    - {name: grpc, port: 9113, targetPort: internal-grpc, appProtocol: kubernetes.io/h2c}
---
# The admin API and metrics. Do not expose this Service to clients.
apiVersion: v1
kind: Service
metadata: {name: inventory-admin}
spec:
  selector: {app.kubernetes.io/name: inventory}
  ports:
    - {name: http, port: 8123, targetPort: admin-http}
    - {name: grpc, port: 9123, targetPort: admin-grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: inventory}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: inventory}}
