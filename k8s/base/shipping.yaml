apiVersion: apps/v1
kind: Deployment
metadata:
  name: shipping
  labels: {app.kubernetes.io/name: shipping, app.kubernetes.io/component: service}
spec:
  # gRPC clients cache DNS results for up to 30 seconds. Let them discover the new pod before an old one stops.
  minReadySeconds: 30
  selector: {matchLabels: {app.kubernetes.io/name: shipping}}
  template:
    metadata: {labels: {app.kubernetes.io/name: shipping}}
    spec:
      serviceAccountName: shipping
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: shipping}}
      initContainers:
        - name: schema
          args: [shipping, migrate]
          envFrom: [{configMapRef: {name: shipping}}, {configMapRef: {name: auth}, prefix: DOCKYARD_SHIPPING_}]
      containers:
        - name: service
          args: [shipping]
          envFrom: [{configMapRef: {name: shipping}}, {configMapRef: {name: auth}, prefix: DOCKYARD_SHIPPING_}]
          ports:
            - {name: http, containerPort: 8104}
            - {name: grpc, containerPort: 9104}
            - {name: internal-grpc, containerPort: 9114}
            - {name: admin-http, containerPort: 8124}
            - {name: admin-grpc, containerPort: 9124}
          resources: {requests: {cpu: 150m, memory: 160Mi}, limits: {memory: 160Mi}}
      volumes:
        - {name: secrets, secret: {secretName: shipping-secrets}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: shipping}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: shipping}
spec:
  selector: {app.kubernetes.io/name: shipping}
  ports:
    - {name: http, port: 8104, targetPort: http}
    - {name: grpc, port: 9104, targetPort: grpc, appProtocol: kubernetes.io/h2c}
---
# The internal port, for other services only. The Service is headless, so that the client balances across the pods.
apiVersion: v1
kind: Service
metadata: {name: shipping-grpc}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: shipping}
  ports:
    - {name: grpc, port: 9114, targetPort: internal-grpc, appProtocol: kubernetes.io/h2c}
---
# The admin API and metrics. Do not expose this Service to clients.
apiVersion: v1
kind: Service
metadata: {name: shipping-admin}
spec:
  selector: {app.kubernetes.io/name: shipping}
  ports:
    - {name: http, port: 8124, targetPort: admin-http}
    - {name: grpc, port: 9124, targetPort: admin-grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shipping}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: shipping}}
