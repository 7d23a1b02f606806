# shellcheck shell=sh
# Starts etcd, an API server and the controllers that pods and Services need, from /opt/deps. It writes
# /shared/kubeconfig, and signs with /shared/accounts.key. Argument: its address.
set -eu
programs=/opt/deps/kubernetes-server/bin
token=$(cat /proc/sys/kernel/random/uuid)
echo "$token,admin,1,system:masters" >/data/tokens.csv
cat >/shared/kubeconfig <<END
current-context: real
contexts: [{name: real, context: {cluster: real, user: admin}}]
users: [{name: admin, user: {token: $token}}]
clusters: [{name: real, cluster: {server: "https://$1:6443", certificate-authority: /shared/certs/apiserver.crt}}]
END
systemd-run --unit=etcd /opt/deps/etcd/bin/etcd --data-dir=/data/etcd
systemd-run --unit=apiserver $programs/kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address="$1" \
	--cert-dir=/shared/certs --token-auth-file=/data/tokens.csv --service-cluster-ip-range=10.43.0.0/16 \
	--service-account-key-file=/shared/accounts.key --service-account-signing-key-file=/shared/accounts.key \
	--service-account-issuer=homelab-test --kubelet-preferred-address-types=InternalIP
systemd-run --unit=controllers -p Restart=always -p RestartSec=2 $programs/kube-controller-manager --kubeconfig=/shared/kubeconfig \
	--leader-elect=false --secure-port=0 --controllers=serviceaccount,endpointslice
