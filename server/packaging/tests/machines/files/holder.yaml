# A client that holds a lock. If it loses the lock, the pod ends and is not restarted.
apiVersion: v1
kind: Pod
metadata:
  name: holder
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: holder
      image: pinfold-worker:latest
      imagePullPolicy: Never
      command: [pinfold, lock, /lock, --, python, -c, "import signal; signal.pause()"]
      env:
        - { name: PINFOLD_HOSTS, value: HOSTS }
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
