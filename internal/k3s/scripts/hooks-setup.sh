mode=$1 new_unit=$2 shutdown_hook=$3 shutdown_text=$4 dns_hook=$5 dns_text=$6
shutdown_drop_in="[Service]
ExecStartPre=-/bin/sh $shutdown_hook"
dns_drop_in="[Service]
ExecStartPre=-/bin/sh $dns_hook
EnvironmentFile=-/etc/default/hl-k3s-dns"
changed=

# place gives a file its text. A check ends at the first file that differs.
place() {
	[ "$(cat "$1" 2>/dev/null)" != "$2" ] || return 0
	[ "$mode" = write ] || exit 3
	mkdir -p "${1%/*}" && printf '%s\n' "$2" >"$1.hl-new" && mv -f "$1.hl-new" "$1" || exit 1
	changed=true
}

umask 022
for unit in k3s k3s-agent; do
	if [ $unit = "$new_unit" ] || [ -e /etc/systemd/system/$unit.service ]; then
		place "$shutdown_hook" "$shutdown_text"
		place /etc/systemd/system/$unit.service.d/hl-shutdown.conf "$shutdown_drop_in"
		place "$dns_hook" "$dns_text"
		place /etc/systemd/system/$unit.service.d/hl-dns.conf "$dns_drop_in"
	fi
done
[ -z "$changed" ] || timeout -k 1 15 systemctl daemon-reload
