# Functions that move the unit of k3s and its environment file out of systemd's sight, and back.
kept_unit=$1 kept_units=$2

# A file that is aside already is the node's own, and the one in its place is from an interrupted install script.
set_unit_aside() {
	mkdir -p "$kept_units" || return 1
	systemctl reset-failed "$kept_unit" 2>/dev/null
	for file in "$kept_unit.service" "$kept_unit.service.env"; do
		if [ -e "$kept_units/$file" ]; then
			rm -f "/etc/systemd/system/$file"
		elif [ -e "/etc/systemd/system/$file" ]; then
			mv "/etc/systemd/system/$file" "$kept_units/$file" || return 1
		fi
	done
	systemctl daemon-reload
}

put_unit_back() {
	for file in "$kept_unit.service" "$kept_unit.service.env"; do
		[ ! -e "$kept_units/$file" ] || mv -f "$kept_units/$file" "/etc/systemd/system/$file" || return 1
	done
	systemctl daemon-reload
}
