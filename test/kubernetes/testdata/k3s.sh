#!/bin/sh
# A stand-in for the program k3s. release.sh fills in the version.
export STAND_IN_VERSION=@VERSION@
number=${STAND_IN_VERSION#v}
export PATH="/run/site/shared/deps/kubernetes-${number%+*}/bin:$PATH"
case ${0##*/} in kubectl | crictl) set -- "${0##*/}" "$@" ;; esac
# k3s unpacks its programs at its first use.
data=/var/lib/rancher/k3s/data
if [ "${1-}" != --version ] && [ ! -e $data/current ] && mkdir -p $data/stand-in/bin 2>/dev/null; then
	ln -sf /usr/bin/containerd /usr/bin/containerd-shim-runc-v2 /usr/sbin/runc $data/stand-in/bin
	ln -sfn $data/stand-in $data/current
fi
case ${1-} in
--version) echo "k3s version $STAND_IN_VERSION (stand-in)" ;;
kubectl) KUBECONFIG=${KUBECONFIG:-/etc/rancher/k3s/k3s.yaml} exec "$@" ;;
crictl)
	shift
	CRI_CONFIG_FILE=${CRI_CONFIG_FILE:-/var/lib/rancher/k3s/agent/etc/crictl.yaml} exec /run/site/shared/bin/crictl "$@"
	;;
ctr) CONTAINERD_ADDRESS=/run/k3s/containerd/containerd.sock CONTAINERD_NAMESPACE=k8s.io exec "$@" ;;
*) exec /run/site/shared/bin/k3s-stand-in "$@" ;;
esac
