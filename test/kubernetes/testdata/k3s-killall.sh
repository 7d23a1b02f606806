#!/bin/sh
# A stand-in for k3s-killall.sh: it stops k3s, kills all pods, and removes their mounts and their network.
[ -d /run/channel ] || { echo "this script is only for a guest of the tests" >&2; exit 1; }
for unit in /etc/systemd/system/k3s*.service; do
	[ ! -s "$unit" ] || systemctl stop "${unit##*/}"
done

with_descendants() {
	echo "$1"
	for child in $(pgrep -P "$1"); do with_descendants "$child"; done
}
for shim in $(pgrep -f 'containerd-shim.* /run/k3s/containerd/'); do
	with_descendants "$shim"
done | xargs -r kill -9

# Like the original, it tries each unmount once.
findmnt -rno TARGET | grep -E '^(/run/k3s|/var/lib/kubelet/pods|/var/lib/kubelet/plugins|/run/netns/cni-)' | sort -r | while read -r target; do
	umount "$target" && rm -rf "$target"
done
ip link delete cni0
rm -rf /var/lib/cni
iptables-save | grep -v -e KUBE- -e CNI- | iptables-restore
exit 0
