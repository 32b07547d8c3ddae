# Starts Kubernetes with one node at 10.0.0.254, inside the namespaces of machines.sh. It has the images shop:1 and shop:2.
# shellcheck shell=bash
export KUBECONFIG=$PWD/kubeconfig KUBECACHEDIR=$PWD/cache

# Usage: daemon PROGRAM ARGUMENT...
daemon() { "$@" >"$1.log" 2>&1 & }

start_control_plane() {
  openssl genrsa -out accounts.key 2048
  echo test,test,1,system:masters >tokens.csv
  cat >kubeconfig <<END
clusters: [{ name: test, cluster: { server: "https://10.0.0.254:6443", certificate-authority: certs/apiserver.crt } }]
users: [{ name: test, user: { token: test } }]
contexts: [{ name: test, context: { cluster: test, user: test } }]
current-context: test
END
  daemon etcd --data-dir etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.0.0.254 --cert-dir certs --token-auth-file tokens.csv \
    --service-cluster-ip-range 10.96.0.0/24 --service-account-issuer test --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP
  wait_for "the API server" kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
  daemon kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --flex-volume-plugin-dir plugins
  daemon kube-scheduler --kubeconfig kubeconfig --leader-elect=false
  printf '. {\n bind 10.0.0.254\n cache 30\n kubernetes cluster.local {\n kubeconfig kubeconfig test\n }\n}\n' >Corefile
  daemon coredns
}

start_runtime() {
  mkdir cni
  cat >cni/pods.conf <<END
{ "cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isDefaultGateway": true,
  "ipam": { "type": "host-local", "subnet": "10.1.0.0/24" } }
END
  cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
restrict_oom_score_adj = true
containerd = { snapshotter = "native" }
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
END
  daemon containerd --config containerd.toml
  # Every pod needs a process that holds its namespaces.
  echo 'int pause(void); int main(void) { return pause(); }' | cc -static -x c -o pause -
  tar -c pause | on 1 docker import --change 'ENTRYPOINT ["/pause"]' - pause:1
  printf 'FROM shop:1\nENV VERSION=2\n' | on 1 docker build -q -t shop:2 -
  on 1 docker save pause:1 shop:1 shop:2 | ctr --namespace k8s.io images import --snapshotter native -
}

start_node() {
  local setting
  # The kubelet insists on these settings, which no namespace separates. It gets copies, so the real machine is not changed.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
protectKernelDefaults: true
cgroupsPerQOS: false
enforceNodeAllocatable: []
evictionHard: { memory.available: 1Mi }
imageGCHighThresholdPercent: 100
failSwapOn: false
failCgroupV1: false
oomScoreAdj: 0
volumePluginDir: $PWD/plugins
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDomain: cluster.local
clusterDNS: [10.0.0.254]
resolvConf: ""
END
  daemon kubelet --config kubelet.yaml --kubeconfig kubeconfig --hostname-override node --node-ip 10.0.0.254
  wait_for "the node" kubectl wait --for condition=Ready node/node
  ip route add 10.96.0.0/24 dev lan
  daemon kube-proxy --kubeconfig kubeconfig --hostname-override node --conntrack-max-per-core 0 --oom-score-adj 0
}

# Offers an empty volume that belongs to root, like one from a provisioner.
add_volume() {
  kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: { generateName: disk- }
spec:
  capacity: { storage: 50Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $(mktemp -d -p "$PWD") }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] } }
END
}

show_pods_on_failure() {
  [ $? != 0 ] || return 0
  tail -n 5 ./*.log
  kubectl get events,pods | tail -n 40
  kubectl logs --selector app.kubernetes.io/name=odeon --prefix --tail 25
}
trap show_pods_on_failure EXIT

for folder in /var/lib /var/log; do mount -t tmpfs none $folder; done
start_machine 1
start_control_plane
start_runtime
start_node
for _ in {1..7}; do add_volume; done
