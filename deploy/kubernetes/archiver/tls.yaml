apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv-archiver
spec:
  template:
    spec:
      containers:
        - name: archiver
          env:
            - { name: RAFTKV_TLS_CA, value: /etc/raftkv-tls/ca.crt }
            - { name: RAFTKV_TLS_CERT, value: '/etc/raftkv-tls/node-{id}.crt' }
            - { name: RAFTKV_TLS_KEY, value: '/etc/raftkv-tls/node-{id}.key' }
            - { name: RAFTKV_TLS_CLIENT_CERT, value: /etc/raftkv-tls/admin.crt }
            - { name: RAFTKV_TLS_CLIENT_KEY, value: /etc/raftkv-tls/admin.key }
          volumeMounts:
            - { name: tls, mountPath: /etc/raftkv-tls }
      volumes:
        - name: tls
          secret: { secretName: raftkv-tls, defaultMode: 0440 }
