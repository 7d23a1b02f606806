# Installs and starts the guest agent. The file $1 exists until then, and has the last error. With $2 "once", there is one attempt.
pending=$1 attempts=$2
# needrestart would restart services, while k3s joins.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

install_package() {
	if command -v apt-get >/dev/null; then
		dpkg --configure -a # a reboot may have interrupted an earlier attempt
		apt-get -o DPkg::Lock::Timeout=300 update
		apt-get -o DPkg::Lock::Timeout=300 install -y qemu-guest-agent
	elif command -v dnf >/dev/null; then
		dnf install -y qemu-guest-agent
	elif command -v zypper >/dev/null; then
		zypper --non-interactive install qemu-guest-agent
	elif command -v pacman >/dev/null; then
		pacman -Sy --noconfirm qemu-guest-agent
	else
		echo 'it has none of apt-get, dnf, zypper and pacman'
		return 1
	fi
}

pause=5
while ! systemctl is-active -q qemu-guest-agent; do
	if output=$(install_package 2>&1) && output=$(systemctl start qemu-guest-agent 2>&1); then break; fi
	printf '%s\n' "$output"
	printf '%s\n' "${output:-it failed without a message}" | tail -n 1 >"$pending"
	[ "$attempts" != once ] || exit 0
	sleep $pause
	[ $pause -gt 600 ] || pause=$((pause * 2))
done
rm -f "$pending"
