unit=$1 install=$2 pending=$3 waits=$4
if command -v qemu-ga >/dev/null; then
	systemctl start qemu-guest-agent || echo 'WARNING: qemu-guest-agent does not run'
	exit 0
fi
: >"$pending"
if ! systemctl enable "$unit" || [ "$waits" = true ]; then
	sh "$install" "$pending" once
fi
[ ! -e "$pending" ] || systemctl start --no-block "$unit" || echo 'WARNING: qemu-guest-agent is not installed'
