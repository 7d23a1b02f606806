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
