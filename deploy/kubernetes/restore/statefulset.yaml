apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv
spec:
  replicas: 1
  template:
    spec:
      # As PID 1, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      containers:
        - name: raftkv
          command: [sleep]
          args: [infinity]
          livenessProbe: null
          readinessProbe: null
          lifecycle: null
