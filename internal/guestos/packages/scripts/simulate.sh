# Prints what an update would do, by the lists that the machine has. With $1 "space", also what it needs of the disk.
sizes() { apt_upgrade --assume-yes --print-uris | grep -E '^(Need to get|After this operation)'; }
several() { [ $# -gt 1 ]; }

if has apt-get; then
	section apt apt_upgrade --simulate
	section offers apt-cache policy pve-manager base-files
	if [ "$1" = space ]; then
		section sizes sizes
		section free-usr df -Pk /usr
		section free-boot df -Pk /boot
	else
		# apt protects a kernel now that it lets go after the update.
		if several /boot/vmlinuz-*; then section unneeded apt-get --simulate -o APT::Protect-Kernels=false autoremove; fi
	fi
elif has dnf; then
	section dnf dnf_upgrade --cacheonly --assumeno
	section release rpm -q --whatprovides system-release --queryformat '%{NAME} %{VERSION}\n'
	section duplicates dnf --cacheonly --disablerepo='*' check --duplicates
	section restart dnf --cacheonly needs-restarting -r
fi
section end true
