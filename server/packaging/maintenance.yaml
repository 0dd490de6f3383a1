# A pod with a shell and the `pinfold` program, for work on the volume of a stopped server. It
# mounts the volume of pinfold-0 at /data, and that of backup.yaml at /backups.
apiVersion: v1
kind: Pod
metadata:
  name: pinfold-maintenance
spec:
  automountServiceAccountToken: false
  # `sleep` ignores SIGTERM as a container's first process.
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    # The level of statefulset.yaml. On OpenShift, delete this line and the three IDs above.
    seLinuxOptions: { level: "s0:c218,c1001" }
    seccompProfile: { type: RuntimeDefault }
  initContainers:
    # The server's image has no shell, so it borrows a statically linked one.
    - name: tools
      image: docker.io/library/busybox:1.37.0-musl
      command: [sh, -c, cp /bin/busybox /tools && /tools/busybox --install -s /tools]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: tools, mountPath: /tools }
  containers:
    - name: pinfold
      image: pinfold:0.3.0
      imagePullPolicy: IfNotPresent
      command: [sleep, infinity]
      env:
        - { name: PATH, value: "/usr/local/bin:/tools" }
      # A restore holds the data in memory, so it needs as much as a server.
      resources:
        requests: { cpu: 100m, memory: 512Mi }
        limits: { memory: 2Gi }
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: tools, mountPath: /tools }
        - { name: data, mountPath: /data }
        - { name: backups, mountPath: /backups }
  volumes:
    - { name: tools, emptyDir: {} }
    # For another server, change the claim's number.
    - { name: data, persistentVolumeClaim: { claimName: data-pinfold-0 } }
    - { name: backups, persistentVolumeClaim: { claimName: pinfold-backups } }
