apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv
spec:
  template:
    spec:
      containers:
        - name: raftkv
          env:
            - { name: RAFTKV_TRUSTED_NETWORK, value: 'false' }
            - { name: RAFTKV_TLS_CA, value: /etc/raftkv-tls/ca.crt }
            - { name: RAFTKV_TLS_CERT, value: '/etc/raftkv-tls/node-{id}.crt' }
            - { name: RAFTKV_TLS_KEY, value: '/etc/raftkv-tls/node-{id}.key' }
          volumeMounts:
            - { name: tls, mountPath: /etc/raftkv-tls }
      volumes:
        - name: tls
          secret: { secretName: raftkv-tls, defaultMode: 0440 }
