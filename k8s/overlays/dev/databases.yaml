# Creates the roles and databases named in the secrets. The services' pods restart until it has finished.
apiVersion: batch/v1
kind: Job
metadata: {name: databases}
spec:
  # PostgreSQL may be slow to start. A Job is immutable, so it is deleted when it finishes and can then be applied
  # again.
  backoffLimit: 1000
  ttlSecondsAfterFinished: 0
  template:
    metadata: {labels: {app.kubernetes.io/name: tools}}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: databases
          image: dockyard-tools
          args: [databases, create, /secrets]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 100m, memory: 192Mi}, limits: {memory: 192Mi}}
          volumeMounts:
            - {name: order, mountPath: /secrets/order, readOnly: true}
            - {name: payment, mountPath: /secrets/payment, readOnly: true}
            - {name: inventory, mountPath: /secrets/inventory, readOnly: true}
            - {name: shipping, mountPath: /secrets/shipping, readOnly: true}
            - {name: psp, mountPath: /secrets/psp, readOnly: true}
            - {name: postgres, mountPath: /secrets/postgres, readOnly: true}
            - {name: tools, mountPath: /secrets/tools, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: order, secret: {secretName: order-secrets}}
        - {name: payment, secret: {secretName: payment-secrets}}
        - {name: inventory, secret: {secretName: inventory-secrets}}
        - {name: shipping, secret: {secretName: shipping-secrets}}
        - {name: psp, secret: {secretName: psp-secrets}}
        - {name: postgres, secret: {secretName: postgres-secrets}}
        - {name: tools, secret: {secretName: tools-secrets}}
        - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
