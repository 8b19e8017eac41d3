# Runs one idle pod on node 1's volume, in which you can restore a backup before any node starts.
# Applying this to a running cluster stops it. See docs/guides/deployment.md, "Restore on Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  # If your own overlay changes the namespace, image, volumes or cluster.json, name it here instead.
  - ../base
patches:
  - path: statefulset.yaml
