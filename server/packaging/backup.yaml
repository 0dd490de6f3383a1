# An hourly backup of the server pinfold-0 of statefulset.yaml, to the folder `zoo` of a volume. It
# keeps a week of history, and deletes the rest.
# The claim needs a storage class that every node can mount, because the backup follows pinfold-0.
# Choose one that does not fail together with the servers' volumes.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: pinfold-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 50Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: pinfold-backup
spec:
  schedule: "@hourly"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs or cannot be scheduled must end, or it would block all later ones.
      activeDeadlineSeconds: 3000
      # Kubernetes does not delete a claim while a pod refers to it, even one that has finished.
      ttlSecondsAfterFinished: 60
      template:
        metadata:
          labels: { app: pinfold-backup }
        spec:
          restartPolicy: OnFailure
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            # The level of statefulset.yaml. On OpenShift, delete this line and the three IDs above.
            seLinuxOptions: { level: "s0:c218,c1001" }
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          # Only a pod on the server's node can mount the server's volume.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: { statefulset.kubernetes.io/pod-name: pinfold-0 }
          containers:
            - name: backup
              image: pinfold:0.3.0
              imagePullPolicy: IfNotPresent
              command: [pinfold, backup, /data, /backups/zoo, --keep=168h]
              resources:
                requests: { cpu: 100m, memory: 256Mi }
                limits: { memory: 2Gi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: data, mountPath: /data, readOnly: true }
                - { name: backups, mountPath: /backups }
          volumes:
            - { name: data, persistentVolumeClaim: { claimName: data-pinfold-0 } }
            - { name: backups, persistentVolumeClaim: { claimName: pinfold-backups } }
