# Lets the archiver reach the nodes' admin ports, in addition to what the cluster's own policy allows.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftkv-archiver
  labels: &labels { app.kubernetes.io/name: raftkv-archiver }
spec:
  podSelector: { matchLabels: { app.kubernetes.io/name: raftkv } }
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: admin }
      from:
        - podSelector: { matchLabels: *labels }
---
# For Prometheus to discover the archiver's metrics.
apiVersion: v1
kind: Service
metadata:
  name: raftkv-archiver
  labels: &labels { app.kubernetes.io/name: raftkv-archiver }
spec:
  clusterIP: None
  selector: *labels
  ports:
    - { name: metrics, port: 16211, targetPort: metrics }
---
# A StatefulSet, because only one archiver may write to the volume at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv-archiver
  labels: &labels { app.kubernetes.io/name: raftkv-archiver }
spec:
  replicas: 1
  serviceName: raftkv-archiver
  selector: { matchLabels: *labels }
  template:
    metadata:
      labels: *labels
    spec:
      # Service links would inject variables such as RAFTKV_PORT, which look like raftkv settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: archiver
          image: raftkv
          args: [archive, run]
          env:
            - { name: RAFTKV_ARCHIVE_DIR, value: /var/lib/raftkv/archive }
            - { name: RAFTKV_ARCHIVE_METRICS_PORT, value: '16211' }
            - { name: RAFTKV_ARCHIVE_METRICS_LISTEN_HOST, value: 0.0.0.0 }
            # For `raftkv undo` and `raftkv archive verify`, which need space for temporary files.
            - { name: TMPDIR, value: /var/lib/raftkv }
          ports:
            - { name: metrics, containerPort: 16211 }
          # The archiver needs little memory. The limit leaves enough for commands that replay a full store.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 2Gi }
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: archive, mountPath: /var/lib/raftkv }
            - { name: config, mountPath: /etc/raftkv }
      volumes:
        - name: config
          configMap: { name: raftkv }
  volumeClaimTemplates:
    - metadata: { name: archive }
      spec:
        accessModes: [ReadWriteOnce]
        # The default archive.bytesMax of 20 GiB, plus space for a new base and for temporary files. A restore
        # starts a second archive: see docs/guides/deployment.md, "Restore on Kubernetes".
        resources: { requests: { storage: 30Gi } }
