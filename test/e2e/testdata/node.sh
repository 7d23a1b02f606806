# shellcheck shell=sh
# Starts a real kubelet and kube-proxy for the cluster of /shared/kubeconfig. It runs after containerd.sh.
# Argument: its address.
set -eu
programs=/opt/deps/kubernetes-server/bin
cat >/etc/kubelet.yaml <<'END'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.43.0.10]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
failCgroupV1: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
featureGates: {KubeletInUserNamespace: true}
END
systemd-run --unit=kubelet $programs/kubelet --config=/etc/kubelet.yaml --kubeconfig=/shared/kubeconfig --root-dir=/data/kubelet --node-ip="$1"
systemd-run --unit=kube-proxy $programs/kube-proxy --kubeconfig=/shared/kubeconfig --cluster-cidr=10.42.0.0/16 \
	--conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
