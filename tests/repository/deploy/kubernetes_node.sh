#!/bin/bash
# Run one Kubernetes node with its control plane and DNS, and keep its files in the current directory. Needs root.
#
# Start it with `unshare --net --mount --uts --pid --fork --kill-child --mount-proc`. The node then reaches no other network,
# and all its processes and mounts disappear with this script. Only the control group named by the argument remains.
set -eu
cgroup=$1 address=10.77.0.1
[ $$ = 1 ] || { echo "start this script in its own namespaces, as its header says" >&2; exit 2; }
mkdir cni logs sysctl volume
hostname node

start() { "$@" >"logs/$1.log" 2>&1 & }

for path in /run /var/log /var/lib; do mount -t tmpfs tmpfs $path; done
# The kubelet would change these settings for the whole machine, so it gets copies that already have its values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  copy=$(mktemp -p sysctl)
  echo "${setting#*=}" >"$copy"
  mount --bind "$copy" "/proc/sys/${setting%=*}"
done
mount --make-rshared /
for procs in /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/*/release_agent; do
  if [ -e "$procs" ]; then mkdir -p "$(dirname "$procs")/$cgroup"; fi
done

# The addresses of Services need a route. It leads nowhere.
ip link set lo up
ip link add node type veth peer name nowhere
ip address add $address/24 dev node
ip link set node up
ip link set nowhere up
ip route add default dev node
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1

openssl genrsa -out accounts.key 2048
openssl genrsa -out api.key 2048
openssl req -x509 -key api.key -out api.crt -days 1 -subj /CN=api -addext "subjectAltName=IP:$address"
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
cat >kubeconfig <<EOF
apiVersion: v1
kind: Config
clusters: [{name: node, cluster: {server: "https://$address:6443", certificate-authority: api.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: node, context: {cluster: node, user: admin}}]
current-context: node
EOF

cat >containerd.toml <<EOF
version = 2
root = "$PWD/containerd"
grpc.address = "$PWD/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/dockyard-pause:local"
# These three let the node run where root lacks some capabilities.
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {bin_dir = "$(dirname "$(command -v host-local)")", conf_dir = "$PWD/cni"}
EOF
cat >cni/pods.conflist <<EOF
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isGateway": true, "hairpinMode": true,
 "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
EOF
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$PWD/containerd.sock
cgroupRoot: /$cgroup
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ""
# Only this network namespace can reach the kubelet's API.
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%}
# Leaves what the system pods of kind leave on a machine with two CPUs.
systemReserved: {cpu: $(($(nproc --all) * 1000 - 1050))m}
EOF
# Like kubeadm's configuration, this one does not cache the cluster's own names.
cat >Corefile <<EOF
.:53 {
  kubernetes cluster.local {
    kubeconfig $PWD/kubeconfig
    ttl 30
  }
}
EOF

start containerd --config containerd.toml
start etcd --data-dir etcd --unsafe-no-fsync
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$address --tls-cert-file=api.crt \
  --tls-private-key-file=api.key --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/24 \
  --kubelet-preferred-address-types=InternalIP --service-account-issuer=https://kubernetes.default.svc \
  --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
timeout 300 sh -c 'until kubectl --kubeconfig=kubeconfig get --raw /readyz 2>/dev/null; do sleep 1; done'
start kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
  --service-account-private-key-file=accounts.key --root-ca-file=api.crt
start kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
start kubelet --kubeconfig=kubeconfig --config=kubelet.yaml --root-dir="$PWD/kubelet" --node-ip=$address
start kube-proxy --kubeconfig=kubeconfig --cluster-cidr=10.244.0.0/24 --oom-score-adj=0 --conntrack-max-per-core=0 \
  --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
start coredns -conf Corefile

# There is no provisioner, so PostgreSQL's claim binds this volume.
kubectl --kubeconfig=kubeconfig apply -f - <<EOF
apiVersion: v1
kind: PersistentVolume
metadata: {name: data}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: "$PWD/volume"}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
EOF
wait
