#!/bin/bash
# Starts a one-machine Kubernetes cluster with the images of docker.sh. It has no default route.
set -euo pipefail
source /mnt/test/machine/daemons.sh
ADDRESS=10.79.0.1 PODS=10.79.0.0/20 SERVICES=10.79.16.0/24
# More than the claims of all tests together, because a released volume is not reused.
VOLUMES=60
mkdir -p /etc/kubernetes /etc/cni/net.d
cd /etc/kubernetes

start_network() {
  # Without a fixed address, a bridge takes that of a pod, and changes it when the pod goes.
  ip link add pods address 02:00:00:00:00:01 up type bridge
  ip address add "$ADDRESS/${PODS#*/}" dev pods
  ip route add $SERVICES dev pods
  echo 1 | tee /proc/sys/net/{ipv4/ip_forward,bridge/bridge-nf-call-iptables} >/dev/null
  cat >/etc/cni/net.d/pods.conflist <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods", "isGateway": true,
  "ipam": { "type": "host-local", "subnet": "$PODS", "routes": [{ "dst": "$SERVICES" }] } }] }
END
}

start_containerd() {
  cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
END
  daemon containerd containerd --config containerd.toml
  await containerd ctr version
  docker save registry.example/raftkv registry.example/pause current | ctr --namespace k8s.io images import -
}

# All components share one certificate and one token.
start_control_plane() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=kubernetes \
    -addext subjectAltName=IP:$ADDRESS
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens
  cat >"$KUBECONFIG" <<END
clusters: [{ name: test, cluster: { server: 'https://$ADDRESS:6443', certificate-authority: $PWD/cert } }]
users: [{ name: test, user: { token: '$token' } }]
contexts: [{ name: test, context: { cluster: test, user: test } }]
current-context: test
END
  daemon etcd etcd --data-dir /run/etcd
  daemon api kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $ADDRESS --bind-address $ADDRESS \
    --service-cluster-ip-range $SERVICES --tls-cert-file cert --tls-private-key-file key --token-auth-file tokens \
    --service-account-issuer test --service-account-key-file cert --service-account-signing-key-file key \
    --kubelet-preferred-address-types InternalIP
  await api kubectl get --raw /readyz
  for component in controller-manager scheduler; do
    daemon $component kube-$component --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  done
}

start_kubelet() {
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDNS: [$ADDRESS]
clusterDomain: cluster.local
protectKernelDefaults: true
oomScoreAdj: 0
failSwapOn: false
# The disk is the caller's, and may be nearly full.
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 100Mi }
END
  daemon kubelet kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip $ADDRESS
  daemon proxy kube-proxy --kubeconfig "$KUBECONFIG" --conntrack-max-per-core 0 --oom-score-adj 0
  await kubelet kubectl wait --for=condition=Ready node/machine
}

# Every answer is as old as a cache may make it, and so has no time left to live.
start_dns() {
  daemon api-proxy kubectl proxy --port 8001
  daemon late-watches node /mnt/test/machine/late-watches.js 8002 8001
  await late-watches kubectl --server http://127.0.0.1:8002 get --raw /readyz
  cat >Corefile <<END
. {
  bind $ADDRESS
  kubernetes cluster.local {
    endpoint http://127.0.0.1:8002
    ttl 0
  }
}
END
  daemon dns coredns
}

# Unlike hostPath volumes, local volumes honor fsGroup.
create_volumes() {
  for number in $(seq $VOLUMES); do
    mkdir -p "/var/lib/volumes/$number"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$number }
spec:
  capacity: { storage: 30Gi }
  accessModes: [ReadWriteOnce]
  local: { path: /var/lib/volumes/$number }
  nodeAffinity:
    required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] }
END
  done | kubectl create -f -
}

start_network
start_containerd
start_control_plane
start_kubelet
start_dns
create_volumes
