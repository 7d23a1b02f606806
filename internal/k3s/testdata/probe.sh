export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin
code=0
section() {
	name=$1
	limit=$2
	shift 2
	printf '@@hl begin %s\n' "$name"
	timeout -k 1 "$limit" "$@" 2>&1
	code=$?
	printf '\n@@hl end %s %s\n' "$name" "$code"
}
# Sets server_unit and agent_unit to the units that run k3s in this guest. Other tools choose other names than the install
# script does, so the units are searched unless homelab has installed k3s. found_units lists those that run or are enabled.
# shellcheck disable=SC2034 # the scripts that follow use the variables
server_unit=k3s agent_unit=k3s-agent found_units='' searched=''

use_unit() {
	if [ "$1" = server ]; then server_unit=$2; else agent_unit=$2; fi
}

search_units() {
	# shellcheck disable=SC2034
	searched=true
	# shellcheck disable=SC2013 # the names of units have no spaces
	for file in $(grep -lsE '^ExecStart=[^ ]*/k3s( |$)' /usr/lib/systemd/system/*k3s*.service /etc/systemd/system/*.service); do
		found=${file##*/} found_role=server
		found=${found%.service}
		# The first argument can be on a later line. A variable or a flag there may hide the role.
		case $(grep -v '^[[:space:]]*#' "$file" | tr -d "\"'" | tr '\\\n\t' '   ' | sed 's|.*ExecStart=[^ ]*/k3s  *||') in
		agent\ *) found_role=agent ;;
		server\ * | \$* | -*) ;;
		*) continue ;;
		esac
		if systemctl is-enabled -q "$found"; then
			found_units="$found_units $found"
		elif [ -n "$found_units" ]; then
			continue
		fi
		use_unit $found_role "$found"
	done

	# The process has the last word. A k3s in a container is in no service's own cgroup.
	for found_role in agent server; do
		# shellcheck disable=SC2013
		for file in $(grep -lsx "k3s-$found_role" /proc/[0-9]*/comm); do
			found=$(sed -n 's|.*/system.slice/\([^/]*\)\.service$|\1|p' "${file%comm}cgroup" | head -n 1)
			[ -n "$found" ] || continue
			found_units="$found_units $found"
			use_unit $found_role "$found"
		done
	done
	[ "$agent_unit" != "$server_unit" ] || server_unit=k3s-server
}

if [ -n "${adopted:-}" ] || [ -d /var/lib/hl/k3s-original ] || { [ ! -e /var/lib/hl/k3s-install.sh ] && [ -d /etc/rancher ]; }; then
	search_units 2>/dev/null
