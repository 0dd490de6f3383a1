# A Prometheus for statefulset.yaml and worker/, which evaluates alerts.yml and serves the
# autoscaler. It needs the Secret pinfold-metrics and the ConfigMap pinfold-alerts, as
# docs/servers/deployment.md shows. It loses its history when its pod is replaced.
apiVersion: v1
kind: Service
metadata:
  name: pinfold-prometheus
spec:
  selector: { app: pinfold-prometheus }
  ports:
    - { name: http, port: 9090 }
---
# This headless service lets Prometheus find every worker, including those that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: pinfold-workers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  # With one address family, Prometheus finds each worker once, even in a dual-stack cluster.
  ipFamilyPolicy: SingleStack
  selector: { app: pinfold-worker }
  ports:
    - { name: http, port: 9400 }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: pinfold-prometheus
data:
  prometheus.yml: |
    global:
      scrape_interval: 15s
      evaluation_interval: 15s
    rule_files: [/etc/alerts/alerts.yml]
    scrape_configs:
      - job_name: pinfold
        authorization: { credentials_file: /etc/metrics/token }
        # With fixed names, a missing pod is reported as down, and a new pod continues its series.
        static_configs:
          - targets:
              - pinfold-0.pinfold-servers:7000
              - pinfold-1.pinfold-servers:7000
              - pinfold-2.pinfold-servers:7000
      - job_name: pinfold-workers
        dns_sd_configs:
          - { names: [pinfold-workers], type: A, port: 9400 }
          - { names: [pinfold-workers], type: AAAA, port: 9400 }
      # The alerts about backup.yaml need kube-state-metrics. Change this address if it runs elsewhere.
      - job_name: kube-state-metrics
        static_configs:
          - targets: [kube-state-metrics.kube-system:8080]
        metric_relabel_configs:
          - { source_labels: [cronjob], regex: pinfold-backup, action: keep }
---
# Prometheus shows the names of queues to every caller, so only this namespace and KEDA's reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pinfold-prometheus
spec:
  podSelector:
    matchLabels: { app: pinfold-prometheus }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: keda } }
      ports: [{ port: 9090 }]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pinfold-prometheus
spec:
  selector:
    matchLabels: { app: pinfold-prometheus }
  template:
    metadata:
      labels: { app: pinfold-prometheus }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: prometheus
          image: docker.io/prom/prometheus:v2.42.0
          args:
            - --config.file=/etc/prometheus/prometheus.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.time=2d
          ports:
            - { name: http, containerPort: 9090 }
          readinessProbe:
            httpGet: { path: /-/ready, port: http }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: configuration, mountPath: /etc/prometheus }
            - { name: alerts, mountPath: /etc/alerts }
            - { name: token, mountPath: /etc/metrics }
            - { name: series, mountPath: /prometheus }
      volumes:
        - { name: configuration, configMap: { name: pinfold-prometheus } }
        - { name: alerts, configMap: { name: pinfold-alerts } }
        - { name: token, secret: { secretName: pinfold-metrics } }
        - { name: series, emptyDir: { sizeLimit: 2Gi } }
