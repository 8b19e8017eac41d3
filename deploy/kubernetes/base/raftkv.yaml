# Where clients connect: raftkv:11211. Any node serves any request, and only nodes that can serve are behind this name.
apiVersion: v1
kind: Service
metadata:
  name: raftkv
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  selector: *labels
  ports:
    - { name: client, port: 11211, targetPort: client }
---
# Gives each node a name of its own, as in cluster.json.
apiVersion: v1
kind: Service
metadata:
  name: raftkv-nodes
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  clusterIP: None
  # A node is ready when there is a leader, and the nodes have to find each other before that.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - { name: client, port: 11211, targetPort: client }
    - { name: peer, port: 12211, targetPort: peer }
    - { name: admin, port: 13211, targetPort: admin }
    - { name: probe, port: 14211, targetPort: probe }
---
# Draining machines must not cost the majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftkv
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  maxUnavailable: 1
  selector: { matchLabels: *labels }
---
# Without TLS, whoever reaches a peer or admin port can read and change everything. The probe port serves only health and metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftkv
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  podSelector: { matchLabels: *labels }
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: client }
        - { port: probe }
    - ports:
        - { port: peer }
        - { port: admin }
      from:
        - podSelector: { matchLabels: *labels }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  replicas: 3
  # Node ids begin at 1, and a node takes its id from the name of its pod: raftkv-1, raftkv-2, raftkv-3.
  ordinals: { start: 1 }
  serviceName: raftkv-nodes
  # No node becomes ready before a majority runs.
  podManagementPolicy: Parallel
  selector: { matchLabels: *labels }
  template:
    metadata:
      labels: *labels
    spec:
      # Otherwise the pods would get variables such as RAFTKV_PORT, which look like settings of raftkv.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        # With DoNotSchedule, a pod waits for a machine of its own.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: *labels }
      containers:
        - name: raftkv
          image: raftkv
          args: [node, --id-from-hostname]
          env:
            - { name: NODE_OPTIONS, value: --disable-sigusr1 }
            # Otherwise any client can delete all items with one command.
            - { name: RAFTKV_FLUSH_ENABLED, value: 'false' }
          ports:
            - { name: client, containerPort: 11211 }
            - { name: peer, containerPort: 12211 }
            - { name: admin, containerPort: 13211 }
            - { name: probe, containerPort: 14211 }
          # No limit for the CPU: a throttled node misses heartbeats.
          resources:
            requests: { cpu: 500m, memory: 1536Mi }
            limits: { memory: 1536Mi }
          # It answers while the process works, also without a leader and while the node reads its log.
          livenessProbe:
            httpGet: { path: /livez, port: probe }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: probe }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # The node serves on until the service has stopped sending it new connections.
            preStop:
              sleep: { seconds: 5 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftkv }
            - { name: config, mountPath: /etc/raftkv }
      volumes:
        - name: config
          configMap: { name: raftkv }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
