# Scales deployment.yaml on the backlog. This needs KEDA and ../monitoring.yaml.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: pinfold-worker
spec:
  scaleTargetRef: { name: pinfold-worker }
  # Schedules and an outbox need a running worker. Without them, this can be 0.
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        # KEDA sends the query from its own namespace, so the address names ours, `pinfold`.
        serverAddress: http://pinfold-prometheus.pinfold.svc:9090
        query: >-
          max(pinfold_queue_due_jobs{queue="/shop"} + pinfold_queue_running_jobs{queue="/shop"})
        # The slots of one pod: --processes times --concurrency.
        threshold: "2"
        # Missing metrics must not count as an empty queue.
        ignoreNullValues: "false"
