if ! command -v qemu-ga >/dev/null; then
	if command -v apt-get >/dev/null; then
		apt-get -o DPkg::Lock::Timeout=300 update
		DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y qemu-guest-agent
	elif command -v dnf >/dev/null; then
		dnf install -y qemu-guest-agent
	elif command -v zypper >/dev/null; then
		zypper --non-interactive install qemu-guest-agent
	elif command -v pacman >/dev/null; then
		pacman -Sy --noconfirm qemu-guest-agent
	fi
fi
systemctl start qemu-guest-agent || echo 'WARNING: qemu-guest-agent does not run'
