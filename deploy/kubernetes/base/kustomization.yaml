# kubectl apply -k deploy/kubernetes/base
#
# docs/deployment.md explains the choices, and how to change the number of nodes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - raftkv.yaml
images:
  # Where your cluster finds the image of deploy/docker/Dockerfile.
  - name: raftkv
    newName: registry.example/raftkv
    newTag: 0.3.0
configMapGenerator:
  # The name of the config map ends in a digest of the file. So a change of the file restarts the pods, one after the other.
  - name: raftkv
    files: [cluster.json]
