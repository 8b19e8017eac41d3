# The cluster with continuous backup:
#
#   kubectl apply -k deploy/kubernetes/archiver
#
# With TLS, replace ../base with ../tls, and enable the patch below.
# See docs/guides/backup-and-restore.md, "Continuous backup".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - archiver.yaml
# patches:
#   - path: tls.yaml
images:
  # Use the same image as in ../base/kustomization.yaml.
  - name: raftkv
    newName: registry.example/raftkv
    newTag: 5.0.1