fi
# Prints the unit and the files of a k3s that another tool has installed. k3s erases its arguments and its environment
# from /proc, so only the unit has them. The output contains secrets.
# shellcheck disable=SC2154 # find-units.sh sets the variables
print_installation() {
	role=$1 unit=$2
	text=$(timeout -k 1 5 systemctl cat "$unit" 2>/dev/null) || return 1
	env_files=$(printf '%s\n' "$text" | sed -n "s|%N|$unit|; s|^ *EnvironmentFile *= *-\{0,1\}||p")

	# Any YAML file that the unit names may be the configuration file.
	# shellcheck disable=SC2086
	named=$({ printf '%s\n' "$text"; cat /dev/null $env_files 2>/dev/null; } | grep -oE "/[^ '\"=]+\.ya?ml")
	set -- /proc/sys/kernel/hostname
	for place in $env_files $named /etc/rancher/k3s/config.yaml /etc/rancher/k3s/registries.yaml /etc/rancher/node/id \
		/var/lib/rancher/k3s/agent/server-ca.crt /var/lib/rancher/k3s/server/tls/server-ca.crt \
		/var/lib/hl/k3s-original/moving /var/lib/hl/k3s-original/managed /var/lib/hl/k3s-files; do
		for file in "$place" "$place".d/*; do
			case " $* " in *" $file "*) continue ;; esac
			[ ! -f "$file" ] || set -- "$@" "$file"
		done
	done

	# shellcheck disable=SC2086
	section installation 2 echo "$role" "$unit" $found_units
	section installation-unit 5 systemctl cat "$unit"
	section installation-files 5 grep -aH '' "$@"
}

if [ -n "$searched" ]; then
	case "$found_units " in
	*" $agent_unit ") print_installation agent "$agent_unit" ;;
	*) print_installation server "$server_unit" || print_installation agent "$agent_unit" ;;
	esac
fi
section unit-server 5 systemctl is-active "$server_unit"
# shellcheck disable=SC2034 # needs.sh uses the code
server_code=$code
section unit-agent 5 systemctl is-active "$agent_unit"
# shellcheck disable=SC2034 # needs.sh uses the code
agent_code=$code
section files 5 ls -d /usr/local/bin/k3s /var/lib/rancher/k3s/server/db/etcd/member /var/lib/rancher/k3s/server/db/state.db /var/lib/rancher/k3s/agent/client-ca.crt /usr/local/bin/k3s-uninstall.sh /usr/local/bin/k3s-agent-uninstall.sh
section version 10 k3s --version
section token-sum 2 sh -c 'read -r t </etc/rancher/k3s/token; login=${t#K10*::}
case $login in
"") exit 1 ;;
node:*) printf agent:; printf %s "${login#*:}" | sha256sum ;;
[a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9].[a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9][a-z0-9]) echo "id:${login%.*}" ;;
*) printf %s "${t#K10*::*:}" | sha256sum ;;
esac'
section config 2 sh -c 'drop=1
while IFS= read -r line || [ -n "$line" ]; do
	case $line in
	\#*) continue ;;
	[A-Za-z]*:*)
		drop=
		case ${line%%:*} in
		etcd-s3-config-secret|vpn-auth-file) ;;
		*[Tt]oken*|*-[Ss]ecret*|*[Pp]assword*|*access-key*|*vpn-auth*|*datastore-endpoint*) drop=1 ;;
		esac ;;
	" "*|-*) ;;
	*) drop=1 ;;
	esac
	[ -n "$drop" ] || printf "%s\n" "$line"
done <"$1"
' sh /etc/rancher/k3s/config.yaml
section k3s-files 5 find /etc/rancher/k3s /var/lib/rancher/k3s/agent/pod-manifests /var/lib/rancher/k3s/agent/etc/kubelet.conf.d /var/lib/rancher/k3s/agent/etc/containerd /var/lib/rancher/k3s/server/manifests/ ! -type d
section spec-files 2 cat /var/lib/hl/k3s-files
section hostname 5 cat /proc/sys/kernel/hostname
section machine-id 5 cat /etc/machine-id
section addresses 5 ip -j addr
read -r boot </proc/sys/kernel/random/boot_id && printf '@@hl begin boot\n%s\n@@hl end boot 0\n' "$boot"
set -- 'x-homelab'
mark=$1
printf '@@hl begin mounts\n'
table=$(timeout -k 1 5 cat /etc/fstab)
code=$?
printf '%s\n' "$table" | while read -r device folder _ options _; do
	case ,$options, in *,"$mark",*)
		timeout -k 1 5 mountpoint -q "$folder"
		echo "$device $folder $?" ;;
	esac
done
printf '@@hl end mounts %s\n' "$code"
# Prints what a recreation must reproduce, and the usage of memory and data disks, as lines of a keyword and its values; see system.go.
print_mounts() {
	slot=${2:-${1##*-}}
	devices=$(timeout -k 1 5 lsblk -rnpo NAME,FSTYPE "$1") && mounted=$(findmnt -rnvo SOURCE,TARGET,FSTYPE) || return
	echo "disk $slot"
	case $devices in *zfs_member*) echo "mount $slot zpool" ;; esac

	printf '%s\n' "$devices" | while read -r device _; do
		# The later mounts of a device are bind mounts.
		printf '%s\n' "$mounted" | grep -E "^($device|$1) " | head -n 1 | while read -r source folder type; do
			case $folder in /var/lib/kubelet/pods/* | /var/lib/kubelet/plugins/*) continue ;; esac
			traits=
			case $type in ext[234] | xfs | btrfs) [ "$device" != "${devices%% *}" ] || traits=supported ;; esac
			! grep -qE "^[^#]*[[:space:]]$folder/?[[:space:]]" /etc/fstab || traits="$traits fstab"
			printf 'mount %s %s %s\n' "$slot" "$folder" "$traits"
			print_usage "$source" "$folder" "$type"
		done
	done
}

# The size that df shows for ext4 lacks the file system's own tables, so only the superblock says whether it fills its disk.
print_usage() {
	timeout -k 1 2 df -Pk "$2" | sed -n '2s/^[^ ]*/usage/p'
	case $3 in ext[234]) echo "blocks $(timeout -k 1 2 dumpe2fs -h "$1" | sed -n -e 's/^Block count://p' -e 's/^Block size://p' | tr -d '\n') 0 0" ;; esac
}

