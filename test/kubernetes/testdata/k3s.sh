#!/bin/sh
# A stand-in for the program k3s. release.sh fills in the version.
export STAND_IN_VERSION=@VERSION@
number=${STAND_IN_VERSION#v}
export PATH="/run/site/shared/deps/kubernetes-${number%+*}/bin:$PATH"
[ "${0##*/}" != kubectl ] || set -- kubectl "$@"
case ${1-} in
--version) echo "k3s version $STAND_IN_VERSION (stand-in)" ;;
kubectl) KUBECONFIG=${KUBECONFIG:-/etc/rancher/k3s/k3s.yaml} exec "$@" ;;
ctr) CONTAINERD_ADDRESS=/run/k3s/containerd/containerd.sock CONTAINERD_NAMESPACE=k8s.io exec "$@" ;;
*) exec /run/site/shared/bin/k3s-stand-in "$@" ;;
esac
