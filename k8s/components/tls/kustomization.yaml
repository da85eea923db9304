# Enables mutual TLS (mTLS) on the gRPC and admin ports. Each service needs a Secret, such as order-tls, with tls.crt,
# tls.key and ca.crt, from cert-manager or `dockyard secrets create --tls` (see k8s/README.md). New connections use
# renewed certificates without a restart. A certificate identifies a service by having its name, such as `order`, among
# its DNS names.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: Deployment, name: order}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: order}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scheme: https}}
          spec:
            containers:
              - name: service
                env: [{name: DOCKYARD_ORDER_TLS_DIRECTORY, value: /tls}]
                volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
            volumes: [{name: tls, secret: {secretName: order-tls}}]
  - target: {kind: Deployment, name: payment}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: payment}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scheme: https}}
          spec:
            containers:
              - name: service
                env: [{name: DOCKYARD_PAYMENT_TLS_DIRECTORY, value: /tls}]
                volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
            volumes: [{name: tls, secret: {secretName: payment-tls}}]
  - target: {kind: Deployment, name: inventory}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: inventory}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scheme: https}}
          spec:
            containers:
              - name: service
                env: [{name: DOCKYARD_INVENTORY_TLS_DIRECTORY, value: /tls}]
                volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
            volumes: [{name: tls, secret: {secretName: inventory-tls}}]
  - target: {kind: Deployment, name: shipping}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: shipping}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scheme: https}}
          spec:
            containers:
              - name: service
                env: [{name: DOCKYARD_SHIPPING_TLS_DIRECTORY, value: /tls}]
                volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
            volumes: [{name: tls, secret: {secretName: shipping-tls}}]
  - target: {kind: Deployment, name: psp}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: psp}
      spec:
        template:
          metadata: {annotations: {prometheus.io/scheme: https}}
          spec:
            containers:
              - name: service
                env: [{name: DOCKYARD_PSP_TLS_DIRECTORY, value: /tls}]
                volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
            volumes: [{name: tls, secret: {secretName: psp-tls}}]
  # The gRPC ports no longer use cleartext HTTP/2 (h2c).
  - target: {kind: Service, name: "(order|payment|inventory|shipping)(-admin)?"}
    patch: "- {op: remove, path: /spec/ports/1/appProtocol}"
  - target: {kind: Service, name: ".*-grpc"}
    patch: "- {op: remove, path: /spec/ports/0/appProtocol}"
