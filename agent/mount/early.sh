# Mounts data disks at a guest's first boot. In any doubt it leaves a disk to the host agent, which explains its refusal.
# The functions inspect and attach are inspect.sh and mount.sh. After three constants, the arguments are DISK:FOLDER.
zero_ends=$1 file_systems=$2 options=$3
shift 3

# cloud-init runs bootcmd at every boot. This file exists once it has begun the user's commands.
[ ! -e /var/lib/cloud/instance/sem/config_scripts_user ] || exit 0

value() {
	printf '%s\n' "$facts" | grep "^$1=" | cut -d = -f 2
}

is_free() {
	table=$(cat /etc/fstab) || return
	mounted=$(findmnt -rnvo SOURCE,TARGET,FSTYPE) || return
	! printf '%s\n' "$table" "$mounted" | grep -qE "^($disk|$(value device))[[:space:]]|[[:space:]]$folder/?[[:space:]]"
}

mount_disk() {
	facts=$(inspect "$disk" "$folder")
	[ "$(value folder)" = "$folder" ] || return
	! printf '%s\n' "$facts" | grep -qE '^(content|PTTYPE)=.' || return
	is_free || return

	type=$(value TYPE)
	formatted=false
	if [ "$(value blkid) $type $(value ends)" = "2  $zero_ends" ]; then
		mkfs.ext4 -q "$disk" || return
		type=ext4
		formatted=true
	else
		echo "$(value blkid) $type" | grep -qE "^0 ($file_systems)\$" || return
	fi

	attach "$disk" "$folder" "$type" defaults $formatted || return
	# The first boot may end with a reboot.
	printf '\n%s\n' "$disk $folder $type $options 0 2" >>/etc/fstab
}

waited=0
for pair in "$@"; do
	disk=${pair%%:*} folder=${pair#*:}
	while [ ! -e "$disk" ] && [ $waited -lt 30 ]; do
		waited=$((waited + 1))
		sleep 1
	done

	if [ ! -e "$disk" ] || ! mount_disk; then
		echo "homelab: $disk was not mounted at $folder before cloud-init's packages and commands"
	fi
done
exit 0
