export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin
code=0
section() {
	name=$1
	limit=$2
	shift 2
	printf '@@hl begin %s\n' "$name"
	timeout -k 1 "$limit" "$@" 2>&1
	code=$?
	printf '\n@@hl end %s %s\n' "$name" "$code"
}
# Sets server_unit and agent_unit to the units that run k3s in this guest. Other tools choose other names than the install
# script does, so the units are searched unless homelab has installed k3s. found_units lists those that run or are enabled.
# shellcheck disable=SC2034 # the scripts that follow use the variables
server_unit=k3s agent_unit=k3s-agent found_units='' searched=''

use_unit() {
	if [ "$1" = server ]; then server_unit=$2; else agent_unit=$2; fi
}

search_units() {
	# shellcheck disable=SC2034
	searched=true
	# shellcheck disable=SC2013 # the names of units have no spaces
	for file in $(grep -lsE '^ExecStart=[^ ]*/k3s( |$)' /usr/lib/systemd/system/*k3s*.service /etc/systemd/system/*.service); do
		found=${file##*/} found_role=server
		found=${found%.service}
		# The first argument can be on a later line. A variable or a flag there may hide the role.
		case $(grep -v '^[[:space:]]*#' "$file" | tr -d "\"'" | tr '\\\n\t' '   ' | sed 's|.*ExecStart=[^ ]*/k3s  *||') in
		agent\ *) found_role=agent ;;
		server\ * | \$* | -*) ;;
		*) continue ;;
		esac
		if systemctl is-enabled -q "$found"; then
			found_units="$found_units $found"
		elif [ -n "$found_units" ]; then
			continue
		fi
		use_unit $found_role "$found"
	done

	# The process has the last word. A k3s in a container is in no service's own cgroup.
	for found_role in agent server; do
		# shellcheck disable=SC2013
		for file in $(grep -lsx "k3s-$found_role" /proc/[0-9]*/comm); do
			found=$(sed -n 's|.*/system.slice/\([^/]*\)\.service$|\1|p' "${file%comm}cgroup" | head -n 1)
			[ -n "$found" ] || continue
			found_units="$found_units $found"
			use_unit $found_role "$found"
		done
	done
	[ "$agent_unit" != "$server_unit" ] || server_unit=k3s-server
}

if [ -n "${adopted:-}" ] || [ -d /var/lib/hl/k3s-original ] || { [ ! -e /var/lib/hl/k3s-install.sh ] && [ -d /etc/rancher ]; }; then
	search_units 2>/dev/null
fi
# shellcheck disable=SC2154 # find-units.sh sets the variables
section active-server 3 systemctl is-active "$server_unit"
section enabled-server 3 systemctl is-enabled "$server_unit"
section active-agent 3 systemctl is-active "$agent_unit"
section enabled-agent 3 systemctl is-enabled "$agent_unit"
exit 0
