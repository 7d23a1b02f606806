# Prints the unit and the files of a k3s that another tool has installed. k3s erases its arguments and its environment
# from /proc, so only the unit has them. The output contains secrets.
# shellcheck disable=SC2154 # find-units.sh sets the variables
print_installation() {
	role=$1 unit=$2
	text=$(timeout -k 1 5 systemctl cat "$unit" 2>/dev/null) || return 1
	env_files=$(printf '%s\n' "$text" | sed -n "s|%N|$unit|; s|^ *EnvironmentFile *= *-\{0,1\}||p")

	# Any YAML file that the unit names may be the configuration file.
	# shellcheck disable=SC2086
	named=$({ printf '%s\n' "$text"; cat /dev/null $env_files 2>/dev/null; } | grep -oE "/[^ '\"=]+\.ya?ml")
	set -- /proc/sys/kernel/hostname
	for place in $env_files $named /etc/rancher/k3s/config.yaml /etc/rancher/k3s/registries.yaml /etc/rancher/node/id \
		/var/lib/rancher/k3s/agent/server-ca.crt /var/lib/rancher/k3s/server/tls/server-ca.crt \
		/var/lib/hl/k3s-original/moving /var/lib/hl/k3s-original/managed /var/lib/hl/k3s-files; do
		for file in "$place" "$place".d/*; do
			case " $* " in *" $file "*) continue ;; esac
			[ ! -f "$file" ] || set -- "$@" "$file"
		done
	done

	# shellcheck disable=SC2086
	section installation 2 echo "$role" "$unit" $found_units
	section installation-unit 5 systemctl cat "$unit"
	section installation-files 5 grep -aH '' "$@"
}

if [ -n "$searched" ]; then
	case "$found_units " in
	*" $agent_unit ") print_installation agent "$agent_unit" ;;
	*) print_installation server "$server_unit" || print_installation agent "$agent_unit" ;;
	esac
fi
