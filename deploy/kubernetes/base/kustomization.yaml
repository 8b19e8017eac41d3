# kubectl apply -k deploy/kubernetes/base
#
# Run one cluster per namespace, and set no namePrefix or nameSuffix. They change neither the selectors nor the hosts in
# cluster.json, so two clusters would get each other's requests.
#
# See docs/guides/deployment.md, "Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - raftkv.yaml
images:
  # Set this to your registry's copy of the image built from deploy/docker/Dockerfile.
  - name: raftkv
    newName: registry.example/raftkv
    newTag: 5.0.1
configMapGenerator:
  # The generated name includes a hash of the file, so changing the file triggers a rolling restart.
  - name: raftkv
    files: [cluster.json]
