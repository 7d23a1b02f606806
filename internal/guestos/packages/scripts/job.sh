# What the unit hl-update runs. $1 is download, install, add or remove. apt gets the other arguments.
job=$1
shift
# needrestart would restart the agent or k3s out of turn.
export HOME=/root DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 APT_LISTCHANGES_FRONTEND=none UCF_FORCE_CONFFOLD=1

apt_install() {
	apt-get --assume-yes --no-remove --fix-broken -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 \
		-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold install "$@"
}

# shellcheck disable=SC2016 # fields of dpkg-query
states() { dpkg-query -W -f '${db:Status-Abbrev} ${Package}\n'; }

finish_interrupted() {
	# The boot loader does not know a kernel that is not set up, so that has not had its reboot yet.
	if states | grep -v '^.[inc] ' | grep -qE ' (linux-image|proxmox-kernel|pve-kernel)-'; then
		touch /run/hl-kernel-set-up
	fi
	# This fails if a dependency was not unpacked yet. apt then installs it.
	dpkg --force-confdef --force-confold --configure -a

	# apt 3.0 can exit with 0 and leave a package half unpacked.
	half=$(states | sed -n 's/^iH. //p')
	# shellcheck disable=SC2086 # a list of names
	if [ -n "$half" ]; then apt_install --reinstall $half; fi
}

work() {
	if [ "$job" = remove ]; then
		apt-get --assume-yes -o DPkg::Lock::Timeout=30 -o Dpkg::Use-Pty=0 purge "$@"
	elif has apt-get && [ "$job" = add ]; then
		finish_interrupted
		apt_install # adds the missing dependencies of unpacked packages, which apt does only without names
		apt_install -o APT::Get::Upgrade=false "$@"
	elif [ "$job" = add ]; then
		dnf --assumeyes install "$@"
	elif has apt-get && [ "$job" = download ]; then
		apt_upgrade --assume-yes --download-only "$@"
	elif has apt-get; then
		finish_interrupted
		apt_upgrade --assume-yes -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
	elif [ "$job" = download ]; then
		dnf_upgrade --assumeyes --downloadonly
	else
		dnf_upgrade --assumeyes
	fi
}

work "$@" </dev/null >>/var/log/hl-update.log 2>&1
echo "$?" >/run/hl-update/exit
