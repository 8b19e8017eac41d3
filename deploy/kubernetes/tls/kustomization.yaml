# Enables TLS on every port except the probe port.
# To create the certificate secret, see docs/guides/deployment.md, "TLS on Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: statefulset.yaml
