apiVersion: batch/v1
kind: CronJob
metadata: {name: audit}
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Do not retry: a second run would find the same violations.
      backoffLimit: 0
      activeDeadlineSeconds: 3600
      template:
        metadata: {labels: {app.kubernetes.io/name: tools}}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: audit
              image: dockyard-tools
              args: [audit, --settle-seconds, "300"]
              env: [{name: DOCKYARD_HOME, value: /secrets/target.json}]
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 512Mi}}
              volumeMounts:
                - {name: secrets, mountPath: /secrets, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - {name: secrets, secret: {secretName: tools-secrets}}
            - {name: tmp, emptyDir: {sizeLimit: 64Mi}}
