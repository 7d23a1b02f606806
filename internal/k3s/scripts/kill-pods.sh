# Functions for the scripts that remove k3s or its state.
runtime_unit=$1
data=$(readlink -m /var/lib/rancher/k3s) || data=/var/lib/rancher/k3s

# stays succeeds for a path that outlives k3s.
stays() {
	case $1/ in
	"$data"/storage/* | "$data"/agent/containerd/* | "$data"/agent/images/* | "$data"/lost+found/*) ;;
	*) return 1 ;;
	esac
}

mounted_below() { find_mounts below "$@"; }

# find_mounts prints the mounts below the given folders, except in those that stay. With "within", it includes those at the folders.
find_mounts() {
	where=$1
	shift
	table=$(timeout -k 1 10 findmnt -rno TARGET) || return 1
	printf '%s\n' "$table" | while read -r target; do
		for folder in "$@"; do
			case $where:$target in
			"$where:$folder"/* | "within:$folder") stays "$target" || printf '%s\n' "$target" ;;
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

# remove deletes files and folders. It reports a failure.
remove() {
	if ! complaint=$(timeout -k 1 120 rm -rf "$@" 2>&1); then
		printf '@@hl begin data\n%s\n@@hl end data 1\n' "$complaint"
		return 1
	fi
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

# kill_pods runs k3s-killall.sh, which deletes /var/lib/cni and each folder that it has unmounted once, through whatever is
# mounted there. That script ignores an unmount that fails.
kill_pods() {
	stacked | while read -r target; do timeout -k 1 10 umount "$target"; done
	finds_none stacked || return 1
	finds_none mounted_below /var/lib/cni || return 1

	remove_cilium >/dev/null 2>&1
	timeout -k 1 20 systemctl stop "$runtime_unit" 2>/dev/null
	section killall 60 k3s-killall.sh
}
