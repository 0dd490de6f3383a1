# An ensemble of three servers, each with its own volume. Give clients the names of all three pods:
# pinfold-0.pinfold-servers:2181,pinfold-1.pinfold-servers:2181,pinfold-2.pinfold-servers:2181
# Create the Secret pinfold-metrics first, as docs/servers/deployment.md shows.

# This service reaches any ready server. It suits short commands, but not clients that hold locks or
# run jobs, because it keeps sending connections to the pod of a dead node.
apiVersion: v1
kind: Service
metadata:
  name: pinfold
spec:
  selector: { app: pinfold }
  ports:
    - { name: client, port: 2181 }
---
# This headless service gives each server a DNS name, which resolves before the server is ready.
apiVersion: v1
kind: Service
metadata:
  name: pinfold-servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: pinfold }
  ports:
    - { name: peers, port: 2888 }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: pinfold
data:
  zoo.cfg: |
    tickTime=2000
    initLimit=10
    syncLimit=5
    dataDir=/data
    clientPort=2181
    # Listen on all interfaces, because the kubelet sends its probes from outside the container.
    admin.serverAddress=0.0.0.0
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    # A restarted pod has a new IP address, but its own DNS name can still resolve to the old one.
    quorumListenOnAllIPs=true
    server.1=pinfold-0.pinfold-servers:2888:3888;2181
    server.2=pinfold-1.pinfold-servers:2888:3888;2181
    server.3=pinfold-2.pinfold-servers:2888:3888;2181
---
# Pods in the same namespace can only reach the client and metrics ports. The servers can reach
# each other on every port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pinfold
spec:
  podSelector:
    matchLabels: { app: pinfold }
  policyTypes: [Ingress]
  ingress:
    - from: [{ podSelector: {} }]
      ports: [{ port: 2181 }, { port: 7000 }]
    - from: [{ podSelector: { matchLabels: { app: pinfold } } }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pinfold
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: pinfold }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pinfold
spec:
  serviceName: pinfold-servers
  replicas: 3
  # Start all pods at once, because bootstrapping the ensemble requires all servers.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: pinfold }
  template:
    metadata:
      labels: { app: pinfold }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7000" }
    spec:
      automountServiceAccountToken: false
      # After the sleep below, give a leader time to transfer leadership before it exits.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # backup.yaml and maintenance.yaml have the same level, or SELinux would relabel the volume
        # for them and lock out the server. On OpenShift, delete this line and the three IDs above.
        seLinuxOptions: { level: "s0:c218,c1001" }
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: pinfold }
      containers:
        - name: pinfold
          # Build this image from the Dockerfile next to this file and load it onto the nodes. To
          # pull it from your registry instead, add the registry to the name.
          image: pinfold:0.3.0
          imagePullPolicy: IfNotPresent
          args: [--config, /etc/pinfold/zoo.cfg, --pod-name, $(POD_NAME)]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # With this token, monitoring.yaml can read the metrics of queues, and nothing else.
            - name: METRICS_TOKEN
              valueFrom: { secretKeyRef: { name: pinfold-metrics, key: token } }
            - { name: SERVER_JVMFLAGS, value: -Dpinfold.metricsToken=$(METRICS_TOKEN) }
          ports:
            - { name: client, containerPort: 2181 }
            - { name: peers, containerPort: 2888 }
            - { name: metrics, containerPort: 7000 }
            - { name: admin, containerPort: 8080 }
          # In a rolling update, keep serving until every DNS cache has the new address of the pod
          # that was replaced before this one. The sleep needs Kubernetes 1.30 or later. On an
          # older cluster, delete `lifecycle`, and update the pods as deployment.md describes.
          lifecycle:
            preStop: { sleep: { seconds: 30 } }
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi, ephemeral-storage: 100Mi }
            limits: { cpu: "2", memory: 2Gi, ephemeral-storage: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: configuration, mountPath: /etc/pinfold }
      volumes:
        - name: configuration
          configMap: { name: pinfold }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
