uninstall=$1 runtime_unit=$2
rancher=$(readlink -m /var/lib/rancher) || rancher=/var/lib/rancher
data=$(readlink -m /var/lib/rancher/k3s) || data=/var/lib/rancher/k3s

# stays succeeds for a path that outlives k3s.
stays() {
	case $1/ in
	"$data"/storage/* | "$data"/agent/containerd/* | "$data"/agent/images/* | "$data"/lost+found/*) ;;
	*) return 1 ;;
	esac
}

# mounted_below prints the mounts below the given folders, except in those that stay.
mounted_below() {
	table=$(timeout -k 1 10 findmnt -rno TARGET) || return 1
	printf '%s\n' "$table" | while read -r target; do
		for folder in "$@"; do
			case $target in
			"$folder"/*) stays "$target" || printf '%s\n' "$target" ;;
			esac
		done
	done
}

# stacked prints each volume of a pod that is mounted on top of another mount.
stacked() {
	seen=
	mounted_below /var/lib/kubelet | while read -r target; do
		case "$seen " in *" $target "*) printf '%s\n' "$target" ;; esac
		seen="$seen $target"
	done
}

# finds_none succeeds if its command prints no mount. Otherwise it reports the mounts.
finds_none() {
	found=$("$@" 2>&1)
	code=$?
	if [ "$code" != 0 ] || [ -n "$found" ]; then
		printf '@@hl begin mounted\n%s\n@@hl end mounted %s\n' "$found" "$code"
		return 1
	fi
}

# remove_data removes the file last by which a probe sees that k3s has data, so that an interrupted removal is repeated.
remove_data() {
	last=$data/agent/client-ca.crt
	for entry in "$data"/agent/* "$data"/*; do
		if stays "$entry" || [ "$entry" = "$data/agent" ] || [ "$entry" = "$last" ]; then continue; fi
		if ! complaint=$(timeout -k 1 120 rm -rf "$entry" 2>&1); then
			printf '@@hl begin data\n%s\n@@hl end data 1\n' "$complaint"
			return 1
		fi
	done
	rm -f "$last"
}

# k3s's scripts leave Cilium's interfaces and rules, and the guest can then lose its network (k3s#8347).
remove_cilium() (
	# A guest without iptables uses that of k3s.
	PATH=$PATH:$data/data/current/bin:$data/data/current/bin/aux
	for link in cilium_host cilium_net cilium_vxlan; do
		timeout -k 1 10 ip link delete $link
	done
	for tables in iptables ip6tables; do
		rules=$(timeout -k 1 10 $tables-save) || continue
		if printf '%s\n' "$rules" | grep -qi cilium; then
			printf '%s\n' "$rules" | grep -iv cilium | timeout -k 1 10 $tables-restore
		fi
	done
)

# Both scripts of k3s delete folders through whatever is mounted there. k3s-killall.sh deletes /var/lib/cni, and each
# folder that it has unmounted once. It ignores an unmount that fails.
stacked | while read -r target; do timeout -k 1 10 umount "$target"; done
if finds_none stacked && finds_none mounted_below /var/lib/cni; then
	remove_cilium >/dev/null 2>&1
	timeout -k 1 20 systemctl stop "$runtime_unit" 2>/dev/null
	section killall 60 k3s-killall.sh
	if finds_none mounted_below /var/lib/kubelet "$data" /etc/rancher/k3s /run/k3s /run/flannel && remove_data; then
		# The script would delete all of k3s's folder, so it sees an empty one. That mount ends with it, however it ends.
		# shellcheck disable=SC2016
		section uninstall 120 unshare -m sh -c 'mkdir -p "$1" && mount -t tmpfs empty "$1" && exec "$2"' sh "$rancher" "$uninstall"
		rm -rf /var/lib/hl/k3s-before
		rm -f /var/lib/hl/k3s-shutdown.sh /etc/systemd/system/k3s*.service.d/hl-shutdown.conf /etc/systemd/logind.conf.d/zz-homelab.conf
		rm -f /var/lib/hl/k3s-dns.sh /etc/systemd/system/k3s*.service.d/hl-dns.conf /var/lib/hl/k3s-resolv.conf /etc/default/hl-k3s-dns
	fi
fi
