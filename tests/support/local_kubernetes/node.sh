#!/bin/bash
# Runs a Kubernetes node in the current directory until stdin is closed. `node.py` starts this script
# as process 1 of new namespaces, which have no link to any other network, and which end with it.
set -euo pipefail
[ $$ = 1 ] || { echo "node.sh must be process 1 of new namespaces"; exit 2; }
ETCD=$1 CNI_PLUGINS=$2 IP=10.244.0.1 PODS=10.244.0.0/16 SERVICES=10.96.0.0/16
mkdir bin cni log volumes

# The machine's kernel settings and cgroups are read-only here. The kubelet sees private copies of
# the six settings that it would otherwise change for the whole machine.
mount --make-rprivate /
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=sysctl-$(basename "${setting%=*}")
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
for path in $(findmnt -Rrno TARGET /sys); do mount -o remount,bind,ro "$path"; done
mount --bind /dev/null /dev/kmsg
for path in /run /opt /var/lib; do mount -t tmpfs none $path; done
mount --bind log /var/log
mount --make-rshared /

hostname node
ip link set lo up
ip link add br0 type bridge
ip link set br0 address 02:00:00:00:00:01 up
ip address add $IP/16 dev br0
ip route add $SERVICES dev br0
echo 1 >/proc/sys/net/ipv4/ip_forward
nft -f - <<END
table ip faults {
  set without_api { type ipv4_addr; }
  chain input { type filter hook input priority 0; ip saddr @without_api tcp dport 6443 drop; }
}
END

openssl ecparam -genkey -name prime256v1 -noout -out api.key
openssl req -x509 -subj /CN=api -key api.key -out api.crt -addext "subjectAltName=IP:$IP,IP:10.96.0.1"
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >tokens
cat >kubeconfig <<END
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://$IP:6443", certificate-authority: $PWD/api.crt}}]
users: [{name: test, user: {token: "$token"}}]
END
cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "br0", "ipam": {
  "type": "host-local", "subnet": "$PODS", "routes": [{"dst": "$SERVICES", "gw": "$IP"}]}}]}
END
cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "$CNI_PLUGINS", conf_dir = "$PWD/cni"}
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupsPerQOS: false
featureGates: {InPlacePodVerticalScaling: false} # Without cgroups, it can crash the kubelet.
enforceNodeAllocatable: []
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
clusterDNS: [$IP]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: $PWD/flex
END
# Nothing is forwarded. The cache returns a replaced pod's old address for up to DNS_TTL_S.
cat >Corefile <<END
.:53 {
  bind $IP
  kubernetes cluster.local {
    kubeconfig $PWD/kubeconfig test
    ttl $DNS_TTL_S
  }
  template ANY ANY svc {
    rcode NXDOMAIN
  }
  cache 30
}
END
# A rootless runc needs no cgroups.
printf '#!/bin/sh\nexec %q --rootless=true "$@"\n' "$(command -v runc)" >bin/runc
chmod +x bin/runc
PATH=$PWD/bin:$PATH

# Linux divides a busy CPU between sessions. In a single session, all servers together would get
# as little time as one container.
# The trap waits for the servers, so that their CPU time counts towards the test.
start() { setsid "$@" >"log/$(basename "$1").log" 2>&1 & }
trap 'kill -KILL $(jobs -p) || true; wait' EXIT
start containerd --config containerd.toml
start "$ETCD" --data-dir=/var/lib/etcd --unsafe-no-fsync
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=$IP \
  --advertise-address=$IP --tls-cert-file=api.crt --tls-private-key-file=api.key \
  --token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=$SERVICES \
  --service-account-key-file=api.key --service-account-signing-key-file=api.key \
  --service-account-issuer=https://node --kubelet-preferred-address-types=InternalIP \
  --enable-priority-and-fairness=false --disable-admission-plugins=TaintNodesByCondition \
  --feature-gates=SizeBasedListCostEstimate=false
touch started

read -r # The API server is ready.
controllers=statefulset,job,disruption,garbagecollector,namespace,endpointslice,serviceaccount
controllers+=,root-ca-cert-publisher,pvc-protection,persistentvolume-binder
start kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false \
  --root-ca-file=api.crt --flex-volume-plugin-dir="$PWD/flex" --controllers=$controllers
start kube-scheduler --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false
start kubelet --config=kubelet.yaml --kubeconfig=kubeconfig --node-ip=$IP
start kube-proxy --kubeconfig=kubeconfig --proxy-mode=nftables --cluster-cidr=$PODS \
  --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 \
  --conntrack-tcp-timeout-close-wait=0 --oom-score-adj=0
start coredns -conf Corefile
read -r || true
