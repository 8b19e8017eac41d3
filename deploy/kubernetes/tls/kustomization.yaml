# Enables TLS on every port except the probe port.
# It needs a certificate secret, and a running cluster must be stopped first.
# See docs/guides/deployment.md, "TLS on Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: statefulset.yaml