print_os() (
	# shellcheck source=/dev/null
	. /etc/os-release
	[ "$ID" = ubuntu ] || VERSION_ID=${VERSION_ID%%.*}
	echo "os $ID-$VERSION_ID"
)

print_settings() {
	if [ -e /var/lib/dpkg/status ]; then
		for name in open-iscsi nfs-common cifs-utils; do
			case $(dpkg-query -s $name) in *' ok installed'*) echo "package $name" ;; esac
		done
	elif command -v rpm >/dev/null; then
		timeout -k 1 5 rpm -qa --qf 'package %{NAME}\n' iscsi-initiator-utils nfs-utils cifs-utils
	fi

	resolvers=/run/systemd/resolve/resolv.conf
	[ -e $resolvers ] || resolvers=/etc/resolv.conf
	grep -E '^nameserver [0-9.]+$' $resolvers | grep -v ' 127\.0\.0\.'

	# A home folder can be on a share that hangs.
	timeout -k 1 5 sh -c "grep -HE '^(ssh-(ed25519|rsa)|ecdsa-|sk-)' /home/*/.ssh/authorized_keys" | grep -v 'hl-agent$' |
		sed 's|^/home/\([^/]*\)/[^:]*:|key \1 |'
}

printf '@@hl begin system\n'
{
	[ ! -d /sys/fs/cgroup/memory ] || [ -e /sys/fs/cgroup/cgroup.controllers ] || echo 'cgroup v1'
	grep '^Mem' /proc/meminfo
	for link in /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi[1-9]*; do
		case $link in *-part* | *\*) ;; *) print_mounts "$link" ;; esac
	done
	# These disks do not show their slots: they are on another bus, or have a serial number of their own.
	for link in /dev/vd? /dev/disk/by-id/ata-QEMU_HARDDISK_* /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_*; do
		case $link in *-part* | *_drive-scsi* | *\* | *\?) ;; *) print_mounts "$link" "$link" ;; esac
	done
	if [ -n "${adopted:-}" ]; then
		print_os
		print_settings
	fi
} 2>/dev/null
printf '@@hl end system 0\n'
[ ! -e /var/lib/hl/guest-agent-pending ] || section guest-agent 5 tail -c 300 /var/lib/hl/guest-agent-pending
section cloud-init-files 5 ls -d /run/cloud-init/disabled /etc/cloud/cloud-init.disabled /etc/cloud /usr/bin/cloud-init /var/lib/cloud/instance/sem/config_ssh_authkey_fingerprints
section cloud-init-result 5 cat /run/cloud-init/result.json
section cloud-init 5 cat /run/cloud-init/status.json
set -- 'k3s' 'kubectl' 'get' 'nodes,persistentvolumes' '-o' 'json' '--show-managed-fields'
# shellcheck disable=SC2154 # find-units.sh sets the variables
# The arguments are the command that lists the Nodes.
state=$(timeout -k 1 5 systemctl is-active "$server_unit")
if [ "$state" = active ]; then
	section nodes 10 "$@" --request-timeout=8s
else
	printf '@@hl skip nodes k3s is not active here (%s)\n' "$state"
fi
exit 0
