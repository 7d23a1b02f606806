# Prints the kernels, the boot, and whether an installation is running or unfinished.
unfinished() {
	# shellcheck disable=SC2016 # fields of dpkg-query
	dpkg-query -W -f '${db:Status-Abbrev} ${Package}\n' 2>/dev/null | grep -v '^.[inc] '
	find /var/lib/dpkg/updates -name '[0-9]*' 2>/dev/null
}

# Names the programs that hold a lock of dpkg. Trying the lock could make their next dpkg fail, and fuser and lslocks
# examine unrelated open files, which hangs on a dead NFS mount.
lockers() {
	for lock in /var/lib/dpkg/lock-frontend /var/lib/dpkg/lock; do
		id=$(stat -Lc %d:%i $lock) || continue
		# /proc/locks has another device number than stat on btrfs, and also lists containers. So the open file decides.
		grep ":${id#*:} " /proc/locks | while read -r _ _ _ _ pid _; do
			for fd in /proc/"$pid"/fd/*; do
				case $(readlink "$fd") in */"${lock##*/}")
					if [ "$(stat -Lc %d:%i "$fd")" = "$id" ]; then echo "$(cat "/proc/$pid/comm") (process $pid)"; fi
					;;
				esac
			done
		done
	done 2>/dev/null
}

section boot cat /proc/sys/kernel/random/boot_id
section booted grep '^btime ' /proc/stat
section running uname -r
# The time of the inode: a package keeps the modification time of its build.
section files stat -c '%Z %s %n' /boot/vmlinuz-* /boot/initr* /etc/kernel /etc/kernel/*-pin /etc/default/grub /run/reboot-required /run/hl-kernel-set-up
section pins grep -hs . /etc/kernel/next-boot-pin /etc/kernel/proxmox-boot-pin
section kept grep -s . /etc/kernel/proxmox-boot-manual-kernels
# With dnf, GRUB's default follows each new kernel by itself.
if has apt-get; then section grub grep -hsE '^(GRUB_DEFAULT|saved_entry)=' /etc/default/grub /etc/default/grub.d/*.cfg /boot/grub/grubenv; fi
section askers cat /run/reboot-required.pkgs
if grep -qsE '^(install|remove)' /run/hl-update/job; then section unit systemctl is-active hl-update; fi
if has apt-get; then
	# An installation may end or begin while the packages are listed.
	section lockers-before lockers
	section unfinished unfinished
	section lockers lockers
fi
