# memcached clients connect to raftkv:11211, which routes to ready nodes. Any node can serve any request.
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
# Gives each node the DNS name that cluster.json and Node.js applications use.
apiVersion: v1
kind: Service
metadata:
  name: raftkv-nodes
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  clusterIP: None
  # Nodes must find each other to elect a leader before any of them can become ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - { name: client, port: 11211, targetPort: client }
    - { name: peer, port: 12211, targetPort: peer }
    - { name: admin, port: 13211, targetPort: admin }
    - { name: probe, port: 14211, targetPort: probe }
---
# Keeps a majority running while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftkv
  labels: &labels { app.kubernetes.io/name: raftkv }
spec:
  maxUnavailable: 1
  selector: { matchLabels: *labels }
---
# Without TLS, the peer and admin ports give full access. The probe port serves only health checks and metrics.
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
  # Node ids start at 1, and each node takes its id from its pod name: raftkv-1, raftkv-2, raftkv-3.
  ordinals: { start: 1 }
  serviceName: raftkv-nodes
  # Start all pods at once, because none becomes ready until a majority is up. With this policy, a rollout does not wait
  # for a lower-numbered pod that is already down, so run `raftkv status --wait` before each one.
  podManagementPolicy: Parallel
  selector: { matchLabels: *labels }
  template:
    metadata:
      labels: *labels
    spec:
      # Service links would inject variables such as RAFTKV_PORT, which look like raftkv settings.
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
        # Use DoNotSchedule to make the spread across machines mandatory.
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
            # The nodes have neither TLS nor passwords, so every pod that can reach them can read and change all data.
            # The tls overlay secures them, and turns this off.
            - { name: RAFTKV_TRUSTED_NETWORK, value: 'true' }
            # Disables flush_all, which would let any client delete all items.
            - { name: RAFTKV_FLUSH_ENABLED, value: 'false' }
          ports:
            - { name: client, containerPort: 11211 }
            - { name: peer, containerPort: 12211 }
            - { name: admin, containerPort: 13211 }
            - { name: probe, containerPort: 14211 }
          # No CPU limit, because a throttled node misses heartbeats. If you lower the memory, also lower
          # limits.storeBytesMax in cluster.json: see docs/guides/sizing.md, "Memory limits".
          resources:
            requests: { cpu: 500m, memory: 1536Mi }
            limits: { memory: 1536Mi }
          # Succeeds while the process is responsive, even without a leader or while the node loads its log.
          livenessProbe:
            httpGet: { path: /livez, port: probe }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: probe }
            # A new pod has a new address, which DNS caches can hide from other nodes and clients for 30 seconds. A
            # rollout or drain stops the next pod once this one is ready, so the delay must be longer than that.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Keep serving until the service stops routing new connections to this pod.
            preStop:
              sleep: { seconds: 5 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftkv }
            - { name: config, mountPath: /etc/raftkv }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          configMap: { name: raftkv }
        # For commands such as `raftkv import` and `raftkv undo`, whose temporary files must not fill the data volume.
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
